// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

// treeShorthands adds to [ArchiveShorthands]. "same A B" compares two trees, and U runs a command
// as a user. "both SCRIPT" runs a failing script in gnu and in ours, and compares its causes and
// its results.
const treeShorthands = `
same() { alike <(cd $1; describe .) <(cd $2; describe .); alike <(sums $1) <(sums $2); }
sums() { cd $1; find . -type f -print0 | sort -z | xargs -0 cksum; }
U() { setpriv --reuid 1000 --regid 1000 --clear-groups "$@"; }
attempt() {
	cd $1; S=$2
	if out=$(eval "$3" 2>&1); then echo "it works in $1"; fi
	sed '/exiting with/d; /one file at a time/d; s/.*: //' <<<"${out,,}" | sort
	find . -printf '%p %y %m %U\n' -type f -printf '%p %s\n' | sort
}
both() { alike <(attempt gnu '' "$1") <(attempt ours scoutfs "$1"); }
many() { for d in $(seq $2); do mkdir -p $1/d$d; seq $(($3 * 500)) | split -l 500 -a 3 - $1/d$d/; done; }
`

// Trees runs a script in the mount, with shorthands for trees.
func (v *Volume) Trees(script string) string {
	v.T.Helper()
	return Archiver{v}.Do(treeShorthands + script)
}
