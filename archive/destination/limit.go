// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"context"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"scoutfs/archive/activity"
	"scoutfs/archive/container"
	"scoutfs/archive/objects"
	"scoutfs/archive/pipeline"
	"scoutfs/base/syncs"
)

// limiter shares a rate between the transfers of one direction.
type limiter struct {
	rate   func() int64 // bytes a second by the policy that is in force; 0 for no limit
	bucket atomic.Pointer[rate.Limiter]
}

// reader slows down the transfer of an object. Markers and owners pass at once, since a probe must
// not wait behind transfers. l may be nil.
func (l *limiter) reader(ctx context.Context, key string, r io.Reader) io.Reader {
	if l == nil || key == objects.Marker || strings.HasPrefix(key, OwnersPrefix) {
		return r
	}
	return container.ReaderFunc(func(b []byte) (int, error) {
		perSecond := l.rate()
		if perSecond == 0 {
			return r.Read(b)
		}
		// Short steps let transfers take turns, and keep their connections alive.
		n, err := r.Read(b[:min(int64(len(b)), perSecond/16+1)])
		if delay := l.charge(n, perSecond); delay > 0 {
			activity.Of(ctx).WaitBriefly(activity.ForRateLimit)
			if !syncs.Sleep(ctx, delay) {
				return 0, ctx.Err()
			}
			objects.ReportProgress(ctx)
		}
		return n, err
	})
}

// charge counts n bytes, and returns how long their transfer must wait.
func (l *limiter) charge(n int, perSecond int64) time.Duration {
	if old := l.bucket.Load(); old == nil || old.Limit() != rate.Limit(perSecond) {
		// A transfer may make up for a pause of a quarter of a second. Otherwise the time that the
		// store takes would add to the time of the limit.
		l.bucket.CompareAndSwap(old, rate.NewLimiter(rate.Limit(perSecond), int(perSecond/4+1)))
	}
	bucket := l.bucket.Load()
	return bucket.ReserveN(time.Now(), min(n, bucket.Burst())).Delay()
}

// rates are in bytes a second. 0 is no limit.
type rates struct{ read, write int64 }

// ratesOf returns the present limits of a destination. A timetable goes by this host's time zone.
func (set *Set) ratesOf(name string) (r rates) {
	p := set.dir.Policy()
	var now time.Time
	if p.HasTimetable(name) {
		now = set.env.Now().Local()
	}
	r.read, r.write = p.RatesAt(name, now)
	return r
}

// limited returns s with the limits that the policy has for a destination.
func (set *Set) limited(s Store, name string) Store {
	s.reads = &limiter{rate: func() int64 { return set.ratesOf(name).read }}
	s.writes = &limiter{rate: func() int64 { return set.ratesOf(name).write }}
	s.streams = func(kind traffic) *pipeline.Streams { return set.streamsFor(name, kind) }
	if s.seal != nil { // the limits are for the bytes that are stored
		s.seal.Reads, s.seal.Writes = s.reads.reader, s.writes.reader
		s.reads, s.writes = nil, nil
	}
	return s
}
