// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// taking is a look that finds user after d.
func taking(d time.Duration, user string) look {
	return func() string {
		time.Sleep(d)
		return user
	}
}

func TestUserSearch(t *testing.T) {
	for _, c := range []struct {
		name         string
		looks        []look
		wait         time.Duration // of the first call
		first, later []string
	}{
		{
			name: "quick", looks: []look{taking(0, "a"), taking(0, ""), taking(0, "b")},
			first: []string{"a", "b"}, later: []string{"a", "b"},
		}, {
			name: "many users", looks: slices.Repeat([]look{taking(0, "a")}, 9),
			first: []string{"a", "a", "a", "a", "a", "..."}, later: []string{"a", "a", "a", "a", "a", "..."},
		}, {
			name: "a process hangs", looks: []look{taking(time.Minute, "a"), taking(0, "b")},
			wait: findUsersFor, first: []string{"b"}, later: []string{"b", "a"},
		}, {
			name: "a busy host", looks: append(slices.Repeat([]look{taking(slowLook/2, "")}, 1000), taking(0, "a")),
			wait: findUsersFor, later: []string{"a"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startSearch(t.Context(), slices.Values(c.looks))
				if got := s.Users(); !slices.Equal(got, c.first) || time.Since(s.began) != c.wait {
					t.Errorf("after %v the users are %q, want %q after %v", time.Since(s.began), got, c.first, c.wait)
				}
				time.Sleep(time.Hour)
				if got := s.Users(); !slices.Equal(got, c.later) {
					t.Errorf("in the end the users are %q, want %q", got, c.later)
				}
			})
		})
	}
}

// Processes that hang take a limited number of threads, and a stopped search inspects no more of
// them.
func TestUserSearchIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var looks atomic.Int32
		hang := make(chan struct{})
		ctx, stop := context.WithCancel(t.Context())
		startSearch(ctx, slices.Values(slices.Repeat([]look{func() string {
			looks.Add(1)
			<-hang
			return ""
		}}, 1000)))
		time.Sleep(time.Hour)
		stop()
		close(hang)
		synctest.Wait()
		if n := looks.Load(); n != maxLooks {
			t.Errorf("%d processes were inspected, want %d", n, maxLooks)
		}
	})
}
