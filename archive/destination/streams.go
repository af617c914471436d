// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"cmp"
	"context"

	"scoutfs/archive/env"
	"scoutfs/archive/pipeline"
	"scoutfs/archive/source"
)

// This file derives all widths of the mover from the setting streams.

const (
	// fewObjects is how many objects are written at once even with few streams. The requests before
	// and after the data of an object take longer than its parts.
	fewObjects       = 4
	streamsPerObject = 8
	// streamRate is the bytes a second that one stream can be expected to move.
	streamRate = 32 << 20
)

// traffic is a kind of transfers. Each kind has all streams of a destination for itself.
type traffic int

const (
	uploads traffic = iota
	compression
	downloads
	urgentDownloads // for applications that wait
	deviceReads     // of no particular destination
)

// sharing lets the first object be read back while the next ones are still written. These need
// little of the data device meanwhile. The objects of a recall are staged side by side.
var sharing = map[traffic]pipeline.Sharing{
	uploads: pipeline.OldestFirst, deviceReads: pipeline.HalfEach, downloads: pipeline.Evenly,
}

type streamsKey struct {
	destination string
	traffic     traffic
}

// Streams returns the setting of a destination, or its default.
func (set *Set) Streams(name string) int {
	return cmp.Or(set.dir.Policy().Streams(name), set.host.DefaultStreams())
}

// Objects returns how many objects or segments of a destination are written at once. More of them
// do not make a drive faster.
func (set *Set) Objects(name string) int {
	n := set.Streams(name)
	if set.Traits(name).HasDrives() {
		return min(n, fewObjects)
	}
	return min(n, max(n/streamsPerObject, fewObjects))
}

// ReadsSideBySide reports whether several objects of a destination may be read at once, in any
// order. It opens the store to find that out.
func (set *Set) ReadsSideBySide(ctx context.Context, name string) bool {
	if source.Is(name) {
		return false
	}
	s, err := set.Hasty().Store(ctx, name) // the reads report an error
	return err == nil && !s.Traits().HasDrives()
}

// Recalls returns how many objects of a destination are recalled at once.
func (set *Set) Recalls(name string) int { return max(set.Streams(name)/2, 1) }

// DeviceStreams returns the streams for reading the data device. They are as many as the widest
// destination has.
func (set *Set) DeviceStreams() *pipeline.Streams { return set.streamsFor("", deviceReads) }

// streamsFor returns the streams under the policy in force. A transfer keeps those with which it
// has begun.
func (set *Set) streamsFor(name string, kind traffic) *pipeline.Streams {
	p := set.dir.Policy()
	all, widest := 0, 1
	for other := range p.Destinations {
		all += set.Streams(other)
		widest = max(widest, set.Streams(other))
	}
	width, budget := set.Streams(name), set.host.Budget(all)
	switch rate := set.ratesOf(name).read; {
	case kind == deviceReads:
		width = widest
	case kind == compression:
		width = min(width, max(set.host.Cores, 1)+1) // one more frame is being filled
	case kind != uploads && rate > 0: // more ranges would share the rate, and each would arrive later
		width = int(min(int64(width), rate/streamRate+1))
	}
	if kind != urgentDownloads { // recalls for applications always find some memory
		budget -= budget / 4
	}
	if kind == uploads { // their large parts would leave no memory for the read-backs
		budget -= budget / 24
	}
	key := streamsKey{name, kind}
	set.mu.Lock()
	defer set.mu.Unlock()
	if s := set.streams[key]; s == nil || s.Width() != width || s.Budget() != budget {
		set.streams[key] = set.host.NewStreams(width, budget)
		set.streams[key].Sharing = sharing[kind]
	}
	return set.streams[key]
}

// Both runs two steps that only read from the store, and returns the first error. In a bucket they
// share their waits. In other stores the second step follows if the first one has succeeded.
func (s Store) Both(first, second func() error) error {
	if !s.TakesManyRequests() {
		if err := first(); err != nil {
			return err
		}
		return second()
	}
	secondErr := make(chan error)
	go func() { secondErr <- second() }()
	return env.First(first(), <-secondErr)
}

// TakesManyRequests reports whether small requests to the store should overlap.
func (s Store) TakesManyRequests() bool {
	return s.Traits().HasRanges && (s.streams == nil || s.streams(uploads).Width() > 1)
}
