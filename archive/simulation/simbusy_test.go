// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simulation_test

import (
	"scoutfs/archive/container"
	"scoutfs/archive/inode"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
)

// busyEnd is the offset of the second range of the busy file. The hole before it makes the archiver
// read the two ranges one by one.
const busyEnd = 200_000

// busyStep overwrites a file during its copies, while a repack deletes what it may. The step ends
// before the file has rested, so its snapshot has mixed copies.
func (r *simRun) busyStep() {
	var f *simFile
	w := r.writers[0]
	w.alone(func() {
		f = w.create(100)
		w.write(f, busyEnd, 100)
	})
	if !r.untilDone(r.a, "backup", RunNow) {
		return
	}
	r.locked(func() { r.busy = f })
	defer r.locked(func() { r.busy = nil })
	r.disturb(f.ino)
	r.together(0, inTurn(r.must("busy", r.b, RunNow), r.must("repack", r.a, Task("repack"))))

	hasExact, hasMixed := make(map[string]bool), make(map[string]bool)
	r.eachCopy(func(of *inode.File, c *container.Copy) {
		if of.Ino == f.ino {
			hasExact[c.Destination] = hasExact[c.Destination] || !c.IsMixed
			hasMixed[c.Destination] = hasMixed[c.Destination] || c.IsMixed
		}
	})
	for _, to := range []string{"copy1", "copy2"} {
		if hasMixed[to] && !hasExact[to] || !hasMixed[to] && !r.hasFired() {
			r.problem("%v has exact copies in %v, and mixed ones in %v", f, hasExact, hasMixed)
		}
	}
}

// disturb changes both ranges of an inode if it is the busy file.
func (r *simRun) disturb(ino format.Ino) {
	var f *simFile
	r.locked(func() { f = r.busy })
	if f == nil || f.ino != ino {
		return
	}
	f.writer.alone(func() {
		f.writer.write(f, 0, 100)
		f.writer.write(f, busyEnd, 100)
	})
}
