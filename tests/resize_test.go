// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"testing"
)

// TestResizeBesideRelease gives each mount loop devices of its own, as if it were on another host.
func TestResizeBesideRelease(t *testing.T) {
	v := newKeylessVolume(t)
	add := func(name string) *volume {
		x := &volume{t: t, meta: v.meta, data: v.data, mnt: v.mnt + name, slot: -1, run: runDir}
		noError(t, "mkdir", os.Mkdir(x.mnt, 0o755))
		x.attach()
		t.Cleanup(x.end)
		return x
	}
	must := func(name string, args ...string) {
		out, err := command(limit, name, args...)
		noError(t, out, err)
	}
	ours := add("ours")
	older := add("older")
	v.mount()
	ours.mount()
	grow(t, v.data, 17<<30)
	resize := func(on *volume) []string { return []string{"resize-devices", "-p", on.mnt, "-d", "17G"} }
	refused(t, []string{ours.total("rid"), "17179869184 bytes of the data device", "rescan"}, resize(v)...)

	must(release02(t), older.mountArgs()...)
	must("losetup", "-c", older.data)
	wantText(t, v.refusal(resize(older)...), "too old", "grow it there") // only the leader knows
	ours.umount()
	refused(t, []string{older.total("rid"), "add --trust-older-mounts"}, resize(v)...)
	v.must(append(resize(v), "--trust-older-mounts")...)

	refused(t, []string{ours.data, "rescan"}, ours.mountArgs()...)
	must("losetup", "-c", ours.data)
	if got := ours.mount().total("total_data_blocks"); got != fmt.Sprint(17<<18) {
		t.Errorf("%s data blocks", got)
	}
}

// An older leader on the same device nodes sees the same sizes, and needs no option.
func TestResizeUnderRelease(t *testing.T) {
	for _, old := range []string{releaseProgram(t), release02(t)} {
		ours, theirs := mountBeside(t, old, newKeylessVolume(t), true)
		grow(t, ours.meta, 33<<30)
		ours.must("resize-devices", "-p", ours.mnt, "-m", "33G")
		if got := theirs.total("total_meta_blocks"); got != fmt.Sprint(33<<14) {
			t.Errorf("%s metadata blocks", got)
		}
	}
}
