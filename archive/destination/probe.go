// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/objects"
)

const (
	directoryPause = 5 * time.Second // the time between two probes
	bucketPause    = time.Minute     // each probe is a request that costs money
	// ProbeTime is how long a destination may take to answer before it counts as failing.
	ProbeTime = 10 * time.Second
)

// startProbe looks at a destination in the background: a call to a file server may never return.
func (set *Set) startProbe(ctx context.Context, name string) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := CheckPlace(set.env, set.Get(name).Address)
		if err == nil {
			_, err = set.Checked(ctx, name)
		}
		result <- err
	}()
	return result
}

func (set *Set) silent(name string, limit time.Duration) error {
	return fmt.Errorf("%s does not answer within %v: %w", set.Get(name).Address, limit, unix.ETIMEDOUT)
}

// Probe fails unless a destination answers within a limit, has its marker, and passes
// [CheckPlace].
func (set *Set) Probe(ctx context.Context, name string, limit time.Duration) error {
	impatient := *set
	impatient.given.Patience = objects.NoPatience
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	select {
	case err := <-impatient.startProbe(ctx, name):
		return err
	case <-time.After(limit):
		return set.silent(name, limit)
	}
}

// Watch probes a destination until ctx ends, so that [Set.Failing] is right for an idle one too. It
// calls changed when the probes begin to fail, and with nil when they work again.
func (set *Set) Watch(ctx context.Context, name string, changed func(error)) {
	var d *Destination
	var last error
	note := func(err error) {
		for _, h := range []*Health{&d.Reads, &d.Writes} {
			// A marker that can be read says little of the objects, so a recent failure of those
			// stays.
			if err == nil && (last != nil || !h.IsSuspect()) {
				h.Note(nil)
			}
		}
		if err != nil {
			d.Reads.Note(err)
		}
		if (err == nil) != (last == nil) {
			changed(err)
		}
		last = err
	}
	var next time.Time
	pause := func() {
		select {
		case <-set.Get(name).Reads.failed: // only a probe that has seen an outage can tell its end
			next = time.Time{}
		case <-time.After(directoryPause):
		case <-ctx.Done():
		}
	}
	for ; ctx.Err() == nil; pause() {
		now := set.Get(name)
		if now.Address == "" || now == d && last == nil && time.Now().Before(next) {
			continue
		}
		if d = now; !IsDirectory(d.Address) {
			next = time.Now().Add(bucketPause)
		}
		// A probe that hangs keeps a thread, so the next one waits for it.
		late := time.NewTimer(ProbeTime)
		// A server that asks the probe to wait has answered.
		result := set.startProbe(objects.WithProgress(ctx, func() { late.Reset(ProbeTime) }), name)
		for result != nil && ctx.Err() == nil {
			select {
			case err := <-result:
				if result = nil; ctx.Err() == nil {
					note(err)
				}
			case <-late.C:
				note(set.silent(name, ProbeTime))
			case <-ctx.Done():
			}
		}
	}
}
