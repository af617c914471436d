// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"testing"

	"scoutfs/mount"
)

// logText is what was logged.
type logText struct {
	mu sync.Mutex
	b  bytes.Buffer // +checklocks:mu
}

func (l *logText) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

// TestServerThatNeverStarts: a member that cannot bind its address is elected again and again,
// possibly for days. It logs that, but not each time.
func TestServerThatNeverStarts(t *testing.T) {
	t.Parallel()
	v := newVol(t, 1)
	var text logText
	var starts int
	o := v.options(0)
	o.Log = slog.New(slog.NewTextHandler(&text, nil))
	ctx, cancel := context.WithTimeout(t.Context(), waitAll)
	defer cancel()
	o.Host.Listen = func(netip.AddrPort) (net.Listener, error) {
		if starts++; starts == 3 {
			cancel()
		}
		return nil, errors.New("no such address")
	}
	if m, err := mount.Open(ctx, o); err == nil {
		m.Abort()
		t.Fatal("opened")
	}
	for _, msg := range []string{"elected leader", "server did not start"} {
		if n := bytes.Count(text.b.Bytes(), []byte(msg)); n != 1 {
			t.Errorf("%q is there %d times:\n%s", msg, n, text.b.String())
		}
	}
}
