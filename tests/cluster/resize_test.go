// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package cluster

import (
	"fmt"
	"os"
	"testing"

	. "scoutfs/tests/harness"
)

// TestResizeBesideRelease gives each mount loop devices of its own, as if it were on another host.
func TestResizeBesideRelease(t *testing.T) {
	v := NewKeylessVolume(t)
	add := func(name string) *Volume {
		x := &Volume{T: t, Meta: v.Meta, Data: v.Data, Mnt: v.Mnt + name, Slot: -1, Run: RunDir}
		NoError(t, "mkdir", os.Mkdir(x.Mnt, 0o755))
		x.Attach()
		t.Cleanup(x.End)
		return x
	}
	must := func(name string, args ...string) {
		out, err := Command(Limit, name, args...)
		NoError(t, out, err)
	}
	ours := add("ours")
	older := add("older")
	v.Mount()
	ours.Mount()
	Grow(t, v.Data, 17<<30)
	resize := func(on *Volume) []string { return []string{"resize-devices", "-p", on.Mnt, "-d", "17G"} }
	Refused(t, []string{ours.Total("rid"), "17179869184 bytes of the data device", "rescan"}, resize(v)...)

	must(Release02(t), older.MountArgs()...)
	must("losetup", "-c", older.Data)
	WantText(t, v.Refusal(resize(older)...), "too old", "grow it there") // only the leader knows
	ours.Umount()
	Refused(t, []string{older.Total("rid"), "add --trust-older-mounts"}, resize(v)...)
	v.Must(append(resize(v), "--trust-older-mounts")...)

	Refused(t, []string{ours.Data, "rescan"}, ours.MountArgs()...)
	must("losetup", "-c", ours.Data)
	if got := ours.Mount().Total("total_data_blocks"); got != fmt.Sprint(17<<18) {
		t.Errorf("%s data blocks", got)
	}
}

// An older leader on the same device nodes sees the same sizes, and needs no option.
func TestResizeUnderRelease(t *testing.T) {
	for _, old := range []string{ReleaseProgram(t), Release02(t)} {
		ours, theirs := MountBeside(t, old, NewKeylessVolume(t), true)
		Grow(t, ours.Meta, 33<<30)
		ours.Must("resize-devices", "-p", ours.Mnt, "-m", "33G")
		if got := theirs.Total("total_meta_blocks"); got != fmt.Sprint(33<<14) {
			t.Errorf("%s metadata blocks", got)
		}
	}
}
