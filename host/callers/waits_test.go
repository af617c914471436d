// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package callers

import (
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/host/procfs"
)

// kernel has one process for each thread, whose number is also that of its user.
type kernel struct {
	limit, congestion, sets, open int
	left                          atomic.Int32 // the process that has exited
	openErr                       error
	log                           strings.Builder
}

func (k *kernel) Set(limit, congestion int) error {
	k.limit, k.congestion = limit, congestion
	k.sets++
	return nil
}

func (k *kernel) Close() { k.open-- }

func withTable(t *testing.T, test func(*testing.T, *Waits, *kernel)) {
	synctest.Test(t, func(t *testing.T) {
		k := new(kernel)
		log := slog.New(slog.NewTextHandler(&k.log, nil))
		room := Room{Log: log, Open: func() (BackgroundLimit, error) {
			if k.openErr == nil {
				k.open++
			}
			return k, k.openErr
		}}
		table := NewWaits(Host{
			AccountOf: func(id int32) procfs.Account {
				return procfs.Account{User: uint32(id), Process: procfs.Process(id)}
			},
			HasLeft: func(p procfs.Process) bool { return int32(p) == k.left.Load() },
			Waiting: room.Waiting,
		}, log)
		test(t, table, k)
		time.Sleep(2 * exitPoll)
		if table.count != 0 || len(table.processes) != 0 || k.open != 0 {
			t.Errorf("%d waits, %d processes and %d files are left", table.count, len(table.processes), k.open)
		}
	})
}

// begin starts waits until there are n, or one is refused.
func begin(table *Waits, thread int32, bytes, n int) (list []*Wait, err error) {
	for range n {
		w, err := table.Begin(thread, bytes)
		if err != nil {
			return list, err
		}
		list = append(list, w)
	}
	return list, nil
}

func end(list []*Wait) {
	for _, w := range list {
		w.End()
	}
}

func TestShareOfWaits(t *testing.T) {
	for bytes, want := range map[int]int{4096: 32_000, 1 << 20: 969, HandlerBytes: 1000} {
		withTable(t, func(t *testing.T, table *Waits, k *kernel) {
			greedy, err := begin(table, 1, bytes, units)
			if len(greedy) != want || err != syscall.EAGAIN {
				t.Errorf("a user got %d waits of %d bytes and then %v, want %d", len(greedy), bytes, err, want)
			}
			other, err := begin(table, 2, bytes, 400)
			if err != nil {
				t.Errorf("another user got %d waits and then %v", len(other), err)
			}
			_, _ = table.Begin(1, bytes)
			if text := k.log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "uid=1") {
				t.Errorf("two refusals have logged %q", text)
			}
			end(greedy)
			end(other)
		})
	}
}

func TestWaitsLeaveRoom(t *testing.T) {
	withTable(t, func(t *testing.T, table *Waits, k *kernel) {
		few, _ := begin(table, 1, 0, slack)
		if k.sets != 0 {
			t.Error("a few waits have changed the limit")
		}
		many, _ := begin(table, 1, 0, 1000-slack)
		if k.limit != 1512 || k.congestion != 1384 || k.sets != len(many) {
			t.Errorf("after %d changes the limits for 1000 waits are %d and %d", k.sets, k.limit, k.congestion)
		}
		end(many)
		if k.limit > MaxBackground+2*slack {
			t.Errorf("the limit for %d waits is %d", slack, k.limit)
		}
		end(few)
		if k.limit != 512 || k.congestion != 384 {
			t.Errorf("without waits the limits are %d and %d", k.limit, k.congestion)
		}
	})
}

func TestWaitsWithoutControlFiles(t *testing.T) {
	withTable(t, func(t *testing.T, table *Waits, k *kernel) {
		k.openErr = syscall.ENOSYS
		list, err := begin(table, 1, 0, 100)
		if text := k.log.String(); err != nil || strings.Count(text, "fusectl") != 1 {
			t.Errorf("%v, and the log has %q", err, text)
		}
		end(list)
	})
}

func TestExitAbandonsWaits(t *testing.T) {
	withTable(t, func(t *testing.T, table *Waits, k *kernel) {
		exits, _ := table.Begin(1, 0)
		stays, _ := table.Begin(2, 0)
		time.Sleep(time.Hour)
		k.left.Store(1)
		<-exits.Context().Done()
		synctest.Wait()
		k.left.Store(0)
		successor, _ := table.Begin(1, 0)
		exits.End()
		time.Sleep(time.Hour)
		if stays.Context().Err() != nil || successor.Context().Err() != nil {
			t.Error("the wait of a process that runs was abandoned")
		}
		end([]*Wait{stays, successor})
	})
}
