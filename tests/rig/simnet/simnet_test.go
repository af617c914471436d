// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simnet_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/tests/rig/simnet"
)

var (
	one  = netip.MustParseAddrPort("10.0.0.1:1000")
	two  = netip.MustParseAddrPort("10.0.0.2:1000")
	slow = simnet.Link{Delay: time.Millisecond, Jitter: 20 * time.Millisecond, Loss: 30, Twice: 30}
)

// pair connects the hosts one and two.
func pair(t *testing.T, o simnet.Options) (n *simnet.Net, a, b *simnet.Host, ca, cb net.Conn) {
	t.Helper()
	n = simnet.New(o)
	a, b = n.Host(one.Addr()), n.Host(two.Addr())
	l, err := b.Listen(two)
	if err != nil {
		t.Fatal(err)
	}
	for ca == nil { // dialling gives up when too much is lost
		if ca, err = a.Dial(context.Background(), two); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal(err)
		}
	}
	if cb, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return n, a, b, ca, cb
}

func cutBoth(n *simnet.Net, cut bool) {
	n.SetLink(one.Addr(), two.Addr(), simnet.Link{Cut: cut})
	n.SetLink(two.Addr(), one.Addr(), simnet.Link{Cut: cut})
}

// TestConnOrder writes over a bad link: everything arrives, once and in order.
func TestConnOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, _, a, b := pair(t, simnet.Options{Seed: 1, Link: slow})
		for i := range 200 {
			if _, err := a.Write([]byte{byte(i)}); err != nil {
				t.Fatal(err)
			}
		}
		if err := a.Close(); err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(b)
		if err != nil || len(got) != 200 {
			t.Fatalf("got %d bytes, %v", len(got), err)
		}
		for i, c := range got {
			if c != byte(i) {
				t.Fatalf("byte %d is %d", i, c)
			}
		}
	})
}

// TestConnCut cuts a connection off: it survives a short cut and ends with a long one.
func TestConnCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _, _, a, b := pair(t, simnet.Options{Timeout: 10 * time.Second})
		buf := make([]byte, 8)
		cutBoth(n, true)
		if _, err := a.Write([]byte("late")); err != nil {
			t.Fatal(err)
		}
		_ = b.SetReadDeadline(time.Now().Add(5 * time.Second))
		if _, err := b.Read(buf); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("read over a cut: %v", err)
		}
		_ = b.SetReadDeadline(time.Time{})
		cutBoth(n, false)
		if got, err := b.Read(buf); err != nil || string(buf[:got]) != "late" {
			t.Fatalf("after the cut: %q, %v", buf[:got], err)
		}
		n.SetLink(two.Addr(), one.Addr(), simnet.Link{Cut: true}) // one way is enough
		for _, c := range []net.Conn{a, b} {
			if _, err := c.Read(buf); !errors.Is(err, syscall.ETIMEDOUT) {
				t.Fatalf("read over a long cut: %v", err)
			}
		}
	})
}

// TestKill ends a host: its peer sees it, and no host can connect to it any more.
func TestKill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b, ca, cb := pair(t, simnet.Options{})
		b.Kill()
		if _, err := ca.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("read from a killed host: %v", err)
		}
		if _, err := cb.Write(make([]byte, 1)); err == nil {
			t.Error("a killed host writes")
		}
		if _, err := a.Dial(context.Background(), two); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("dial a killed host: %v", err)
		}
	})
}

// TestDatagrams sends over a bad link, which loses, duplicates and reorders datagrams.
func TestDatagrams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := simnet.New(simnet.Options{Seed: 1, Link: slow})
		a, err := n.Host(one.Addr()).ListenPacket(one)
		if err != nil {
			t.Fatal(err)
		}
		b, err := n.Host(two.Addr()).ListenPacket(two)
		if err != nil {
			t.Fatal(err)
		}
		for i := range 200 {
			if _, err := a.WriteTo([]byte{byte(i)}, b.LocalAddr()); err != nil {
				t.Fatal(err)
			}
		}
		_ = b.SetReadDeadline(time.Now().Add(time.Second))
		var seen [200]int
		late, last, buf := 0, 0, make([]byte, 8)
		for {
			_, from, err := b.ReadFrom(buf)
			if errors.Is(err, os.ErrDeadlineExceeded) {
				break
			}
			if err != nil || from.String() != one.String() {
				t.Fatalf("datagram from %v, %v", from, err)
			}
			seen[buf[0]]++
			if int(buf[0]) < last {
				late++
			}
			last = int(buf[0])
		}
		var lost, twice int
		for _, k := range seen {
			if k == 0 {
				lost++
			} else if k == 2 {
				twice++
			}
		}
		if c := n.Counters(); lost == 0 || twice == 0 || late == 0 || int64(lost) != c.Lost || int64(twice) != c.Twice {
			t.Errorf("%d lost, %d twice, %d late, counted %+v", lost, twice, late, c)
		}
	})
}
