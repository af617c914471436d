// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package releases

import (
	"path/filepath"
	"regexp"
	"testing"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/released"
)

// TestStoredChecksums opens the checksums that earlier programs have given to new data.
func TestStoredChecksums(t *testing.T) {
	sets, err := filepath.Glob(released.Numbered(t, "*").Path("summed.tar.zst"))
	NoError(t, "list the sets", err)
	for _, file := range append(sets, StoredDir+"summed.tar.zst") {
		dir := filepath.Dir(file)
		t.Run(filepath.Base(dir), func(t *testing.T) { healSummed(t, released.Set(dir)) })
	}
}

// overwriteChunks overwrites the first block of the chunks in a list, in place.
const overwriteChunks = `
overwrite() {
	for chunk in "${@:2}"; do
		seq -f "%4095.0f" $chunk $chunk | dd of=$1 bs=4k seek=$((chunk * 32)) iflag=fullblock oflag=direct \
			conv=notrunc,fdatasync status=none
	done
}
`

// writeSummedVolume leaves each form of checksums, and the open runs of a killed mount.
func writeSummedVolume(t *testing.T, s released.Set) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(releaseTrees + overwriteChunks + `
		mkdir t
		fill t/rewritten 600000; A run --now .
		overwrite t/rewritten 1; A run --now .
		overwrite t/rewritten 3
		seq 1000 >t/small; fill t/new 600000; fill t/busy 20000000; sync .
		overwrite t/busy $(seq 70); sync .
		overwrite t/busy $(seq 71 75)
		cp -a t ../want`)
	a.Kill()
	out, err := BashIn(a.Beside("."), `tar -cS meta data one two want | zstd -19 >`+s.Path("summed.tar.zst"))
	NoError(t, out, err)
	a.Mount()
}

func healSummed(t *testing.T, s released.Set) {
	v := unpackVolume(t, s.Path("summed.tar.zst"), ".")
	rid := regexp.MustCompile(`rid (\w+) ipv4_addr`).FindStringSubmatch(v.Must("print", v.Meta))
	if rid == nil {
		t.Fatal("the volume has no dead mount")
	}
	confirmDeaths(v, rid[1])
	a := withUnpackedPolicy(Archiver{Volume: v.Mount()})
	a.Step("no good data looks damaged", `diff -r ../want t`)
	a.Rot("t/rewritten", 0)
	a.Rot("t/rewritten", 128<<10)
	a.Step("the second copy heals a chunk that was rewritten before it", `
		says 'healed 1 file' A scrub t/rewritten; cmp ../want/rewritten t/rewritten`)
	for name, off := range map[string]int64{"small": 0, "new": 300_000, "busy": 19_000_000} {
		a.Rot("t/"+name, off)
	}
	a.Step("rot in new data reaches no copy", `
		refuses 'archive accept' A run --now .
		all damaged t/small t/new t/busy; all releasable t/rewritten`)
}

// TestChecksumsBesideRelease changes files in turns with the last release, and lets each read what
// the other has left.
func TestChecksumsBesideRelease(t *testing.T) {
	old, v := ReleaseProgram(t), NewVolume(t)
	v.Options = "plainroot"
	a := NewArchiver(v.Mount())
	const change = overwriteChunks + `
		for file in f ../want; do overwrite $file $1; seq 9000 >>$file; done
		dd if=f iflag=direct bs=1M status=none | cmp - ../want`
	a.Do(`random 12000000 f; cp f ../want; echo small >g; A run --now .`)
	for _, chunks := range []string{"'1 3'", `"$(seq 10 80)"`, "5"} {
		a.Do("set -- " + chunks + change)
		if out, err := v.Upgrade("--program", old); err != nil {
			t.Fatalf("downgrade: %v\n%s", err, out)
		}
		a.Do(old + " archive run --now .; set -- 2" + change + "\n" + old + " archive run --now .; grep -q small g")
		v.MustUpgrade()
		a.Do(`set -- 4` + change + "\n" + old + " archive run --now .; A run --now .; A scrub .")
		a.Rot("f", 7<<17)
		a.Do(`says 'healed 1 file' A scrub .; cmp f ../want`)
	}
}
