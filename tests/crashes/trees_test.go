// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// TestTreeCommandsAfterPowerCuts mounts what a cut leaves at several moments of a copy, and of an
// extraction over that copy. It then repeats the copy.
func TestTreeCommandsAfterPowerCuts(t *testing.T) {
	for _, kind := range []string{"volume", "ext4"} {
		t.Run(kind, func(t *testing.T) { cutCopies(t, kind == "ext4") })
	}
}

func cutCopies(t *testing.T, isExt4 bool) {
	_, rng := Seeded(t)
	v := NewVolume(t)
	v.Damaged = true // the files change below it
	mount, crash, umount := func() { v.Mount() }, v.Kill, func() { v.Umount(); v.Check() }
	if isExt4 {
		v.Sh("mkfs.ext4 -qF -b 4096 " + v.Data + " 100M")
		mount = func() { v.Sh("mount -o loop " + v.Data + " " + v.Mnt) }
		umount = func() { NoError(t, "umount", unix.Unmount(v.Mnt, 0)) }
		crash = umount
	}
	base, image := [2]string{v.Meta + ".base", v.Data + ".base"}, [2]string{v.Meta + ".cut", v.Data + ".cut"}
	CopyImage(t, v.Meta, base[0])
	CopyImage(t, v.Data, base[1])
	r := newRecorder(t, [2]string{v.Meta, v.Data})
	v.Meta, v.Data = r.path(0), r.path(1)
	t.Cleanup(v.Cleanup) // runs before the recorder ends
	mount()
	begun := r.pos()
	v.Trees(`many ../src 6 30; for d in ../src/*; do random 2000000 $d/large; done; mkdir t
		commit() { touch .; sync .; }
		until [ -e ../done ]; do commit; done &
		scoutfs cp -aT ../src t; scoutfs tar -c -C ../src . | scoutfs tar -x -C t; touch ../done; wait; commit`)
	end := r.pos()
	crash()
	p := newPlayer(t, base, r.recording())
	v.Meta, v.Data = image[0], image[1]
	for i, n := 1, testenv.Size(10, 2); i <= n; i++ {
		p.seek(begun + (end-begun)*i/n)
		p.image(image, rng)
		mount()
		t.Log(v.Trees(`mkdir -p t; find t -type f | wc -l
			lacks differ sh -c 'diff -rq ../src t; [ $? -lt 2 ]'; scoutfs cp -auT ../src t; same ../src t`))
		umount()
	}
}
