// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package devices_test

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"scoutfs/block"
	"scoutfs/btree/view"
	"scoutfs/format"
	"scoutfs/offline/devices"
	"scoutfs/offline/mkfs"
	"scoutfs/offline/salvage"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testvolume"
	posix "scoutfs/volume"
)

const mebibyte = 1 << 20

func syncedFile(t *testing.T, m *testvolume.Mount, name string, contents []byte) {
	must(t, m.Use(func(v *posix.Volume) error {
		root := new(posix.Caller)
		a, err := v.Create(root, format.RootIno, name, 0o644)
		must(t, err)
		defer v.Forget(a.Ino, 1)
		_, _, err = v.Write(root, a.Ino, 0, contents, 0)
		must(t, err)
		return v.Commit(root)
	}))
}

// intactFiles counts the files of the root directory that begin with their own name.
func (v *volume) intactFiles() (n int) {
	state, err := view.Newest(v.meta)
	must(v.t, err)
	names, inodes := state.Cursor(), state.Cursor()
	defer names.Close()
	defer inodes.Close()
	for name := range names.Entries(format.RootIno, 0) {
		for x := range inodes.Inode(name.Ino).Extents() {
			if bytes.HasPrefix(v.read(v.data, format.Blkno(x.Blkno)), name.Name) {
				n++
			}
		}
	}
	return n
}

// survivesEdges overwrites each edge of a copy of the volume, and repairs that.
func (v *volume) survivesEdges(files int, with []byte) {
	t := v.t
	for edge := range 4 {
		v := v.clone()
		d := []*simdisk.Disk{v.meta, v.data}[edge/2]
		off := int64(edge%2) * (d.Size() - mebibyte)
		must(t, block.WriteAt(d, with, off))
		if d == v.data && off == 0 {
			must(t, mkfs.RestoreDataSuper(v.meta, v.data, mkfs.ByCaller))
		}
		o := devices.SuperOptions{Write: true, Risk: true, Unused: mkfs.ByCaller}
		_, err := devices.RepairSupers(t.Context(), io.Discard, v.meta, v.data, o)
		must(t, err)
		if d == v.meta && off == 0 { // the first blocks of a new volume
			p, err := salvage.Prepare(t.Context(), v.meta, v.data, salvage.Options{NoArchive: true})
			must(t, err)
			must(t, p.Apply(mkfs.ByCaller))
		}
		what := fmt.Sprintf("%s at %d", d.Name(), off)
		if got := v.intactFiles(); got != files {
			t.Errorf("%s: %d of %d files are intact", what, got, files)
		}
		v.clean(what)
	}
}

func TestLostEdges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		live := testvolume.New(t, testvolume.Options{MetaSize: 4 << 30})
		v, m := &volume{t, live.Meta, live.Data}, live.Mount()
		with := block.AlignedBuf(mebibyte)
		defer block.FreeBuf(with)
		clear(with)
		for i, name := range []string{"first", "second"} {
			syncedFile(t, m, name, []byte(name))
			synctest.Wait()
			v.survivesEdges(i+1, with) // as after a crash of all hosts
			_, _ = rand.NewChaCha8([32]byte{}).Read(with)
		}
		live.Close()
		v.meta = v.meta.Crash(rand.New(rand.NewPCG(0, 0)), 0)
		v.data = v.data.Crash(rand.New(rand.NewPCG(0, 0)), 0)
		v.survivesEdges(2, with)
	})
}

func TestCommitsDoNotWaitForFarSpare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		live := testvolume.New(t, testvolume.Options{})
		release := make(chan struct{})
		defer close(release)
		live.Data.SetFault(func(op simdisk.FaultOp) error {
			if op.Write && op.Off < int64(format.FirstDataBlkno)<<format.SmallShift {
				<-release
			}
			return nil
		})
		syncedFile(t, live.Mount(), "file", []byte("file"))
		live.Close()
	})
}

func TestFilesInEdgesAreNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		live := testvolume.New(t, testvolume.Options{DataSize: 4 * mebibyte}) // too small to avoid the edges
		m := live.Mount()
		syncedFile(t, m, "middle", make([]byte, 2*mebibyte))
		syncedFile(t, m, "tail", make([]byte, mebibyte))
		syncedFile(t, m, "head", make([]byte, mebibyte/2)) // the first MiB is used last
		live.Close()
		v := &volume{t, live.Meta, live.Data}
		v.data.Corrupt(block.SuperOff+600, 4)
		out, _ := v.repair(write)
		if !strings.Contains(out, "unsure: /head:") || !strings.Contains(out, "unsure: /tail:") ||
			strings.Contains(out, "middle") || !strings.Contains(out, "archive scrub") {
			t.Errorf("got:\n%s", out)
		}
		v.clean("at last")
	})
}
