// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
)

// slowDrop is a kernel whose first drop of pages takes some time.
type slowDrop struct {
	pageDrops
	keeps   bool
	takes   atomic.Int64
	awaited atomic.Int64 // when readers were last waited for, in nanoseconds
}

func (*slowDrop) DropsBypassed() bool       { return false }
func (s *slowDrop) KeepsDropped() bool      { return s.keeps }
func (s *slowDrop) AwaitReaders(format.Ino) { s.awaited.Store(time.Now().UnixNano()) }

func (s *slowDrop) InvalInode(format.Ino, int64, int64) bool {
	time.Sleep(time.Duration(s.takes.Swap(0)))
	return true
}

// Only a log on an old kernel loses its cached attributes.
func TestAttributesOfLogs(t *testing.T) {
	for _, keeps := range []bool{false, true} {
		k := &Cache{conn: &slowDrop{keeps: keeps}}
		k.BeginWrite(new(Transfer), Write{Ino: 5, N: 1, Bypass: true, Append: true})
		k.BeginWrite(new(Transfer), Write{Ino: 6, N: 1, Bypass: true})
		if log, other := k.MayKeepAttributes(5), k.MayKeepAttributes(6); log == keeps || !other {
			t.Errorf("readers keep pages: %t; attributes last for a log: %t, for another file: %t", keeps, log, other)
		}
	}
}

// A reader sleeps on a page until the drop that has locked it ends. On an old kernel, an append
// looks at the readers after that, but does not hang with the drop.
func TestAppendAwaitsOtherDrop(t *testing.T) {
	for _, c := range []struct {
		keeps       bool
		takes, want time.Duration
	}{
		{false, time.Minute, 0},
		{true, 0, 0},
		{true, 5*changePause - 1, 5 * changePause},
		{true, time.Minute, maxOtherDrop},
	} {
		synctest.Test(t, func(t *testing.T) {
			k, kernel, began := new(Cache), &slowDrop{keeps: c.keeps}, time.Now()
			k.Init(kernel, kernel, Goroutines{})
			kernel.takes.Store(int64(c.takes))
			go k.InvalidateRange(5, 0, pageSize)
			synctest.Wait()
			var w Transfer
			k.BeginWrite(&w, Write{Ino: 5, Off: 1, N: 1, Bypass: true, Append: true})
			k.Written(&w, 1, 2)
			if got := time.Unix(0, kernel.awaited.Load()).Sub(began); got != c.want {
				t.Errorf("%+v: the last look at the readers came after %v", c, got)
			}
			time.Sleep(c.takes + 1)
		})
	}
}
