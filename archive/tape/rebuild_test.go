// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"scoutfs/tests/rig/simtape"
	"scoutfs/tests/rig/testenv"
)

// asOfRelease04 takes from the TOCs of a cartridge what they repeat of earlier ones.
func (r *rig) asOfRelease04(i int) {
	r.sim.With(func() {
		records := r.sim.Cartridges[i].Records
		for j := range records {
			in := tar.NewReader(bytes.NewReader(records[j].Data))
			h, err := in.Next()
			if err != nil {
				continue
			}
			var toc map[string]json.RawMessage
			r.must(json.NewDecoder(in).Decode(&toc))
			delete(toc, "earlier")
			text, _ := json.Marshal(toc)
			h.Size = int64(len(text))
			h.Uname = fmt.Sprintf("%016x", xxhash.Sum64(text))
			var b bytes.Buffer
			r.must(tar.NewWriter(&b).WriteHeader(h))
			records[j].Data = append(b.Bytes(), text...)
		}
	})
}

// costOfRebuild returns the records that a rebuild reads, and its seeks.
func (r *rig) costOfRebuild() (cost []int, took time.Duration) {
	want, _ := r.call("list", "")
	r.loseDisk()
	r.sim.With(func() { cost = []int{r.sim.Reads, r.sim.Seeks} })
	start := time.Now()
	r.must(r.rebuild())
	r.sim.With(func() { cost = []int{r.sim.Reads - cost[0], r.sim.Seeks - cost[1]} })
	got, _ := r.call("list", "")
	r.equal("the listing is the same", got == want, true)
	return cost, time.Since(start)
}

// storeBatch stores four objects with their indexes, as a round of an agent does.
func (r *rig) storeBatch(n int) {
	var all sync.WaitGroup
	for i := range 4 {
		r.must(r.store(fmt.Sprintf("meta/indexes/%032d", 4*n+i), 5))
	}
	for i := range 4 {
		all.Go(func() { r.must(r.store(fmt.Sprintf("objects/20270101/%032d.tar", 4*n+i), 5)) })
	}
	all.Wait()
}

// TestRebuildReadsListings fills a cartridge with as many batches as LTO-9 takes in its long form.
func TestRebuildReadsListings(t *testing.T) {
	simulate(t, shape{drives: 1, cartridges: 1, labelled: 1}, func(r *rig) {
		batches, records := 524, 3
		if testing.Short() {
			batches = 10
			records = 1
		}
		for n := range batches {
			r.storeBatch(n)
		}
		cost, took := r.costOfRebuild()
		t.Logf("%d batches take %v", batches, took)
		r.equal("the reads for the label and one TOC, and the seeks", cost, []int{2 + records + 1, 2})
	})
}

func TestRebuildFollowsOlderTOCs(t *testing.T) {
	simulate(t, shape{drives: 1, cartridges: 1, labelled: 1}, func(r *rig) {
		for i := range 8 {
			r.must(r.store(fmt.Sprint("objects/", i), 2*record))
			if i == 4 {
				r.asOfRelease04(0)
				r.restart()
			}
		}
		cost, _ := r.costOfRebuild()
		r.equal("the reads for the label and five TOCs, and the seeks", cost, []int{2 + 5*2, 1 + 5})
	})
}

// TestRebuildTime has small objects, which changes nothing: no object is read, and a seek takes the
// same time for any distance. Each of the last 30 cartridges has a dump.
func TestRebuildTime(t *testing.T) {
	testenv.Slow(t)
	simulate(t, shape{drives: 2, cartridges: 101, labelled: 101, capacity: 100}, func(r *rig) {
		r.must(r.store("scoutfs-archive", 5))
		for i, n := 0, 0; i < 100; i++ {
			for part := 0; i >= 70 && part < 3; part++ {
				r.must(r.store(fmt.Sprint("meta/dumps/", i, part), 5))
			}
			for ; !r.catalog.Cartridge(barcodeOf(i)).IsFull; n++ {
				r.storeBatch(n)
			}
		}
		time.Sleep(12 * time.Hour)
		_, took := r.costOfRebuild()
		t.Logf("100 full cartridges on two drives take %v", took)
		r.equal("within 12 hours", took <= 12*time.Hour, true)
	})
}

func TestWorkBesideRebuild(t *testing.T) {
	simulate(t, shape{drives: 1, cartridges: 12, capacity: 9}, func(r *rig) {
		for _, i := range []int{0, 10} { // the first cartridge does not know the other one
			r.must(r.Label(r.ctx, pool, barcodeOf(i)))
			r.must(errors.Join(r.store(fmt.Sprint("meta/indexes/", i), 5), r.store(fmt.Sprint("objects/", i), 5)))
		}
		r.must(r.Label(r.ctx, pool, barcodeOf(11)))
		done := make(chan error, 1)
		beside := func(work func()) {
			go func() { done <- r.rebuild() }()
			time.Sleep(5 * time.Minute)
			work()
			r.equal("finished rebuilds", len(done), 0)
			r.must(<-done)
		}
		beside(func() { r.must(r.store("objects/new", 5)) })
		r.loseDisk()
		r.must(r.Label(r.ctx, pool, barcodeOf(9))) // which makes the pool seem complete
		beside(func() {
			r.refuses("lacks cartridge", r.try("stat", "objects/10"))
			r.must(errors.Join(r.try("get", "meta/indexes/0", "0", "5"), r.compare("objects/0")))
		})
		time.Sleep(time.Hour)
		r.equal("the index has come", r.onDisk(r.entry("meta/indexes/10")) != "", true)
		r.must(r.try("verified", "objects/10"))
	})
}

func TestRebuildChoosesUnreadablePlace(t *testing.T) {
	simulate(t, twoCartridges, func(r *rig) {
		r.must(r.store("objects/a", 5))
		r.sim.With(func() { r.sim.Cartridges[0].IsProtected = true })
		r.refuses("protected", second(r.reclaim(0)))
		r.spoil(1, 1, true)
		r.loseDisk()
		r.must(r.rebuild())
		r.equal("the place", r.entry("objects/a").Cartridge, barcodeOf(1))
		time.Sleep(2 * time.Hour)
		r.must(r.compareAll())
	})
}

// An earlier rebuild may have made the place in an unacknowledged batch the only one of an object.
func TestRebuildFindsUnacknowledgedBatch(t *testing.T) {
	simulate(t, twoCartridges, func(r *rig) {
		r.must(r.store("objects/a", 5))
		r.before(func(_ *simtape.Drive, cdb []byte) error {
			if cdb[0] == 0x10 && cdb[1] == 0 {
				r.stop()
				return errors.New("the process is dead")
			}
			return nil
		})
		r.refuses("canceled", r.store("objects/b", 5))
		r.before(nil)
		r.restart()
		r.must(errors.Join(r.store("objects/c", 5), r.store("objects/d", 5)))
		r.loseDisk()
		r.must(errors.Join(r.rebuild(), r.try("stat", "objects/b"), r.compareAll()))
	})
}
