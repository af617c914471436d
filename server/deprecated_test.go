// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"errors"
	"syscall"
	"testing"

	"scoutfs/server"
)

// TestLocal takes mounts of a server without a listener through each way to begin and to end.
func TestLocal(t *testing.T) {
	v, ctx := newVolume(t, 1), t.Context()
	s, err := server.Start(ctx, server.Options{
		Meta: v.meta, Data: v.data, Super: v.super, Rid: leaderRid, CacheBudget: 16 << 20,
	})
	must(t, err)
	defer s.Stop()
	if _, err := s.Local(7, 0, false, nil); !errors.Is(err, syscall.ENOLINK) {
		t.Errorf("unknown mount of an earlier server: %v", err)
	}
	l, err := s.Local(7, 0, true, nil)
	must(t, err)
	if _, err := s.Local(7, 0, true, nil); !errors.Is(err, syscall.EEXIST) {
		t.Errorf("second mount with the rid: %v", err)
	}
	lt, err := l.GetLogTrees(ctx)
	must(t, err)
	l.Close()
	l, err = s.Local(7, 0, false, nil)
	must(t, err)
	must(t, l.CommitLogTrees(ctx, &lt))
	must(t, l.Farewell(ctx))

	l, err = s.Local(8, 0, true, nil)
	must(t, err)
	l.Lose()
	must(t, s.Fences().MarkFenced(8))
	waitFor(t, func() bool { return len(s.Fences().List()) == 0 && s.Metrics().Mounts == 0 })

	l, err = s.Local(9, 0, true, nil)
	must(t, err)
	s.Stop()
	if _, err := l.Statfs(ctx); !errors.Is(err, syscall.ECONNABORTED) {
		t.Errorf("call after the server's end: %v", err)
	}
	v.check()
}
