// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package callers

import "log/slog"

// MaxBackground is how many background requests the kernel may send that do not wait, so that page
// writes of a revocation do not queue behind readahead.
const MaxBackground = 512

const (
	maxLimit = 1<<16 - 1
	// slack is how many waits leave the limit as it is.
	slack = 32
)

// BackgroundLimit is the kernel's limit on the background requests of a connection.
type BackgroundLimit interface {
	Set(limit, congestion int) error
	Close()
}

// Room raises that limit by the number of requests that wait. A request does not tell whether it is
// a background one, so all count. A limit that is always high would let a deep queue on online
// files take any amount of memory. Calls must not overlap.
type Room struct {
	Open func() (BackgroundLimit, error)
	Log  *slog.Logger

	limit  BackgroundLimit // nil while it is not raised
	extra  int             // the amount by which the limit is raised
	last   int             // waits at the last call
	failed bool            // the limit cannot be set
}

// Waiting follows a change of the number of waits. It sets the limit for each new wait: the kernel
// wakes the threads that lack room one at a time, at the end of a request or when the limit is set.
func (r *Room) Waiting(n int) {
	grows := n > r.last
	r.last = n
	switch {
	case n == 0:
		r.restore()
	case r.failed:
	case grows && n > slack, r.extra > n+slack:
		if err := r.set(n); err != nil {
			r.failed = true
			r.Log.Warn("requests that wait for offline data or space may block the reads of other users: "+
				"mount fusectl on /sys/fs/fuse/connections", "err", err)
		}
	}
}

func (r *Room) set(extra int) error {
	if r.limit == nil {
		limit, err := r.Open()
		if err != nil {
			return err
		}
		r.limit = limit
	}
	r.extra = extra
	limit := min(MaxBackground+extra, maxLimit)
	return r.limit.Set(limit, limit-MaxBackground/4)
}

func (r *Room) restore() {
	if r.limit != nil {
		_ = r.set(0) // a limit that stays high blocks no request
		r.limit.Close()
		r.limit = nil
	}
}
