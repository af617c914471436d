// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"fmt"
	"strings"
	"testing"
)

// `make suite NAME=tape` runs the tests of this file against tgt too.

func TestLibraryRoundTrip(t *testing.T) {
	onAnyLibrary(t, shape{drives: 2, cartridges: 3, labelled: 1}, func(r *rig) {
		for _, size := range []int{0, 1, record - 1, record, 3*record + 1} {
			r.must(r.store(fmt.Sprint("objects/", size), size))
			r.restart()
		}
		r.equal("a second commit", r.store("objects/1", 5), ErrExists)
		r.equal("a missing key", r.try("stat", "objects/2"), ErrNone)
		r.equal("before the read-back", r.try("verified", "objects/1"), ErrCold)
		r.must(r.awaitVerified("objects/1"))
		r.must(r.compareAll())
		r.must(r.Verify(r.ctx, barcodeOf(0)))
		r.must(r.Eject(r.ctx, barcodeOf(0)))
		r.equal("the place", r.cartridge(0).Place, "shelf")
	})
}

func TestLibraryPools(t *testing.T) {
	onAnyLibrary(t, shape{drives: 1, cartridges: 2, labelled: 1}, func(r *rig) {
		r.refuses("pool two has no cartridge", r.storeIn(r.ctx, "two", "objects/a", strings.NewReader("2")))
		r.refuses("has that name already", r.Label(r.ctx, "two", barcodeOf(0)))
		r.must(r.Label(r.ctx, "two", barcodeOf(1)))
		r.must(r.store("objects/a", 5))
		r.must(r.storeIn(r.ctx, "two", "objects/a", strings.NewReader("2")))
		r.equal("the bytes", []int64{r.cartridge(0).Bytes, r.cartridge(1).Bytes}, []int64{5, 1})
		r.must(r.compareAll())
	})
}

// fillSome stores objects across the end of a cartridge, and deletes and replaces some keys.
func (r *rig) fillSome() {
	r.must(r.store("scoutfs-archive", 10))
	r.must(r.store("meta/kept", 10))
	for i := range 6 {
		r.must(r.store(fmt.Sprint("meta/indexes/", i), 100))
		r.must(r.store(fmt.Sprint("objects/", i), 6*record))
	}
	r.remove("objects/1")
	r.remove("scoutfs-archive")
	r.must(r.store("scoutfs-archive", 20))
	r.must(r.store("meta/last", 1)) // in case the deletions have not fitted
	r.equal("the first cartridge", r.cartridge(0).State, "full")
}

func TestLibraryRebuild(t *testing.T) {
	onAnyLibrary(t, shape{drives: 2, cartridges: 5, labelled: 4, capacity: 40}, func(r *rig) {
		r.fillSome()
		want, _ := r.call("list", "")
		r.loseDisk()
		r.refuses("tape rebuild", r.try("stat", "scoutfs-archive"))
		r.refuses("has the label", r.Label(r.ctx, pool, barcodeOf(0)))
		r.refuses("still lacks A00001L9", r.rebuild(barcodeOf(0)))
		r.refuses("lacks cartridge", r.try("stat", "objects/5"))
		r.refuses("lacks cartridge", r.try("list", ""))
		r.must(r.rebuild())
		got, _ := r.call("list", "")
		r.equal("the listing", got, want)
		r.must(r.store("objects/new", 5))
		r.must(r.compareAll())
	})
}

func TestLibraryReclaim(t *testing.T) {
	onAnyLibrary(t, shape{drives: 1, cartridges: 6, labelled: 6, capacity: 40}, func(r *rig) {
		r.fillSome()
		i := int(r.entry("objects/1").Cartridge[5] - '0') // it has the deletion, and another one the object
		for _, i := range []int{i, 0} {
			r.must(second(r.reclaim(i)))
			r.equal("the state", r.cartridge(i).State, "blank")
			r.loseDisk()
			r.must(r.rebuild())
			r.equal("the deleted object", r.try("stat", "objects/1"), ErrNone)
			r.must(r.compareAll())
		}
	})
}

func TestLibrarySelfTest(t *testing.T) {
	onAnyLibrary(t, shape{drives: 2, cartridges: 2, labelled: 1}, func(r *rig) {
		var steps []string
		report := func(step, result string) { steps = append(steps, result) }
		r.refuses("has that name already", r.Test(r.ctx, barcodeOf(0), "", 1, report))
		for _, drive := range r.config.Drives {
			steps = nil
			r.must(r.Test(r.ctx, barcodeOf(1), drive, 1<<20, report))
			r.equal("the steps", []any{steps[0], len(steps)}, []any{"ok in drive " + drive, 9})
			if r.sim != nil {
				r.sim.With(func() { r.sim.Cartridges[1].MayErase = true })
			}
		}
		r.must(r.Label(r.ctx, pool, barcodeOf(1)))
	})
}
