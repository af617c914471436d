// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package online

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/client"
	"scoutfs/cluster/messages"
	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testvolume"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fakePin has ended if err is set.
type fakePin struct {
	super  *format.Super
	err    error
	closed *int
}

func (p fakePin) Super() *format.Super { return p.super }
func (p fakePin) Err() error           { return p.err }
func (p fakePin) Close()               { *p.closed++ }

// image is a copy of the devices of a mounted volume.
type image struct {
	t          *testing.T
	meta, data *simdisk.Disk
	old, now   *format.Super // before and after a second mount has come
	closed     int           // pins
	again      int           // new starts
}

func newImage(t *testing.T) *image {
	v := testvolume.New(t, testvolume.Options{})
	v.Mount()
	synctest.Wait()
	old, err := block.ReadSuper(v.Meta)
	must(t, err)
	v.Mount()
	synctest.Wait()
	im := &image{t: t, meta: v.Meta.Clone(), data: v.Data.Clone(), old: old}
	im.now, err = block.ReadSuper(im.meta)
	must(t, err)
	v.Close()
	return im
}

func (im *image) damage(ref format.BlockRef) {
	im.meta.Corrupt(int64(ref.Blkno)<<format.LargeShift+500, 4)
}

// contradict makes the root's inode differ from its item in the index, in a block that is valid.
func (im *image) contradict() {
	key, cache := format.KeyInode(format.RootIno), block.NewCache(im.meta, block.CacheOptions{Fsid: im.now.Hdr.Fsid})
	it, err := btree.Lookup(cache, &im.now.FSRoot, &key, nil)
	must(im.t, err)
	in, _ := format.Load[format.Inode](it.Val)
	in.MetaSeq++
	b, at := block.AlignedBuf(format.LargeSize), int64(im.now.FSRoot.Ref.Blkno)<<format.LargeShift
	defer block.FreeBuf(b)
	must(im.t, block.ReadAt(im.meta, b, at))
	copy(b[bytes.Index(b, it.Val):], format.Bytes(&in))
	format.SetChecksum(b)
	must(im.t, im.meta.Do([]block.Op{{Write: true, Off: at, Buf: b}}))
}

// check gets the pins in their order.
func (im *image) check(meta block.Device, pins ...fakePin) (*check.Report, error) {
	im.closed, im.again = 0, 0
	r, err := Volume{meta, im.data, func() (Pin, error) {
		p := pins[im.closed]
		p.closed = &im.closed
		return p, nil
	}}.Check(im.t.Context(), Options{Again: func(error) { im.again++ }})
	if im.closed != im.again+1 {
		im.t.Errorf("%d pins were closed in %d attempts", im.closed, im.again+1)
	}
	return r, err
}

// A bad block is damage if the pin holds, and a reason to start again if it has ended.
func TestReuseIsNoDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		im := newImage(t)
		ended := fakePin{super: im.old, err: fmt.Errorf("%w: for a test", client.ErrPinEnded)}
		if r, err := im.check(im.meta, ended); err != nil || !r.Clean() || r.LogTrees != 1 {
			t.Fatalf("a view that is whole after its pin: %+v, %v", r, err)
		}
		im.damage(im.old.LogsRoot.Ref)
		if r, err := im.check(im.meta, ended, fakePin{super: im.now}); err != nil || !r.Clean() || r.LogTrees != 2 {
			t.Fatalf("a reused block: %+v, %v", r, err)
		}
		if r, err := im.check(im.meta, ended, ended, ended); r != nil || !errors.Is(err, client.ErrPinEnded) {
			t.Fatalf("no pin lasts: %+v, %v", r, err)
		}
		im.damage(im.now.FSRoot.Ref)
		r, err := im.check(im.meta, fakePin{super: im.now})
		must(t, err)
		if s := Summary(r, 0); !s.Damaged() || s.Remedy() != "--salvage" {
			t.Errorf("a damaged leaf: %+v, %v", s, r.Findings)
		}
	})
}

// tearing returns wrong bytes for every second read of a small block, and an error for every second
// one of a large block.
type tearing struct {
	block.Device
	seen sync.Map // of offsets
}

func (d *tearing) Do(ops []block.Op) error {
	err := d.Device.Do(ops)
	for i := range ops {
		if _, again := d.seen.LoadAndDelete(ops[i].Off); again {
			continue
		}
		d.seen.Store(ops[i].Off, true)
		if len(ops[i].Buf) == format.SmallSize {
			ops[i].Buf[100]++
		} else {
			ops[i].Err, err = simdisk.ErrInjected, simdisk.ErrInjected
		}
	}
	return err
}

func TestDevicesOfAMountedVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		im := newImage(t)
		pin := fakePin{super: im.now}
		if r, err := im.check(&tearing{Device: im.meta}, pin); err != nil || !r.Clean() {
			t.Errorf("torn reads: %+v, %v", r, err)
		}
		for want, change := range map[string]func(*format.Super){
			"another volume": func(s *format.Super) { s.Hdr.Fsid++ },
			"old copy":       func(s *format.Super) { s.Hdr.Seq++ },
			"rescan":         func(s *format.Super) { s.TotalDataBlocks++ },
		} {
			s := *im.now
			change(&s)
			if _, err := im.check(im.meta, fakePin{super: &s}); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("want %q: %v", want, err)
			}
		}
		im.data.Corrupt(int64(format.SuperBlkno)<<format.SmallShift+100, 1)
		r, err := im.check(im.meta, pin)
		must(t, err)
		if s := Summary(r, 0); !s.Damaged() || s.Remedy() != "--repair" {
			t.Errorf("a damaged super block of the data device: %+v", s)
		}
	})
}

// The worker keeps to its rate, and gives up at its limit of memory.
func TestLimitsOfTheWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		im := newImage(t)
		job := Job{Super: format.Bytes(im.now), Rate: format.LargeSize, Memory: 1 << 20}
		var read atomic.Int64
		im.meta.SetFault(func(op simdisk.FaultOp) error { read.Add(int64(op.Len)); return nil })
		a, err := job.do(t.Context(), im.meta, im.data, func() uint64 { return 0 })
		once := read.Swap(0)
		if blocks := uint32(once / format.LargeSize); err != nil || a.Result.Damaged() || a.Result.Secs+1 < blocks {
			t.Errorf("%d blocks at one a second: %+v, %v", blocks, a, err)
		}
		a, err = job.do(t.Context(), im.meta, im.data, func() uint64 { return uint64(read.Load()) * 100 })
		if err == nil || !strings.Contains(err.Error(), "check_memory_mb") {
			t.Errorf("too little memory: %+v, %v", a, err)
		}
		time.Sleep(time.Minute) // for the check that was given up

		im.contradict()
		read.Store(0)
		a, err = job.do(t.Context(), im.meta, im.data, func() uint64 { return uint64(read.Load()/(once*3/2)) << 30 })
		if err != nil || !a.Result.Unlocated || !a.Result.Damaged() {
			t.Errorf("too little memory for the second reading: %+v, %v", a, err)
		}
		time.Sleep(time.Minute)
	})
}

func TestRepairClearsTheResult(t *testing.T) {
	f := messages.CheckFile{Registry: t.TempDir(), Fsid: 1}
	must(t, noteRepaired(f, &check.Report{}))
	must(t, os.Mkdir(filepath.Join(f.Registry, "0000000000000001"), 0o755))
	damaged := messages.CheckResult{Nr: 1 << 63, Errors: 2} // of a host whose clock is ahead
	must(t, f.Save(damaged))
	must(t, f.Save(messages.CheckResult{Nr: 5}))
	must(t, noteRepaired(f, &check.Report{Counts: check.Counts{Errors: 1}}))
	if got := f.Load(); got != damaged {
		t.Errorf("after an older result and a repair that failed: %+v", got)
	}
	must(t, noteRepaired(f, &check.Report{Counts: check.Counts{Leaks: 1}}))
	if got := f.Load(); got.Damaged() || got.Leaks != 1 {
		t.Errorf("after the repair: %+v", got)
	}
}
