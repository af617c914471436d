// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"fmt"
	"testing"

	"scoutfs/format"
	. "scoutfs/tests/harness"
)

// releaseShorthands has the ways to release that pass the archiver by.
const releaseShorthands = `
cp $(command -v scoutfs) ../program
release() { ../program release -V $(scoutfs stat -s data_version $1) "$@"; }
as_user() { setpriv --reuid 1000 --regid 1000 --clear-groups "$@"; }
by_user() { as_user ../program release -V $(scoutfs stat -s data_version $1) $1; }
by_ioctl() { python3 -c 'import fcntl, struct, sys
fcntl.ioctl(open(sys.argv[1], "r+"), 0x4018e803, struct.pack("3Q", 0, 1 << 30, int(sys.argv[2])))' \
	$1 ${2:-$(scoutfs stat -s data_version $1)}; }
by_number() { python3 -c 'import fcntl, os, struct, sys
args = struct.pack("Q2I5Q", os.stat(sys.argv[1]).st_ino, 16, 1, int(sys.argv[2]), 0, 1 << 30, 0, 0) + bytes(8)
fcntl.ioctl(os.open(".", os.O_RDONLY), int(sys.argv[3]), args)' $1 $(scoutfs stat -s data_version $1) $inode_call; }
is_kept() {
	refuses 'no copy.*archive release' release $1
	refuses 'no copy' release $1 --force -l 4k
	refuses 'not permitted' by_ioctl $1
	says '^0$' scoutfs stat -s offline_blocks $1
}
backdate() {
	for name in $(scoutfs list-hidden-xattrs $1 | grep 'archive.copy.[0-9]'); do
		setfattr -n $name -v "$(getfattr --only-values -n $name $1 | sed 's/verified=[0-9]*/verified=1/')" $1
	done
}
`

func releasing(a Archiver, what, script string) {
	a.T.Helper()
	a.Step(what, fmt.Sprintf("inode_call=%d", format.IocInodeCall)+releaseShorthands+script)
}

func TestReleaseRequiresCopy(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	releasing(a, "no way frees a file without a copy", `
		rule 'name = "excluded"\nno_archive = true'
		sed -i 's/^\[release\]/&\nrequire_copy = false/' $policy
		for f in copied changed users excluded orphan raw numbered open; do echo $f > $f; done; chown 1000 users
		is_kept copied; is_kept $policy
		refuses 'no copy' by_user users
		refuses 'not permitted' by_number copied
		refuses 'Stale file handle' by_ioctl copied 99
		A run --now .
		echo more >> changed; is_kept changed; refuses 'not permitted' by_number changed; says more cat changed
		is_kept excluded`)
	releasing(a, "each way frees a file with copies", `
		release copied; by_user users; by_ioctl raw; by_number numbered; all released copied users raw numbered
		by_ioctl raw; A stage .; says users cat users
		touch empty; release empty`)
	releasing(a, "a version that other software has staged and changed stays", `
		A release raw; echo raw > ../raw; scoutfs stage -V $(scoutfs stat -s data_version raw) ../raw raw
		echo new | dd of=raw conv=notrunc status=none; is_kept raw`)
	releasing(a, "two directories of one disk are one copy, which only the archiver can read", `
		scoutfs health -p . > ../health || true; grep -q 'archive_copies_together.*copy1 and copy2' ../health
		backdate copied; is_kept copied; A verify copied; release copied
		backdate users; damage copy1 users; refuses 'checksum is wrong' A release users; says users cat users`)
	releasing(a, "the archiver releases an open file that the ioctl would keep", `
		sed -i 's/^copy_within.*/&\nverify_before_release = "0"/' $policy
		exec 3<open; is_kept open; A release open; all released open; exec 3<&-
		sed -i /^verify_before_release/d $policy`)
	releasing(a, "copies do not count without their policy", `
		chmod 777 .scoutfs-archive; refuses 'not permitted' by_ioctl orphan; chmod 700 .scoutfs-archive
		sed -i 's/copy\([12]\)/other\1/g' $policy; is_kept orphan`)
	releasing(a, "a volume without an archive leaves it to the caller", `
		setfattr -x trusted.archive.id .scoutfs-archive
		release changed; by_ioctl excluded; by_number raw`)
}

func TestDestinationInMemory(t *testing.T) {
	t.Setenv("SCOUTFS_ALLOW_TMPFS", "")
	a := Archiver{Volume: NewVolume(t).Mount()}
	a.Do(`mkdir ../one ../two; mount -t tmpfs one ../one; mount -t tmpfs two ../two`)
	defer a.Do(`umount ../one ../two`)
	releasing(a, "init refuses memory", `refuses 'one is in memory' A init --to ../one --to ../two .`)
	releasing(a, "a test may ask for it, and two mounts are two copies", `
		export SCOUTFS_ALLOW_TMPFS=1
		A init --to ../one --to ../two . 2> ../said; test ! -s ../said
		echo f > f; echo g > g; A run --now .
		backdate f; release f`)
	releasing(a, "other commands only read there", `
		refuses 'is in memory' A release g; is_kept g
		refuses 'archive_destination_failing.*is in memory' scoutfs health -p .
		A stage f; says f cat f`)
}
