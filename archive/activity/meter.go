// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package activity keeps in memory what an archiver does: the progress of its command, its running
// transfers, and the events for the audit log. No call here waits for the volume, so none can hold
// up a recall. Package state writes the transfers and the events to the volume.
package activity

import (
	"maps"
	"math"
	"sync"

	"scoutfs/format"
)

// Amount is some files and their bytes.
type Amount struct {
	Files int64 `json:"files"`
	Bytes int64 `json:"bytes"`
}

// Add adds a file. The bytes stop at the greatest number, since a few sparse files can have more.
func (a *Amount) Add(size int64) {
	a.Files++
	a.Bytes += min(size, math.MaxInt64/2-a.Bytes)
}

// counter adds the bytes of unfinished files to the data of the finished ones.
type counter struct {
	finished Amount
	partial  int64
}

func (c *counter) advance(n int64) { c.partial += min(n, math.MaxInt64/2-c.partial) }

func (c *counter) finish(size int64) {
	c.finished.Add(size)
	c.partial = max(c.partial-size, 0)
}

func (c *counter) done() Amount { return Amount{c.finished.Files, c.finished.Bytes + c.partial} }

// fileSet counts each inode once. It takes little more than a bit for each.
type fileSet struct {
	Amount
	groups map[format.Ino]*[format.LockGroup / 64]uint64
}

// add reports whether the file is new. It always counts the number 0, which stands for a file that
// has no inode yet.
func (s *fileSet) add(ino format.Ino, size int64) bool {
	if ino != 0 {
		if s.groups == nil {
			s.groups = make(map[format.Ino]*[format.LockGroup / 64]uint64)
		}
		group := s.groups[ino/format.LockGroup]
		if group == nil {
			group = new([format.LockGroup / 64]uint64)
			s.groups[ino/format.LockGroup] = group
		}
		word, bit := &group[ino%format.LockGroup/64], uint64(1)<<(ino%64)
		if *word&bit != 0 {
			return false
		}
		*word |= bit
	}
	s.Add(size)
	return true
}

// Meter is the progress of a command. A file is one step for each destination that it concerns, and
// a directory is none. The bytes of a step are the data that it moves, without holes. The methods
// do nothing for a nil meter, which an agent has.
type Meter struct {
	// IsShown says that a person watches, so that a command may spend time on finding its total.
	IsShown bool

	mu        sync.Mutex
	steps     counter
	expected  Amount // steps
	isCounted bool   // all steps are expected
	isRemote  bool   // other processes do the steps

	finishedFiles, expectedFiles fileSet
	expectedIn                   map[string]*fileSet // keyed by destination
}

// WantsTotal reports whether a command should count its work beforehand.
func (m *Meter) WantsTotal() bool { return m != nil && m.IsShown }

func (m *Meter) change(fn func()) {
	if m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		fn()
	}
}

// Expect adds a step to the total, unless the total has it: a file can be in several jobs.
func (m *Meter) Expect(destination string, ino format.Ino, data int64) {
	m.change(func() {
		if m.expectedIn == nil {
			m.expectedIn = make(map[string]*fileSet)
		}
		if m.expectedIn[destination] == nil {
			m.expectedIn[destination] = new(fileSet)
		}
		if m.expectedIn[destination].add(ino, data) {
			m.expected.Add(data)
			m.expectedFiles.add(ino, data)
		}
	})
}

// ExpectFiles gives the whole total of a command that moves no data.
func (m *Meter) ExpectFiles(n int64) {
	m.change(func() {
		m.expected = Amount{Files: n}
		m.expectedFiles.Amount = m.expected
		m.isCounted = true
	})
}

// Counted says that the total is complete.
func (m *Meter) Counted() { m.change(func() { m.isCounted = true }) }

// Advance counts bytes of a step that is not finished.
func (m *Meter) Advance(n int64) {
	m.change(func() {
		if !m.isRemote {
			m.steps.advance(n)
		}
	})
}

// Finish counts a step. The size of the file is for [Meter.Distinct].
func (m *Meter) Finish(ino format.Ino, size, data int64) {
	m.change(func() {
		m.steps.finish(data)
		m.finishedFiles.add(ino, size)
	})
}

// Set is for a command whose work other processes do.
func (m *Meter) Set(done, total Amount) {
	m.change(func() {
		m.steps = counter{finished: done}
		m.expected = total
		m.expectedFiles.Amount = total
		m.isCounted = true
		m.isRemote = true
	})
}

// Progress is the reading of a [Meter]. The totals are 0 while they are unknown. Bytes count once
// for each destination, and files only once.
type Progress struct{ Files, Bytes, TotalFiles, TotalBytes int64 }

// Read returns the present progress.
func (m *Meter) Read() Progress {
	var done, total Amount
	m.change(func() {
		done = m.steps.done()
		if !m.isCounted || m.expected.Files == 0 {
			done.Files = m.finishedFiles.Files
			return
		}
		total = Amount{m.expectedFiles.Files, m.expected.Bytes}
		stepsOfFile := float64(m.expected.Files) / float64(total.Files)
		done = Amount{min(int64(float64(done.Files)/stepsOfFile), total.Files), min(done.Bytes, total.Bytes)}
	})
	return Progress{done.Files, done.Bytes, total.Files, total.Bytes}
}

// Distinct returns the files that have a finished step, each of them once.
func (m *Meter) Distinct() (files, bytes int64) {
	var a Amount
	m.change(func() { a = m.finishedFiles.Amount })
	return a.Files, a.Bytes
}

// Request follows a recall that several workers share.
type Request struct {
	Total Amount

	byWorker map[string]Amount
	done     Amount
}

// Update takes what workers report of the request, and how many of its files are still in jobs. A
// worker may end before it has reported, so the files of such jobs count with an average size.
func (r *Request) Update(reports map[string]Amount, queued int64) (done Amount) {
	if r.byWorker == nil {
		r.byWorker = make(map[string]Amount)
	}
	maps.Copy(r.byWorker, reports)
	for _, a := range r.byWorker {
		done.Files += a.Files
		done.Bytes += min(a.Bytes, r.Total.Bytes-done.Bytes)
	}
	if unreported := r.Total.Files - queued - done.Files; unreported > 0 {
		done.Bytes += (r.Total.Bytes - done.Bytes) / (r.Total.Files - done.Files) * unreported
		done.Files += unreported
	}
	r.done = Amount{min(max(r.done.Files, done.Files), r.Total.Files), max(r.done.Bytes, done.Bytes)}
	return r.done
}
