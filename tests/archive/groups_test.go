// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"testing"

	. "scoutfs/tests/harness"
)

const userHelpers = `
	as() { setpriv --reuid 1000 --regid 1000 --clear-groups "$@"; }
	U() { as scoutfs archive "$@"; }
`

// TestArchiveProjectTotal: neither a release nor an undelete gets a user past the limit.
func TestArchiveProjectTotal(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(userHelpers + `
		mkdir lab; chown 1000 lab; fill() { as dd if=/dev/urandom of=lab/$1 bs=1M count=$2 status=none; }
		fill a 2; A run --now .; A release lab
		says ' 0B +none +2.00MiB +3.00MiB +2 ' scoutfs project set lab --total 3M
		refuses 'quota exceeded' fill b 2; A run --now .; A release lab; refuses 'quota exceeded' fill c 1
		says '"bytes":0,"limit":0,"total_bytes":3145728,"total_limit":3145728' scoutfs project list --json .
		A stage lab/a; says ' 2.00MiB +none +3.00MiB +3.00MiB ' scoutfs project show lab
		rm lab/a; fill d 2; says ' 2.00MiB +none +3.00MiB +3.00MiB ' scoutfs project show lab`)
	a.Agent()
	a.Do(userHelpers + `
		soon U ls lab/d; refuses 'quota exceeded' U undelete lab/a
		rm lab/d; soon U undelete lab/a; says ' 0B +none +3.00MiB +3.00MiB ' scoutfs project show lab`)
}

func TestArchiveUsersCopyNow(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(userHelpers + `
		rule 'path = "t"\nfixity = "sha256"\ncopies = [{to = "copy1", age = "1h"}, {to = "copy2", age = "1h"}]'
		mkdir -m 755 t t/d; for f in d/a d/$'b\n\xff' secret; do head -c 5000 /dev/urandom > "t/$f"; done
		ln t/d/a t/d/same; touch t/d/empty; chown -R 1000 t/d; chmod 600 t/secret
		refuses 'no archive agent runs' U run --now t/d; refuses 'as root' U run --once .`)
	a.Agent()
	a.Do(userHelpers + `
		soon U ls t/d; refuses 'no digest yet' U manifest t/d
		A pause .; sleep 3; refuses 'has paused the copies' U run --now t/d; all pending t/d/a; A resume .; sleep 3
		refuses '^error: .*secret: .*only its owner' U run --now t; all releasable t/d/a; all pending t/secret
		says '^copied 0 files' U run --now t/d
		echo more >> t/d/a; says '"files":1,"bytes":5005,"objects":2,"failed":0' U run --now --json t/d/a
		A run --now .; U release t/d; alike <(U manifest t/d) <(A manifest t/d)
		alike <(cd t/d; U manifest --json .) <(cd t/d; A manifest --json .)
		refuses '^error: .*secret: .*permission denied' U manifest t; all released t/d/a
		U manifest t/d | sha256sum -c --quiet`)
}

func TestArchiveFilesFrom(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`
		mkdir -m 755 t t/objects t/links t/mixed; for f in a 'b c' $'d\ne' unnamed; do echo x > "t/objects/$f"; done
		ln -s ../objects/a t/links/a; ln -s ../objects/a t/mixed/a; touch t/mixed/f; chown -R 1000 t; A run --now .`)
	a.Agent()
	for _, who := range []string{"A", "U"} {
		a.Do(userHelpers + `X() { ` + who + ` "$@"; }; soon U ls t
			printf '%s\r\n' t/objects/{a,'b c',a} > ../crlf; printf '%s\0' t/objects/$'d\ne' > ../nul
			list() { X "${@:2}" --files-from - < $1; }
			test -z "$(X release --files-from /dev/null; X ls --files-from /dev/null)"; all releasable t/objects
			says 'would release 2 files' list ../crlf release -n; says 'released 2 files' list ../crlf release
			says '"files":1' list ../nul release --json; all releasable t/objects/unnamed
			alike <(list ../nul ls t/objects/a) <(X ls t/objects/{a,$'d\ne'})
			refuses '1 failure.*links: it has symbolic links, but no files' X stage t/links
			says 'does not follow the 1 symbolic link' X stage t/mixed
			find t/links -xtype f -print0 | X stage --files-from -; all releasable t/objects/a
			refuses 'staged 1 file' list <(echo t/missing; cat ../crlf) stage
			says 'staged 1 file' list ../nul stage; all releasable t/objects
			refuses 'entry 1: it is longer than a path' list <(tr '\0' x < /dev/zero || true) ls
			refuses 'read the list .nothing.: no such file' X ls --files-from nothing`)
	}
}
