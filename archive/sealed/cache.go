// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sealed

import (
	"container/list"
	"sync"
	"sync/atomic"
	"time"
)

// cacheLife is how long an entry is used, so that a store notices an object that was put back.
const cacheLife = time.Minute

var epoch atomic.Uint64

// NewEpoch returns an [objects.Options.Epoch] that is later than all that a store has cached.
func NewEpoch() uint64 { return epoch.Add(1) }

// cache drops the entries that were used least recently when their costs exceed a limit.
type cache[K comparable, V any] struct {
	limit int

	mu      sync.Mutex
	entries map[K]*list.Element // guarded by mu
	order   list.List           // the last used entry first; guarded by mu
	cost    int                 // guarded by mu
}

type entry[K comparable, V any] struct {
	key   K
	value V
	cost  int
	epoch uint64 // the epoch in which the reading of the value began
	time  time.Time
}

func newCache[K comparable, V any](limit int) *cache[K, V] {
	return &cache[K, V]{limit: limit, entries: make(map[K]*list.Element)}
}

func (c *cache[K, V]) get(key K, oldest uint64) (none V, _ bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := c.entries[key]
	if at == nil {
		return none, false
	}
	e := at.Value.(*entry[K, V])
	if e.epoch < oldest || time.Since(e.time) > cacheLife {
		return none, false
	}
	c.order.MoveToFront(at)
	return e.value, true
}

// put keeps a value even if it exceeds the limit alone.
func (c *cache[K, V]) put(key K, value V, cost int, epoch uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeLocked(key)
	for last := c.order.Back(); last != nil && c.cost+cost > c.limit; last = c.order.Back() {
		c.removeLocked(last.Value.(*entry[K, V]).key)
	}
	c.entries[key] = c.order.PushFront(&entry[K, V]{key, value, cost, epoch, time.Now()})
	c.cost += cost
}

func (c *cache[K, V]) remove(key K) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeLocked(key)
}

func (c *cache[K, V]) removeLocked(key K) {
	if at := c.entries[key]; at != nil {
		c.cost -= c.order.Remove(at).(*entry[K, V]).cost
		delete(c.entries, key)
	}
}
