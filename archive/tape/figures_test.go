// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/catalog"
	"scoutfs/tests/rig/simtape"
	"scoutfs/tests/rig/testenv"
)

func TestRecallOrder(t *testing.T) {
	simulate(t, shape{drives: 1, cartridges: 10, labelled: 10, capacity: 43}, func(r *rig) {
		for i := range 100 {
			r.must(r.store(fmt.Sprint("objects/", i), 5))
		}
		r.equal("objects on the last cartridge", r.cartridge(9).Objects, int64(10))
		time.Sleep(2 * time.Hour)
		r.equal("the cartridge in the idle drive", r.Status().Devices[0].Cartridge, "")
		r.sim.With(func() {
			r.sim.Loads = 0
			r.sim.Backwards = 0
		})
		// Each user wants one object from each cartridge, in an order of its own.
		dice := testenv.Rand(t)
		for _, user := range dice.Perm(10) {
			for _, i := range dice.Perm(10) {
				r.must(r.try("warm", fmt.Sprint("objects/", 10*i+user)))
			}
			time.Sleep(2 * time.Second)
		}
		r.must(r.compareAll())
		r.sim.With(func() { r.equal("loads and moves backwards", []int{r.sim.Loads, r.sim.Backwards}, []int{10, 0}) })
	})
}

func TestNoStarvation(t *testing.T) {
	simulate(t, twoCartridges, func(r *rig) {
		r.must(r.store("objects/other", 5))
		r.must(r.Eject(r.ctx, barcodeOf(0)))
		r.must(r.store("objects/busy", 50))
		r.sim.With(r.sim.Import)
		time.Sleep(time.Minute)
		for name, work := range map[string]func(i int) error{
			"writes":  func(i int) error { return r.store(fmt.Sprint("objects/", i), 5) },
			"recalls": func(int) error { return r.recall(r.entry("objects/busy")) },
		} {
			r.restart()
			i := 0
			for ; i < 60 && r.try("get", "objects/other", "0", "1") == ErrCold; i++ {
				r.must(work(i))
				time.Sleep(45 * time.Second)
				r.must(r.try("warm", "objects/other"))
			}
			r.equal("a recall gets its turn beside endless "+name, i < 60, true)
		}
	})
}

// TestWriteRate commits as one agent does: in rounds, each of which waits for the one before. Sizes
// and the drive's rate are both divided by a scale, which only makes the padding of records dearer.
func TestWriteRate(t *testing.T) {
	testenv.Slow(t)
	const scale = 256
	for name, c := range map[string]struct{ objects, size, index int64 }{
		"large files": {4, objectSize / scale, 1},
		// An object has up to a million files. Each takes 6,640 bytes there, and 467 in the index.
		"files of 4 KiB": {1, 6640_000_000 / scale, 467_000_000 / scale},
	} {
		simulate(t, twoCartridges, func(r *rig) {
			zeros, err := os.Open("/dev/zero")
			r.must(err)
			defer zeros.Close()
			r.must(r.store("scoutfs-archive", 5))
			r.sim.With(func() { r.sim.Times.Rate /= scale })
			start, total := time.Now(), int64(0)
			for round := range 2 {
				var all sync.WaitGroup
				for i := range c.objects {
					total += c.size + c.index
					all.Go(func() {
						r.must(r.store(fmt.Sprint("meta/indexes/", round, i), int(c.index)))
						r.must(r.storeIn(r.ctx, pool, fmt.Sprint("objects/", round, i), io.LimitReader(zeros, c.size)))
					})
				}
				all.Wait()
			}
			share := float64(total*scale) / time.Since(start).Seconds() / simtape.LTO9.Rate
			t.Logf("%s: %.3f of the drive's rate", name, share)
			r.equal(name+" reach 0.8", share >= 0.8, true)
		})
	}
}

// TestManyObjects has ten million objects with OBJECTS=10000000. Run it alone then, since it takes
// the peak of the whole process.
func TestManyObjects(t *testing.T) {
	n, _ := strconv.Atoi(cmp.Or(os.Getenv("OBJECTS"), "5000"))
	key := func(i int) string { return fmt.Sprintf("objects/%08d/%032d.tar", i/3000, i) }
	simulate(t, twoCartridges, func(r *rig) {
		r.config.Spool = t.TempDir()
		r.restart()
		for i := 0; i < n; i += 2500 {
			label := cartridge.Label{Name: fmt.Sprintf("B%07d", i), Pool: pool, ID: "X"}
			r.must(r.catalog.Update(func(tx *catalog.Tx) {
				tx.Cartridge(label.Name).Label = label
				for j := range 2500 {
					o := cartridge.Object{Key: key(i + j), File: j, Size: 1, Version: 1}
					tx.Put(catalog.Entry{Object: o, Pool: pool, Cartridge: label.Name})
				}
			}))
		}
		r.restart()
		r.must(r.rebuild())
		r.must(r.store("objects/new", 5))
		r.must(r.compareAll())
		lines := 0
		count := writerFunc(func(b []byte) (int, error) { lines++; return len(b), nil })
		r.must(r.Call(r.ctx, pool, []string{"list", "objects/"}, nil, count))
		r.equal("lines", lines, n+2)
		for i := 0; i < n; i += 1000 {
			r.must(r.try("stat", key(i)))
		}
		if os.Getenv("OBJECTS") != "" {
			var usage syscall.Rusage
			r.must(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
			info, _ := os.Stat(r.config.Spool + "/catalog")
			t.Logf("%d objects: at most %d MiB resident, a catalogue of %d MiB", n, usage.Maxrss>>10, info.Size()>>20)
			r.equal("within 512 MiB", usage.Maxrss <= 512<<10, true)
		}
	})
}
