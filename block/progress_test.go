// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block_test

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/block/blocktest"
)

// kernelCounts is a device whose kernel has completed something for each second of work.
type kernelCounts struct {
	block.Device
	works bool
}

func (k *kernelCounts) KernelCompleted() (reads, writes uint64) {
	if k.works {
		writes = uint64(time.Now().Unix())
	}
	return 0, writes
}

func TestStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dev := &kernelCounts{}
		p := block.NewProgress(dev)
		// look asks as often as a mount does.
		look := func(d time.Duration) (last time.Duration) {
			for range d / time.Second {
				time.Sleep(time.Second)
				last = p.Stalled()
			}
			return last
		}
		expect := func(what string, got, least, most time.Duration) {
			t.Helper()
			if got < least || got > most {
				t.Errorf("%s: stalled for %v, want %v to %v", what, got, least, most)
			}
		}
		expect("idle", look(time.Minute), 0, 0)
		p.Begin(true)
		expect("write that hangs", look(time.Minute), 58*time.Second, time.Minute)
		p.Begin(false)
		p.End(false, nil)
		expect("while reads are answered", look(time.Second), 59*time.Second, 61*time.Second)
		p.End(true, nil)
		expect("answered", look(time.Second), 0, 0)

		p.Begin(true)
		dev.works = true
		expect("long flush", look(5*time.Minute), 0, time.Second)
		dev.works = false
		expect("that hangs in the end", look(30*time.Second), 28*time.Second, 30*time.Second)
		p.End(true, nil)

		for range 15 { // a commit that is repeated
			p.Begin(true)
			p.End(true, syscall.EIO)
			look(2 * time.Second)
		}
		expect("writes that fail", look(time.Second), 29*time.Second, 32*time.Second)
		expect("given up", look(time.Minute), 0, 0)
		p.Begin(false)
		p.End(false, syscall.EIO)
		expect("a bad sector", look(5*time.Second), 0, 0)
		for range 60 { // slow, but it gets on
			p.Begin(true)
			look(3 * time.Second)
			p.End(true, nil)
		}
		expect("slow device", look(time.Second), 0, time.Second)
	})
}

// TestKernelCompleted reads and writes a loop device: the kernel's counts grow.
func TestKernelCompleted(t *testing.T) {
	f := open(t, loopDevice(t, blocktest.MinSize), block.OpenOptions{})
	defer f.Close()
	buf := block.AlignedBuf(4096)
	defer block.FreeBuf(buf)
	for _, write := range []bool{false, true} {
		r0, w0 := f.KernelCompleted()
		op := block.ReadAt
		if write {
			op = block.WriteAt
		}
		if err := op(f, buf, 0); err != nil {
			t.Fatal(err)
		}
		if r, w := f.KernelCompleted(); write && w == w0 || !write && r == r0 {
			t.Errorf("write %v: counts stay at %d and %d", write, r, w)
		}
	}
}
