// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package callers

import (
	"context"
	"log/slog"
	"maps"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/host/procfs"
)

// One user makes more calls than may run and wait. A thread has the number of its user.
func TestTurnsOfUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls, mayWait = 1100, 1000
		host := Host{
			AccountOf: func(thread int32) procfs.Account { return procfs.Account{User: uint32(thread)} },
			Waiting:   func(int) {},
		}
		turns := Turns{Waits: NewWaits(host, slog.New(slog.DiscardHandler))}
		ctx, kill := context.WithCancel(t.Context())
		results, finish := make(chan error, calls), make(chan struct{})
		call := func(user uint32) {
			release, err := turns.Take(ctx, int32(user), user)
			results <- err
			if err == nil {
				<-finish
				release()
			}
		}
		expect := func(when string, want map[error]int) {
			t.Helper()
			synctest.Wait()
			got := map[error]int{}
			for len(results) > 0 {
				got[<-results]++
			}
			if !maps.Equal(got, want) {
				t.Errorf("%s: the results are %v, want %v", when, got, want)
			}
		}
		for range calls {
			go call(1)
		}
		expect("at first", map[error]int{nil: userTurns, syscall.EAGAIN: calls - userTurns - mayWait})
		finish <- struct{}{}
		expect("after one call", map[error]int{nil: 1})
		go call(2)
		expect("for another user", map[error]int{nil: 1})
		kill()
		expect("after the kill", map[error]int{syscall.EINTR: mayWait - 1})
		close(finish)
		synctest.Wait()
		if len(turns.users.users) != 0 || turns.Waits.count != 0 {
			t.Errorf("%d users and %d waits are left", len(turns.users.users), turns.Waits.count)
		}
	})
}
