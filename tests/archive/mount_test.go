// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"testing"

	. "scoutfs/tests/harness"
)

// pastShorthands unmount ../past at the end of a script. "as UID COMMAND..." runs as a user.
const pastShorthands = `
mkdir -p ../past; past=$(realpath ../past); trap 'umount -l $past 2>/dev/null || true' EXIT
as() { setpriv --reuid $1 --regid $1 --clear-groups "${@:2}"; }
`

// TestMountedArchive compares the mount with the volume itself, and with a copy on another disk.
func TestMountedArchive(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(pastShorthands + SampleTree + `
		mkfifo t/fifo; mknod t/device c 300 70000; chmod 600 t/d/f6; setfacl -m u:77:r t/d/f6
		setfattr -n trusted.a -v 1 t/d/f6
		A run --now .; describe t >../described; damage copy1 t/big; damage copy1 t/d/f7
		sleep 0.01; echo second >t/d/f8; A run --now .; between=$(date +@%s.%N)
		echo third >t/d/f8; A run --now .; echo uncopied >t/new; A dump .
		describe '../one ../two' >../stored
		refuses 'choose archive or server' A mount --dates=mine --from ../one $past
		refuses 'would hide' A mount --from ../one ..
		refuses 'no destination can be read' A mount --from ../want $past

		A mount --from ../one --from ../two $past
		says 'ro,nosuid,nodev' findmnt -t fuse.scoutfs-archive $past
		times=($past/*); test ${#times[@]} = 3
		diff ../described <(cd $times; describe t); diff -r -x fifo -x device ../want $times/t
		test $times/t/hard -ef $times/t/d/f1; says '^12c 11170$' stat -c '%t %T' $times/t/device
		utc=($past/utc/*); last=$(date -ud "${times[1]##*/} + 0.999 seconds" +%FT%TZ); test ${utc[-1]} = $past/utc/$last
		diff <(cd ${times[1]}; describe t) <(cd ${utc[-1]}; describe t)
		refuses 'No such file' ls $past/utc/2001-01-01T00:00:00Z
		says second cat $past/$between/t/d/f8; says third cat $past/latest/t/d/f8
		tar -C $past/latest/t -Scf ../holes.tar sparse; test $(stat -c %s ../holes.tar) -lt 40000
		tar -xOf ../holes.tar | cmp - t/sparse
		refuses 'No data available' cat $past/latest/t/new
		refuses 'No such file' ls $past/2001-01-01
		refuses 'Read-only' touch $past/latest/t/empty
		(cd $past; refuses 'Permission denied' as 77 cat latest/t/d/f6)
		umount $past

		ln -s $(command -v scoutfs) ../mount.fuse.scoutfs-archive
		../mount.fuse.scoutfs-archive ../one $past -o ro,allow_other,dates=archive,_netdev,nofail
		(cd $past; as 77 cat latest/t/d/f6) | cmp - t/d/f6
		(cd $past; refuses 'Permission denied' as 78 cat latest/t/d/f6)
		says trusted.a getfattr -m - $past/latest/t/d/f6
		lacks trusted.a setpriv --bounding-set=-sys_admin getfattr -m - $past/latest/t/d/f6
		refuses 'Input/output error' cat $past/latest/t/big
		cmp -i 5M t/big $past/latest/t/big
		umount $past
		diff ../stored <(describe '../one ../two')`)
}

// TestArchiveMountedByUser has a user mount a destination that this user can only read.
func TestArchiveMountedByUser(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`echo private >f; chmod 600 f; A run --now .
		unshare --mount bash -euo pipefail -c '
			mount -t tmpfs -o mode=755 none /mnt; cp -r ../one $(command -v scoutfs) /mnt; cd /mnt
			chmod -R a+rX .; mknod -m 666 fuse c 10 229; mount --bind fuse /dev/fuse; install -d -o 65534 past
			as="setpriv --reuid 65534 --regid 65534 --clear-groups"
			$as ./scoutfs archive mount --foreground --from one past & server=$!
			for _ in $(seq 600); do if $as test -r past/latest/f; then break; fi; sleep 0.1; done
			got=$($as cat past/latest/f || true); kill $server; wait $server
			test "$got" = private; rmdir past'`)
}

// TestMountedArchiveSaysWhatItShows covers what passes through the kernel: the name of a time in
// which a directory is open, and the line of the log for older contents.
func TestMountedArchiveSaysWhatItShows(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(pastShorthands + `
		echo monday >ledger; A run --now .; ls ../one/objects/*/* >../before
		scoutfs archive mount --foreground --from ../one $past 2>../past.log & server=$!
		until test -d $past/latest; do kill -0 $server; sleep 0.1; done
		exec 3<$past/now; says monday cat $past/now/ledger
		echo tuesday >ledger; A run --now .; A dump .
		says tuesday cat $past/$(date +@%s.%N)/ledger
		sleep 1.1; says monday cat $past/now/ledger; exec 3<&-

		rm $(ls ../one/objects/*/* | grep -vFf ../before)
		says monday cat $past/$(date +@%s.%N)/ledger
		umount $past; wait $server
		says 'older contents.*/ledger' cat ../past.log`)
}
