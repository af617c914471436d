// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/objects"
)

// The fetch of a cold object costs money or the load of a tape. So a recall first tries all copies
// without asking for any, and then asks for one.

const (
	// bulkFetchTime is how long a job waits at least. Its object may be the last of thousands.
	bulkFetchTime = 12 * time.Hour
	// fetchMemory is how long a worker remembers an object for which it no longer asks.
	fetchMemory = time.Hour
	// maxAwaited is for how many objects a worker waits at once. Each takes a process.
	maxAwaited = 64
)

// coldCopy is a copy that must be fetched. Its arrival may be nil.
type coldCopy struct {
	*container.Copy
	arrival *objects.Arrival
}

// fetches has the cold objects that a worker has asked for.
type fetches struct {
	mu      sync.Mutex
	objects map[destination.Place]fetch // guarded by mu
	swept   time.Time                   // guarded by mu
	// awaited has the calls of afterPause that wait for the same objects. It is guarded by mu.
	awaited map[string][]func()
}

func newFetches() *fetches {
	return &fetches{objects: make(map[destination.Place]fetch), awaited: make(map[string][]func())}
}

// fetch has the times of the requests for an object. first is zero once the object has arrived.
type fetch struct{ first, last time.Time }

// ask notes a request, and returns how long ago the first one is.
func (f *fetches) ask(at destination.Place) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	if now.Sub(f.swept) > fetchMemory/10 {
		maps.DeleteFunc(f.objects, func(_ destination.Place, o fetch) bool { return now.Sub(o.last) > fetchMemory })
		f.swept = now
	}
	first := cmp.Or(f.objects[at].first, now)
	f.objects[at] = fetch{first, now}
	return now.Sub(first)
}

// arrive notes that an object could be read.
func (f *fetches) arrive(at destination.Place) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, ok := f.objects[at]; ok {
		f.objects[at] = fetch{last: time.Now()}
	}
}

// wasCold reports whether an object had to be fetched.
func (f *fetches) wasCold(at destination.Place) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, ok := f.objects[at]
	return ok
}

// warm asks for the first cold copy of a file, and for the next one if that fails or is late.
func (r *round) warm(ctx context.Context, rc *recall) {
	var failure error
	isComing := false
	for i, c := range rc.cold {
		at := destination.PlaceOf(c.Copy)
		if err := r.warmOnce(ctx, at, i < len(rc.cold)-1); err != nil {
			failure = err
			continue
		}
		isComing = true
		limit := objects.FetchTime(r.destinations.Get(at.Destination).Address)
		if !r.followsWaiters {
			limit = max(limit, bulkFetchTime)
		}
		if r.fetches.ask(at) < limit {
			break
		}
	}
	if !isComing && rc.outcome == cold {
		rc.outcome = unreachable
		rc.err = failure
	}
}

// warmOnce makes one request for all files of an object.
func (r *round) warmOnce(ctx context.Context, at destination.Place, hasOther bool) error {
	if _, ok := r.warmed[at]; !ok {
		from := r.destinations
		if hasOther {
			from = from.Hasty()
		}
		r.warmed[at] = from.Warm(ctx, at)
	}
	return r.warmed[at]
}

// afterPause calls next when another attempt at a recall is due. If the stores can tell, that is as
// soon as any of the cold objects has arrived.
func (f *fetches) afterPause(ctx context.Context, wg *sync.WaitGroup, rc *recall, next func()) {
	var arrivals []*objects.Arrival
	key := ""
	for _, c := range rc.cold {
		if c.arrival != nil {
			arrivals = append(arrivals, c.arrival)
			key += c.arrival.Error() // which names the store and the object
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if rc.outcome != cold || key == "" || len(f.awaited) >= maxAwaited {
		time.AfterFunc(rc.outcome.pause(), next)
		return
	}
	f.awaited[key] = append(f.awaited[key], next)
	if len(f.awaited[key]) > 1 {
		return
	}
	pause, end := context.WithTimeout(ctx, cold.pause())
	for _, a := range arrivals {
		wg.Go(func() {
			if a.Await(pause) == nil {
				end()
			}
		})
	}
	context.AfterFunc(pause, func() {
		defer end()
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, next := range f.awaited[key] {
			next()
		}
		delete(f.awaited, key)
	})
}
