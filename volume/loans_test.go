// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
	"scoutfs/volume"
)

// In each round of the load, a program reads loanPages pages of a hole and stores to the first one.
const (
	loanRounds = 4
	loanPages  = 16
)

// TestPowerCutsWithLentBlocks cuts the power while blocks are lent, written and taken back. A hole
// never shows what its block had before, and each store that was synced stays.
func TestPowerCutsWithLentBlocks(t *testing.T) {
	testenv.Slow(t)
	var ino format.Ino
	var images []crashImage
	synctest.Test(t, func(t *testing.T) { ino, images = cutDuringLoans(t) })
	withLoans := 0
	for i, img := range images {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			images[i] = crashImage{}
			synctest.Test(t, func(t *testing.T) {
				if lent := checkLoansAfterCut(t, ino, img); lent > 0 {
					withLoans++
				}
			})
		})
	}
	if withLoans == 0 {
		t.Errorf("none of %d cuts has left lent blocks", len(images))
	}
}

// cutDuringLoans returns the mapped file, and images from the load on it.
func cutDuringLoans(t *testing.T) (format.Ino, []crashImage) {
	const garbage = 16 << 20 // bytes of the data device that are not zeros
	w, k, rng := newWorld(t, 2), &mappedFile{t: t}, testenv.Rand(t)
	w.data.Corrupt(fileDataOff, garbage)
	m := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel.Kernel = k }})
	k.v, k.ino = m.v(), m.create(t, "sparse", nil).Ino
	size := &volume.SetAttr{Valid: volume.SetSize, Size: loanRounds * loanPages * blockSize}
	must[volume.Attr](t)(k.v.Setattr(root, k.ino, size))
	ok(t, k.v.Fsync(root, k.ino))

	var mu sync.Mutex
	var images []crashImage
	var synced atomic.Int64
	cut := func() {
		mu.Lock()
		defer mu.Unlock()
		img := crashImage{synced: int(synced.Load())}
		img.meta = w.meta.Crash(rng, rng.IntN(101)) // first, since what it refers to must be durable
		img.data = w.data.Crash(rng, rng.IntN(101))
		images = append(images, img)
	}
	w.meta.OnWrite(func(simdisk.FaultOp) { cut() })
	closeFile := openToMap(t, k.v, k.ino)
	for round := range int64(loanRounds) {
		first := round * loanPages
		ok(t, k.load(first, loanPages))
		if round%2 == 0 { // the loan and the store are in different commits
			ok(t, k.v.Fsync(root, k.ino))
		}
		ok(t, k.store(first))
		k.InvalidateRange(k.ino, first*blockSize, (first+1)*blockSize)
		ok(t, k.v.Fsync(root, k.ino))
		synced.Add(1)
		cut()
		k.v.ReturnBlocks(k.ino)
	}
	closeFile()
	ok(t, k.v.Fsync(root, k.ino))
	w.meta.OnWrite(nil)
	for _, e := range must[[]volume.Extent](t)(k.v.Extents(root, k.ino, 0, loanRounds)) {
		if int64(e.Blkno+loanPages)*blockSize > fileDataOff+garbage {
			t.Errorf("the extent %+v lies behind the garbage", e)
		}
	}
	m.close()
	w.check()
	return k.ino, images
}

// checkLoansAfterCut returns how many blocks have stayed preallocated.
func checkLoansAfterCut(t *testing.T, ino format.Ino, img crashImage) (lent uint64) {
	w := openWorld(t, img.meta, img.data)
	defer w.confirmDeath()()
	m := w.mount(mountOptions{})
	got, want := m.read(t, ino), make([]byte, loanRounds*loanPages*blockSize)
	for round := range min(img.synced+1, loanRounds) {
		at := round * loanPages * blockSize
		if round < img.synced || got[at] == 'x' {
			want[at] = 'x'
		}
	}
	if !bytes.Equal(got, want) {
		t.Errorf("after %d rounds the file has %d bytes that are not zeros: %s", img.synced,
			len(slices.DeleteFunc(got, func(b byte) bool { return b == 0 })), m.layout(t, ino))
	}
	lent = must[volume.Attr](t)(m.v().Getattr(root, ino)).Preallocated
	m.close()
	w.check()
	return lent
}
