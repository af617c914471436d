// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package spill

import (
	"iter"
	"slices"
	"strings"
)

const (
	fanIn       = 8  // runs of one level that are merged
	recordBytes = 96 // the bytes that a record takes in memory beside its key and value
)

// Map is a sorted map of strings.
type Map struct {
	space  *Space
	recent map[string]string
	sorted []record // the same, or nil
	bytes  int
	runs   []*run // the oldest first
	scans  int    // the number of scans that are reading the runs

	// Keys are often asked for in order, so the next search starts where the last one has stopped.
	lastRun *run
	leaf    []record
}

// NewMap returns an empty map.
func (s *Space) NewMap() *Map { return &Map{space: s, recent: make(map[string]string)} }

// Clear removes all records. It must not be called during a scan.
func (m *Map) Clear() {
	m.space.lock()
	defer m.space.unlock()
	for _, r := range m.runs {
		m.space.drop(r.file)
	}
	*m = *m.space.NewMap()
}

// Put sets the value of a key.
func (m *Map) Put(key, value string) {
	m.space.lock()
	defer m.space.unlock()
	if m.space.err != nil {
		return
	}
	m.recent[strings.Clone(key)], m.sorted = strings.Clone(value), nil // they may be parts of a page
	if m.bytes += len(key) + len(value) + recordBytes; m.bytes > m.space.options.Memory {
		m.flush()
	}
}

func (m *Map) flush() {
	r := m.space.newRun(m.merge(nil, m.inOrder(), ""), 0)
	clear(m.recent)
	m.leaf = nil
	m.sorted, m.bytes = nil, 0
	for r != nil {
		m.runs = append(m.runs, r)
		first := len(m.runs) - fanIn
		if first < 0 || m.runs[first].level != r.level || m.scans > 0 {
			return
		}
		r = m.space.newRun(m.merge(m.runs[first:], nil, ""), r.level+1)
		for _, old := range m.runs[first:] {
			m.space.drop(old.file)
		}
		m.runs = slices.Delete(m.runs, first, len(m.runs))
	}
}

func (m *Map) inOrder() []record {
	if m.sorted == nil {
		m.sorted = make([]record, 0, len(m.recent))
		for key, value := range m.recent {
			m.sorted = append(m.sorted, record{key, value})
		}
		slices.SortFunc(m.sorted, func(x, y record) int { return strings.Compare(x.key, y.key) })
	}
	return m.sorted
}

// Get returns the value of a key.
func (m *Map) Get(key string) (value string, ok bool) {
	m.space.lock()
	defer m.space.unlock()
	if m.space.err != nil {
		return "", false
	}
	if value, ok = m.recent[key]; ok {
		return value, true
	}
	for _, r := range slices.Backward(m.runs) {
		if key < r.first || key > r.last {
			continue
		}
		leaf, err := m.find(r, key)
		m.space.fail(err)
		if err != nil {
			break
		}
		if len(leaf) > 0 && leaf[0].key == key {
			return strings.Clone(leaf[0].value), true // it must not keep its page in memory
		}
	}
	return "", false
}

// find returns the rest of a leaf of a run, from a key on.
func (m *Map) find(r *run, key string) ([]record, error) {
	switch n := len(m.leaf); {
	case m.lastRun != r || n == 0 || key < m.leaf[0].key || key > m.leaf[n-1].key:
		c, err := r.seek(key)
		if err != nil {
			return nil, err
		}
		m.lastRun = r
		m.leaf = c.leaf
	case n > 1 && m.leaf[1].key == key:
		m.leaf = m.leaf[1:]
	default:
		m.leaf = seek(m.leaf, key)
	}
	return m.leaf, nil
}

// Has reports whether a key has a value.
func (m *Map) Has(key string) bool {
	_, ok := m.Get(key)
	return ok
}

// Scan returns the records whose keys start with a prefix, in order and as they are when the loop
// begins. The strings share the memory of their pages, so a caller must copy those that it keeps.
func (m *Map) Scan(prefix string) iter.Seq2[string, string] {
	return func(yield func(key, value string) bool) {
		m.space.lock()
		defer m.space.unlock()
		m.scans++
		defer func() { m.scans-- }()
		m.merge(m.runs, m.inOrder(), prefix)(func(key, value string) bool {
			m.space.unlock()
			defer m.space.lock()
			return yield(key, value)
		})
	}
}

func (m *Map) merge(runs []*run, recent []record, prefix string) iter.Seq2[string, string] {
	return func(yield func(key, value string) bool) {
		cursors := []*cursor{{leaf: seek(recent, prefix)}} // the newest first
		for _, r := range slices.Backward(runs) {
			if r.last < prefix || r.first > prefix && !strings.HasPrefix(r.first, prefix) {
				continue
			}
			c, err := r.seek(prefix)
			m.space.fail(err)
			cursors = append(cursors, c)
		}
		for m.space.err == nil {
			var least *record
			for _, c := range cursors {
				if len(c.leaf) > 0 && (least == nil || c.leaf[0].key < least.key) {
					least = &c.leaf[0]
				}
			}
			if least == nil || !strings.HasPrefix(least.key, prefix) || !yield(least.key, least.value) {
				return
			}
			for _, c := range cursors {
				if len(c.leaf) > 0 && c.leaf[0].key == least.key {
					m.space.fail(c.next())
				}
			}
		}
	}
}
