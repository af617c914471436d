// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc_test

import (
	"bytes"
	"context"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/cluster/rpc"
	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

// safeLog can be written by a server while a test reads it.
type safeLog struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *safeLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *safeLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// TestStrangersAreNamed: each kind of bad peer is one line in the server's log,
// however often it comes, and a port scan is none.
func TestStrangersAreNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ev events
		var log safeLog
		n := &network{}
		o := ev.options(n.listen(), 7)
		o.MaxUngreeted = 30
		o.Log = slog.New(slog.NewTextHandler(&log, nil))
		o.Handle[format.CmdGetVolopt] = echo
		s := rpc.NewServer(o)
		dial := func() *raw {
			c, err := n.dial(context.Background())
			if err != nil {
				t.Fatal(err)
			}
			return &raw{t: t, Conn: c}
		}
		say := func(b []byte) { // a pipe has no buffer, and the server may hang up at any byte
			r := dial()
			go func() { _, _ = r.Write(b); _ = r.Close() }()
			synctest.Wait()
		}
		greeting := func(g format.NetGreeting) []byte {
			return frame(format.NetHeader{Seq: 1, ID: 1, Cmd: format.CmdGreeting, DataLen: 40}, format.Bytes(&g))
		}
		for range 50 {
			say(nil) // a port scan
		}
		want(t, "log of a port scan", log.String(), "")
		for range 20 {
			say([]byte("GET / HTTP/1.1\r\nHost: example.org\r\n\r\n"))
			say(greeting(format.NetGreeting{Fsid: fsid + 1, FmtVers: vers, Rid: 5}))
			say(greeting(format.NetGreeting{Fsid: fsid, FmtVers: vers + 1, Rid: 5}))
			say(greeting(format.NetGreeting{Fsid: fsid, FmtVers: vers}))
			say(greeting(format.NetGreeting{Fsid: fsid, FmtVers: vers, Rid: 5, ServerTerm: 7}))
			dial() // says nothing
		}
		time.Sleep(time.Minute)
		for range 40 {
			dial()
		}
		synctest.Wait()
		for _, want := range []string{"it does not speak our protocol", "it is a mount of another volume",
			"it has another format version",
			"no mount has its rid", "client refused", "it sent no greeting in time",
			"too many connections without a greeting"} {
			if strings.Count(log.String(), want) != 1 {
				t.Errorf("not one line that says %q:\n%s", want, log.String())
			}
		}
		if n := strings.Count(log.String(), "\n"); n != 7 {
			t.Errorf("%d lines:\n%s", n, log.String())
		}
		want(t, "events", ev.take(), "")
		s.Close()
	})
}

// TestStalledPeers: peers that stop at any point, or read no responses, do not affect other
// clients. The server decides nothing about them before their socket fails.
func TestStalledPeers(t *testing.T) {
	var ev events
	l := listenTCP(t)
	o := ev.options(l, 7)
	o.Handle[format.CmdGetVolopt] = echo
	o.Handle[format.CmdLock] = echo
	s := rpc.NewServer(o)
	defer s.Close()
	g := hello(9, 0)
	half := frame(format.NetHeader{Seq: 1, ID: 1, Cmd: format.CmdGreeting, DataLen: 40}, format.Bytes(&g))[:50]
	_, _ = dialRaw(t, l.Addr()).Write(half)
	for rid, cmd := range map[format.Rid]format.NetCmd{20: format.CmdGetVolopt, 21: format.CmdLock} {
		r := dialRaw(t, l.Addr())
		r.greet(hello(rid, 0), 1)
		for id := uint64(2); id < 20000; id++ { // more answers than sockets hold
			r.send(format.NetHeader{ID: id, Cmd: cmd}, make([]byte, 800))
		}
		_, _ = r.Write(half[:40])
	}
	c := rpc.NewClient(rpc.ClientOptions{Fsid: fsid, FmtVers: vers, Rid: 1, Dial: tcpDial(l.Addr())})
	defer c.Close()
	for range 100 {
		want(t, "call", call(t, c, format.CmdGetVolopt, "a"), "re:a")
		want(t, "lock", call(t, c, format.CmdLock, "k"), "re:k")
	}
	for _, info := range s.Clients() {
		if !info.Connected {
			t.Errorf("%d was cut off", info.Rid)
		}
	}
	if e := ev.take(); strings.Contains(e, "lost") || strings.Contains(e, " 9 ") {
		t.Error(e)
	}
}

// TestHeldBytes: what a server keeps for a peer that asks without end is bounded in
// bytes too, whether the requests are answered or not.
func TestHeldBytes(t *testing.T) {
	testenv.Slow(t)
	const most = 96 << 20 // what is kept, and what sockets hold
	var ev events
	l := listenTCP(t)
	o := ev.options(l, 1)
	lost := make(chan format.Rid, 2)
	o.OnLost = func(rid format.Rid, _ netip.AddrPort) { lost <- rid }
	o.Handle[format.CmdGetVolopt] = echo
	o.Handle[format.CmdLock] = func(context.Context, format.Rid, uint64, []byte, func([]byte, error)) {}
	s := rpc.NewServer(o)
	defer s.Close()
	for rid, cmd := range map[format.Rid]format.NetCmd{5: format.CmdGetVolopt, 6: format.CmdLock} {
		r := dialRaw(t, l.Addr())
		r.greet(hello(rid, 0), 1)
		_ = r.SetWriteDeadline(time.Now().Add(30 * time.Second))
		sent := 0
		for id := uint64(2); ; id++ {
			r.seq++
			n, err := r.Write(frame(format.NetHeader{Seq: r.seq, ID: id, Cmd: cmd, DataLen: 1050}, make([]byte, 1050)))
			if sent += n; err != nil {
				break
			}
			if sent > most {
				t.Fatalf("%s: %d bytes were taken", cmd, sent)
			}
		}
		if got := <-lost; got != rid {
			t.Errorf("lost %d", got)
		}
	}
}
