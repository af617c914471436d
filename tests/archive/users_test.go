// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"testing"

	. "scoutfs/tests/harness"
)

func TestArchiveUsers(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	const helpers = `
		as() { setpriv --reuid $1 --regid $1 --clear-groups "${@:2}"; }
		U() { as 1000 scoutfs archive "$@"; }
		state() { as 1000 getfattr --only-values -n user.scoutfs.state "$@"; }
		is() { says "^$1\$" state $2; says "^$1 " A ls $2; }
	`
	a.Do(helpers + `
		mkdir -m 755 t t/scratch; mkdir -m 700 t/closed; rule 'path = "t/scratch"\nno_archive = true'
		for f in mine open secret acl closed/f scratch/f stored; do random 5000 t/$f; chmod 644 t/$f; done
		touch t/empty; chown 1000 t/mine; chmod 600 t/secret t/acl; setfacl -m u:1000:r t/acl
		is pending t/mine; is noarchive t/scratch/f; is nodata t/empty
		refuses 'No such attribute' state t; refuses 'Permission denied' state t/secret
		setfattr -n user.scoutfs.state -v kept t/stored
		A run --now .; is releasable t/mine; echo more >> t/mine; is pending t/mine; A run --now .
		A release t; is released t/mine
		says '^kept$' state t/stored; says 'state="kept"' getfattr -d t/stored; test -z "$(getfattr -d t/mine)"
		cp $policy ../good; echo junk >> $policy; is noarchive t/scratch/f; cp ../good $policy
		refuses 'no archive agent runs' U ls t/mine
		setfattr -n scoutfs.hide.sam_flags -v 9 t/stored; A run --once .
		says '^8$' getfattr --only-values -n scoutfs.hide.sam_flags t/stored; all releasable t/stored`)
	a.Agent()
	a.Do(helpers + `
		soon U ls t/mine
		alike <(U ls t/{mine,open,acl,empty}) <(A ls t/{mine,open,acl,empty})
		refuses 'closed: .*permission denied' U ls t
		alike <(U ls t 2>/dev/null || true) <(A ls t | grep -v 'secret\|closed')
		refuses 'staged 3 files' U stage t; all released t/secret t/closed; is releasable t/acl
		refuses 'only its owner' U release t/open; is releasable t/open
		says 'released 1 file' U release t/mine; is released t/mine
		says 'cancelled 0 files' U cancel . all; refuses 'as root' U status .
		cp -a t/acl ../plain; test -z "$(getfattr -d ../plain)"`)
}

func TestArchiveUsersUndelete(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`
		mkdir home group acl denied masked limited; chown 1000 home limited; chgrp 50 group denied; chmod 770 group denied
		setfacl -m g:50:rwx acl; setfacl -m u:1000:rx denied; setfacl -m u:1000:rwx,m:rx masked
		mkdir home/d; ln -s f home/d/link; mkfifo home/d/pipe; mknod home/null c 1 3; echo odd > home/d/$'\xff'
		for d in home/d group acl denied masked limited; do echo old > $d/f; chown 1000:50 $d/f; done
		chown -hR 1000:50 home; chmod 2750 home/d; setfacl -m u:7:rx home/d; describe home/d > ../want
		echo other > group/theirs; A run --now .; rm -r home/* */f group/theirs
		scoutfs project set --inodes 1 limited`)
	a.Agent()
	a.Do(`
		U() { setpriv --reuid 1000 --regid 1000 --groups 50 scoutfs archive "$@"; }
		soon U versions group/f; alike <(U versions home/d/$'\xff') <(A versions home/d/$'\xff')
		refuses 'no contents' U versions group/theirs
		A undelete -n home/d > ../list; U undelete -n home/d | alike - ../list
		says '^1 file' U undelete --at now --to home/then group; says old cat home/then/group/f
		refuses 'only root can make a device' U undelete home; describe home/d | diff -a - ../want
		for d in group acl; do says '^1 file' U undelete $d; says old cat $d/f; done
		for d in denied masked; do refuses 'permission denied' U undelete $d; done
		refuses 'quota exceeded' U undelete limited`)
}
