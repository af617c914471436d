// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"fmt"
	"os"
	"testing"
	"time"
)

func TestShelf(t *testing.T) {
	simulate(t, twoCartridges, func(r *rig) {
		r.must(r.store("objects/a", 5))
		r.must(r.Eject(r.ctx, barcodeOf(0)))
		r.must(r.try("verified", "objects/a"))
		r.refuses("insert it", r.try("warm", "objects/a"))
		r.equal("wanted", r.cartridge(0).IsWanted, true)
		r.must(r.store("objects/b", 5))
		r.must(r.GiveUp(barcodeOf(0)))
		r.equal("an object that was given up", r.try("stat", "objects/a"), ErrNone)
		r.sim.With(r.sim.Import)
		r.must(r.rebuild(barcodeOf(0)))
		r.equal("wanted", r.cartridge(0).IsWanted, false)
		r.must(r.compareAll())
	})
}

func TestSingleDrive(t *testing.T) {
	simulate(t, shape{drives: 1, cartridges: 2, capacity: 16, isManual: true}, func(r *rig) {
		insert := func(i int) {
			r.must(r.Eject(r.ctx, ""))
			r.sim.With(func() { r.sim.Drives[0].Insert(r.sim.Cartridges[i]) })
			time.Sleep(2 * time.Minute)
		}
		r.refuses("insert it", r.Label(r.ctx, pool, barcodeOf(0)))
		insert(0)
		r.must(r.Label(r.ctx, pool, barcodeOf(0)))
		r.must(r.store("objects/a", 6*record))
		done := make(chan error)
		go func() { done <- r.store("objects/b", 6*record) }()
		time.Sleep(time.Hour)
		r.equal("a cartridge is wanted", r.Status().Pools[0].IsStuck, true)
		insert(1)
		r.refuses("has that name already", r.Label(r.ctx, pool, barcodeOf(0)))
		r.must(r.Label(r.ctx, pool, barcodeOf(1)))
		r.must(<-done)
		r.refuses("insert it", r.compare("objects/a"))
		r.equal("wanted", r.cartridge(0).IsWanted, true)
		insert(0)
		r.must(r.compare("objects/a"))

		r.loseDisk()
		time.Sleep(time.Second) // the server is reading the label
		r.must(r.rebuild())
		insert(1)
		r.must(r.rebuild())
		r.must(r.compare("objects/b"))
	})
}

func TestFullSpool(t *testing.T) {
	simulate(t, shape{drives: 1, cartridges: 1, labelled: 1}, func(r *rig) {
		r.config.SpoolSize.Bytes = 6 * record
		r.restart()
		r.must(r.Eject(r.ctx, barcodeOf(0)))
		r.refuses("deadline", r.store("objects/withdrawn", 5))
		done := make(chan error)
		for i := range 8 {
			go func() { done <- r.store(fmt.Sprint("objects/", i), record) }()
			time.Sleep(time.Minute + time.Millisecond)
		}
		st := r.Status()
		r.equal("the spool", []any{st.IsSpoolFull, st.SpoolUsed}, []any{true, int64(3 * record)})
		r.sim.With(r.sim.Import)
		for range 8 {
			r.must(<-done)
		}
		r.refuses("raise spool_size", r.store("objects/huge", 4*record))
		r.equal("objects", r.cartridge(0).Objects, int64(8))

		// A stage asks for more than the spool takes, and each object is still read only once.
		r.must(r.Verify(r.ctx, barcodeOf(0)))
		before := r.Status().BytesRead
		for range 60 {
			for key := range r.stored.Range {
				if r.try("get", key.(string), "0", "1") == nil {
					r.stored.Delete(key)
				} else {
					r.must(r.try("warm", key.(string)))
				}
			}
			r.equal("within the limit", r.Status().SpoolUsed <= 3*record, true)
			time.Sleep(time.Minute)
		}
		r.equal("bytes read", r.Status().BytesRead-before, int64(8*record))
	})
}

func TestBadInput(t *testing.T) {
	simulate(t, twoCartridges, func(r *rig) {
		r.must(r.store("meta/a", 5))
		r.refuses("verb is missing", r.try())
		r.refuses("no call", r.try("stat"))
		r.refuses("no call", r.try("reclaim", "A"))
		r.refuses("no valid key", r.try("stat", "a\nb"))
		r.refuses("not within", r.try("get", "meta/a", "3", "3"))
		r.refuses("no name of a pool", r.Label(r.ctx, scratchPool, "B"))
		r.refuses("not in the library", r.Label(r.ctx, pool, "B"))
		r.refuses("lacks cartridge", r.Verify(r.ctx, "B"))
		r.refuses("in no slot", r.Eject(r.ctx, "B"))
		r.refuses("other tape server", second(Start(r.config, r.open, r.log)))
		for text, want := range map[string]string{
			"": "drives lacks", "drive = 1": "no setting drive", `drives = ["a", "b"]`: "need a changer",
			`drives = ["a", "a"]`: "twice", "drives = ['a']\nspool_size = '5'": "less than",
			"drives = ['a']\nspool = '/dev/null'": "no directory",
			"drives = ['a']\nwrite_drives = 2":    "number of drives", "drives = ['a']\nwait = '1d'": "more than 12h",
			"drives = ['a']\nvirtual = '0.0.0.0:1'": "no loopback",
		} {
			r.must(os.WriteFile(r.config.Spool+"/config", []byte(text), 0o600))
			r.refuses(want, second(ReadConfig(r.config.Spool+"/config")))
		}
	})
}
