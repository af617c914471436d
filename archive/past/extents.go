// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
)

// Limits in bytes.
const (
	maxCached    = 64 << 20
	minCost      = 16 << 10 // an extent counts as at least this, so that the list stays short
	maxOverfetch = 32 << 20
)

const (
	// overfetchShares is the part of the room below maxOverfetch that one request may take.
	overfetchShares = 8
	// wasteShares is for how many bytes that programs read one more byte may be fetched in vain.
	wasteShares = 4
	// marginGrowth is how far a request reaches beyond its run, for each byte that programs have
	// read of the cached parts of its object.
	marginGrowth = 4
)

// extentCache has the parts of objects that were used last. No two of them overlap.
//
// Each byte that is fetched adds one to overfetch, and each byte that is read takes off a little
// more than one. Requests shrink as it grows, so no order of reads can multiply the fetched bytes.
type extentCache struct {
	mu        sync.Mutex
	extents   []*extent // the one that was used last comes last; guarded by mu
	overfetch int64     // guarded by mu
	lastUse   time.Time // guarded by mu
}

// extent is the result of one request.
type extent struct {
	at destination.Place
	container.Range
	used int64 // the bytes of the files that were read from it; guarded by extentCache.mu

	// get makes the request, or waits for it. The bytes are fewer at the end of the object.
	get func() ([]byte, error)
}

// demand is a part of an object that a program needs.
type demand struct {
	at destination.Place
	container.Range
	run   container.Range // the program will probably need this too
	worth int64           // about what the file takes in its object, with its headers
}

// read returns the bytes of a demand, or fewer if the object is too short.
func (c *extentCache) read(w demand, fetch func(container.Range) ([]byte, error)) ([]byte, error) {
	b := make([]byte, 0, w.End-w.Off)
	for w.Off < w.End {
		e := c.extentFor(w, fetch)
		data, err := e.get()
		if err != nil {
			c.drop(func(other *extent) bool { return other == e })
			return nil, err
		}
		end := min(w.End, e.Off+int64(len(data)))
		if end <= w.Off {
			break
		}
		b = append(b, data[w.Off-e.Off:end-e.Off]...)
		w.Off = end
	}
	return b, nil
}

// extentFor returns the extent with the first byte of a demand, which may be a new one.
func (c *extentCache) extentFor(w demand, fetch func(container.Range) ([]byte, error)) (e *extent) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.lastUse) > VisitPause { // the next program should not pay for the last one
		c.overfetch = 0
	}
	c.lastUse = time.Now()
	hasStart := func(e *extent) bool { return e.Off <= w.Off && w.Off < e.End && e.at == w.at }
	if i := slices.IndexFunc(c.extents, hasStart); i >= 0 {
		e = c.extents[i]
		c.extents = append(slices.Delete(c.extents, i, i+1), e)
	} else {
		e = &extent{at: w.at, Range: c.planLocked(w)}
		e.get = sync.OnceValues(func() ([]byte, error) {
			data, err := fetch(e.Range)
			return c.settle(e, data), err
		})
		c.overfetch += e.End - e.Off
		c.extents = append(c.extents, e)
		c.evictLocked()
	}
	if w.End <= e.End {
		e.used += w.worth
		c.overfetch = max(c.overfetch-w.worth-w.worth/wasteShares, 0)
	}
	return e
}

// planLocked returns what to fetch for a demand whose first byte is not cached.
func (c *extentCache) planLocked(w demand) container.Range {
	free := container.Range{End: w.End + maxOverfetch} // the gap between the cached parts
	margin := int64(0)
	for _, e := range c.extents {
		if e.at != w.at {
			continue
		}
		margin += marginGrowth * e.used
		if e.End <= w.Off {
			free.Off = max(free.Off, e.End)
		} else {
			free.End = min(free.End, e.Off)
		}
	}
	allowed := max(maxOverfetch-c.overfetch, 0) / overfetchShares
	end := min(max(w.run.End, w.End)+margin, w.End+allowed, free.End)
	allowed -= max(end-w.End, 0)
	start := max(min(w.run.Off, w.Off)-margin, w.Off-allowed, free.Off)
	return container.Range{Off: start, End: end}
}

// settle takes back the overfetch and the memory for what a request has not brought.
func (c *extentCache) settle(e *extent, data []byte) []byte {
	lacking := e.End - e.Off - int64(len(data))
	if lacking == 0 {
		return data
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.overfetch = max(c.overfetch-lacking, 0)
	return bytes.Clone(data)
}

func (c *extentCache) evictLocked() {
	total := int64(0)
	for i, e := range slices.Backward(c.extents) {
		total += max(e.End-e.Off, minCost)
		if total > maxCached {
			c.extents = slices.Delete(c.extents, 0, i+1)
			return
		}
	}
}

func (c *extentCache) drop(matches func(*extent) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.extents = slices.DeleteFunc(c.extents, matches)
}

// forget drops all parts of an object.
func (c *extentCache) forget(at destination.Place) {
	c.drop(func(e *extent) bool { return e.at == at })
}
