// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/tests/rig/testenv"
)

const (
	fileSize   = 30 << 10
	memberSize = 32 << 10
	perObject  = 256 // files
	perRun     = 16
)

// bucket has any number of objects with the same bytes.
type bucket struct {
	cache           extentCache
	object          []byte
	requests, bytes atomic.Int64
}

func newBucket() *bucket {
	b := &bucket{object: make([]byte, perObject*memberSize)}
	_, _ = rand.NewChaCha8([32]byte{}).Read(b.object)
	return b
}

func demandFor(file int) demand {
	off := int64(file%perObject) * memberSize
	start := off - off%(perRun*memberSize)
	return demand{
		at:    destination.Place{Object: fmt.Sprint(file / perObject)},
		Range: container.Range{Off: off, End: off + fileSize},
		run:   container.Range{Off: start, End: start + perRun*memberSize}, worth: memberSize,
	}
}

func (b *bucket) read(t *testing.T, file int) {
	w := demandFor(file)
	got, err := b.cache.read(w, func(r container.Range) ([]byte, error) {
		data := b.object[r.Off:min(r.End, int64(len(b.object)))]
		b.requests.Add(1)
		b.bytes.Add(int64(len(data)))
		return data, nil
	})
	if err != nil || !bytes.Equal(got, b.object[w.Off:w.End]) {
		t.Errorf("file %d is wrong: %v", file, err)
	}
}

// The objects have 256 MiB, which is four times the cache.
func TestCostsOfEachOrder(t *testing.T) {
	testenv.Slow(t)
	const objects, files = 32, 32 * perObject
	rng := rand.New(rand.NewPCG(1, 0))
	runs := rng.Perm(files / perRun)
	all := rng.Perm(files)
	for _, c := range []struct {
		name string
		file func(i int) int
		want [2]int64 // requests and MiB
	}{
		{"forward", func(i int) int { return i }, [2]int64{128, 255}},
		{"backward", func(i int) int { return files - 1 - i }, [2]int64{128, 256}},
		{"objects in turn", func(i int) int { return i%objects*perObject + i/objects }, [2]int64{264, 305}},
		{"random directories", func(i int) int { return runs[i/perRun]*perRun + i%perRun }, [2]int64{498, 346}},
		{"random files", func(i int) int { return all[i] }, [2]int64{7703, 351}},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newBucket()
			for i := range files {
				b.read(t, c.file(i))
			}
			if got := [2]int64{b.requests.Load(), b.bytes.Load() >> 20}; got != c.want {
				t.Errorf("%s: %v requests and MiB, want %v", c.name, got, c.want)
			}
		})
	}
}

func TestReadersShareRequest(t *testing.T) {
	b := newBucket()
	var wg sync.WaitGroup
	for file := range perRun {
		wg.Go(func() { b.read(t, file) })
	}
	wg.Wait()
	if n := b.requests.Load(); n != 1 {
		t.Errorf("a run takes %d requests", n)
	}
}

func TestFailureIsNotCached(t *testing.T) {
	b := newBucket()
	_, err := b.cache.read(demandFor(0), func(container.Range) ([]byte, error) { return nil, syscall.EIO })
	if err != syscall.EIO {
		t.Errorf("the error is %v", err)
	}
	b.read(t, 0)
}
