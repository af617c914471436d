// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/tests/rig/testenv"
)

// logText is what was logged.
type logText struct {
	mu sync.Mutex
	b  bytes.Buffer // guarded by mu

	onLine func(line string) // may be nil; it runs before the code that logs continues
}

func (l *logText) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func (l *logText) Write(p []byte) (int, error) {
	if l.onLine != nil {
		l.onLine(string(p))
	}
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

// TestLaterLeaderIsNoError: two members can be elected within milliseconds of each other. The one
// with the lower term gives way, while its server starts or at the first commit. If the mount is
// idle, its agent finds the later term before the server does. Nothing is wrong with the host, so
// it logs no error.
func TestLaterLeaderIsNoError(t *testing.T) {
	t.Parallel()
	const idle = "when the mount is idle"
	for _, moment := range []string{"elected leader", "server is up", idle} {
		t.Run(moment, func(t *testing.T) {
			t.Parallel()
			v := newVol(t, 2)
			overtake := sync.OnceFunc(func() { v.recordInSlot1(2, format.QuorumElect, format.QuorumStop) })
			text := logText{onLine: func(line string) {
				if strings.Contains(line, moment) {
					overtake()
				}
			}}
			o := v.options(0)
			o.Log = slog.New(slog.NewTextHandler(&text, nil))
			m := v.open(o)
			if moment == idle {
				overtake()
				testenv.Await(t, "the mount gives way", func() bool { return clusterStatus(t, m).Term > 2 })
			}
			mkfile(t, m, "f")
			if term := clusterStatus(t, m).Term; term <= 2 {
				t.Errorf("the mount has term %d, which the other member has overtaken", term)
			}
			v.close(m)
			log := text.String()
			if strings.Contains(log, "level=ERROR") || strings.Count(log, "another member has a later term") != 1 {
				t.Errorf("want one line about the later term, and no error:\n%s", log)
			}
			v.check()
		})
	}
}
