// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"sync"
	"time"

	"scoutfs/format"
)

// recentInodes has a value for each inode that got one lately, and the zero value for all others. A
// value stays for at least recentTime, however many other inodes get one. After that it goes only
// to make room, so the memory depends on the rate of changes and not on the number of files.
type recentInodes[V comparable] [recentShards]recentShard[V]

const (
	recentShards = 64
	recentRoom   = 16 // the number of values that a shard keeps at any age
)

// recentShard has two generations of values. No inode is in both.
type recentShard[V comparable] struct {
	mu         sync.Mutex
	young, old map[format.Ino]V // guarded by mu
	aged       time.Time        // when old was last young; guarded by mu
}

const stripeBits = 10

func stripeOf(ino format.Ino) uint64 { return uint64(ino) * 0x9e3779b97f4a7c15 >> (64 - stripeBits) }

func (r *recentInodes[V]) get(ino format.Ino) V {
	s := &r[stripeOf(ino)%recentShards]
	s.mu.Lock()
	defer s.mu.Unlock()
	if v, ok := s.young[ino]; ok {
		return v
	}
	return s.old[ino]
}

func (r *recentInodes[V]) set(ino format.Ino, v V) { r.update(ino, func(V) V { return v }) }

// update replaces the value of an inode by what change makes of it.
func (r *recentInodes[V]) update(ino format.Ino, change func(V) V) {
	s := &r[stripeOf(ino)%recentShards]
	s.mu.Lock()
	defer s.mu.Unlock()
	v, isYoung := s.young[ino]
	if !isYoung {
		v = s.old[ino]
		delete(s.old, ino)
	}
	var zero V
	if v = change(v); v == zero {
		delete(s.young, ino)
		return
	}
	if s.young == nil || !isYoung && len(s.young) >= recentRoom && recentTime.IsOver(s.aged) {
		s.young, s.old, s.aged = make(map[format.Ino]V), s.young, time.Now()
	}
	s.young[ino] = v
}
