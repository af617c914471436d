// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package alloc_test

import (
	"errors"
	"math/rand/v2"
	"testing"

	"scoutfs/alloc"
	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

// Whatever the hints say, and although the server takes blocks away between transactions, each
// block is given out once, and no runway keeps the last ones back.
func TestRunwaysAreOnlyAdvice(t *testing.T) {
	rng := rand.New(rand.NewPCG(testenv.Seed(t), 0))
	all := []span{{64, 30_000}}
	for i := range uint64(40) {
		all = append(all, span{40_000 + 1000*i, 1 + rng.Uint64N(900)})
	}
	free := make(map[format.Blkno]bool)
	for _, x := range all {
		for b := range x.N {
			free[format.Blkno(x.Start+b)] = true
		}
	}
	taken := func(start format.Blkno, n uint64) {
		for b := start; b < start+format.Blkno(n); b++ {
			if !free[b] {
				t.Fatalf("block %d is not free", b)
			}
			delete(free, b)
		}
	}
	w, d := dataWorld(t, all...)
	var files [30]alloc.Place
	for len(free) > 0 {
		i := rng.IntN(len(files))
		p := &files[i]
		p.Ino = format.Ino(i)
		p.From = p.Iblock
		switch rng.IntN(20) {
		case 0:
			d.Closed(p.Ino)
		case 1:
			must(t, d.Return(w.tx))
			avail, freed := d.Roots()
			start, n, err := alloc.TakeExtent(w.tx, &avail, min(5, uint64(len(free)-1)))
			must(t, err)
			taken(start, n)
			d.Reset(avail, freed)
		case 2, 3, 4:
			*p = alloc.Place{Ino: p.Ino, Iblock: rng.Uint64N(3 * alloc.Region), FillsGap: i%2 == 0}
			p.From = p.Iblock - p.Iblock%alloc.Region
		}
		p.To = p.Iblock - p.Iblock%alloc.Region + alloc.Region
		want := 1 + rng.Uint64N(40)
		start, n, err := d.AllocAt(w.tx, *p, want)
		if err != nil || n == 0 || n > want {
			t.Fatalf("%d of %d blocks, while %d are free: %v", n, want, len(free), err)
		}
		if rng.IntN(20) == 0 {
			d.Unalloc(start, n)
		} else {
			taken(start, n)
			p.Iblock += n
			p.Goal = start + format.Blkno(n)
		}
		if d.TotalAvail() != uint64(len(free)) {
			t.Fatalf("%d blocks are said to be free, and %d are", d.TotalAvail(), len(free))
		}
	}
	if _, _, err := d.AllocAt(w.tx, files[1], 1); !errors.Is(err, alloc.ErrAgain) {
		t.Errorf("without a free block: %v", err)
	}
}
