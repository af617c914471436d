// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package cluster

import (
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"scoutfs/format"
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// stranger connects to the ports of a mounted node.
type stranger struct {
	t    *testing.T
	addr string // of TCP and UDP
	slot int    // a slot that the node does not have
	fsid uint64
	rid  format.Rid // of the next valid greeting
}

func (s *stranger) dial() net.Conn {
	s.t.Helper()
	c, err := net.DialTimeout("tcp", s.addr, 10*time.Second)
	if err != nil {
		s.t.Errorf("the server's port does not answer: %v", err)
		c, _ = net.Pipe()
	}
	_ = c.SetDeadline(time.Now().Add(30 * time.Second))
	return c
}

func message(h format.NetHeader, data []byte) []byte {
	if h.DataLen == 0 {
		h.DataLen = uint16(len(data))
	}
	return append(append([]byte(nil), format.Bytes(&h)...), data...)
}

func greeting(id uint64, g format.NetGreeting) []byte {
	return message(format.NetHeader{Seq: id, ID: id, Cmd: format.CmdGreeting}, format.Bytes(&g))
}

// refused sends something after which the server closes the connection at once.
func (s *stranger) refused(what string, b []byte) {
	s.t.Helper()
	c := s.dial()
	defer c.Close()
	_, _ = c.Write(b)
	if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
		s.t.Errorf("%s: the connection stays", what)
	}
}

// greet becomes a client of the server, and returns the connection and its term.
func (s *stranger) greet(id uint64, g format.NetGreeting) (net.Conn, uint64) {
	s.t.Helper()
	c := s.dial()
	_, _ = c.Write(greeting(id, g))
	b := make([]byte, 32+40)
	if _, err := io.ReadFull(c, b); err != nil || b[28] != 0 {
		s.t.Errorf("greeting of %016x: %v, error %d", uint64(g.Rid), err, b[28])
	}
	answer, _ := format.Load[format.NetGreeting](b[32:])
	return c, answer.ServerTerm
}

// misbehaves sends a valid greeting and then an invalid request; it then connects again and
// leaves as mounts do.
func (s *stranger) misbehaves(what string, b []byte) {
	s.t.Helper()
	s.rid++
	g := format.NetGreeting{Fsid: s.fsid, FmtVers: format.MaxVersion, Rid: s.rid}
	c, term := s.greet(1, g)
	_, _ = c.Write(b)
	if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
		s.t.Errorf("%s: the connection stays", what)
	}
	_ = c.Close()
	g.ServerTerm, g.Flags = term, format.NetGreetingFarewell
	c, _ = s.greet(100, g)
	defer c.Close()
	_, _ = c.Write(message(format.NetHeader{Seq: 101, ID: 101, Cmd: format.CmdFarewell}, nil))
	if _, err := io.ReadFull(c, make([]byte, 32)); err != nil {
		s.t.Errorf("%s: farewell: %v", what, err)
	}
}

// floods sends a valid greeting, and then requests without end, without reading the answers.
func (s *stranger) floods() {
	s.t.Helper()
	s.rid++
	c, _ := s.greet(1, format.NetGreeting{Fsid: s.fsid, FmtVers: format.MaxVersion, Rid: s.rid})
	defer c.Close()
	for id := uint64(2); ; id++ {
		if _, err := c.Write(message(format.NetHeader{Seq: id, ID: id, Cmd: format.CmdGetVolopt}, nil)); err != nil {
			if errors.Is(err, os.ErrDeadlineExceeded) {
				s.t.Error("a flood is never cut off")
			}
			return
		}
	}
}

// connections sends every kind of invalid data over TCP once.
func (s *stranger) connections() {
	s.t.Helper()
	noise := make([]byte, 3000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	_ = s.dial().Close() // a port scan
	s.refused("noise", append(make([]byte, 32), noise...))
	s.refused("HTTP", []byte("GET / HTTP/1.1\r\nHost: example.org\r\nAccept: */*\r\n\r\n"))
	s.refused("another volume", greeting(1, format.NetGreeting{Fsid: s.fsid + 1, FmtVers: format.MaxVersion, Rid: 5}))
	s.refused("another version", greeting(1, format.NetGreeting{Fsid: s.fsid, FmtVers: 99, Rid: 5}))
	s.refused("rid 0", greeting(1, format.NetGreeting{Fsid: s.fsid, FmtVers: format.MaxVersion}))
	next := format.NetHeader{Seq: 2, ID: 2, Cmd: format.CmdGetVolopt}
	s.misbehaves("noise after the greeting", noise)
	s.misbehaves("unknown command", message(format.NetHeader{Seq: 2, ID: 2, Cmd: format.CmdNr}, nil))
	s.misbehaves("request that only servers make",
		message(format.NetHeader{Seq: 2, ID: 2, Cmd: format.CmdSyncLogTrees}, nil))
	s.misbehaves("too long",
		message(format.NetHeader{Seq: 2, ID: 2, Cmd: format.CmdGetVolopt, DataLen: 1101}, make([]byte, 1101)))
	s.misbehaves("second greeting",
		greeting(2, format.NetGreeting{Fsid: s.fsid, FmtVers: format.MaxVersion, Rid: s.rid + 1}))
	s.misbehaves("replayed, reordered, then wrong",
		append(append(append(message(format.NetHeader{Seq: 9, ID: 2, Cmd: format.CmdGetVolopt}, nil),
			message(next, nil)...), message(next, nil)...), make([]byte, 32)...))
}

// datagrams sends invalid datagrams until stop is closed.
func (s *stranger) datagrams(stop <-chan struct{}) {
	c, err := net.Dial("udp", s.addr)
	if err != nil {
		s.t.Error(err)
		return
	}
	defer c.Close()
	datagram := func(q format.QuorumMsg) []byte {
		q.CRC = format.CRC32C(format.Bytes(&q)[:28])
		return append([]byte(nil), format.Bytes(&q)...)
	}
	bad := [][]byte{nil, make([]byte, 32), make([]byte, 1400),
		datagram(format.QuorumMsg{Fsid: s.fsid + 1, Term: 1 << 20}),
		datagram(format.QuorumMsg{Fsid: s.fsid, From: 14, Term: 1 << 20}),
		datagram(format.QuorumMsg{Fsid: s.fsid, From: uint8(s.slot), Term: math.MaxUint64})}
	for {
		select {
		case <-stop:
			return
		default:
		}
		for _, b := range bad {
			_, _ = c.Write(b)
		}
	}
}

// work uses the volume through a mount until stop is closed, at least ten times.
func work(t *testing.T, v *Volume, stop <-chan struct{}) {
	for n := 0; ; n++ {
		select {
		case <-stop:
			if n >= 10 {
				t.Logf("%s: %d rounds of work", v.Mnt, n)
				return
			}
		default:
		}
		name := v.On(fmt.Sprintf("work%d.%d", v.Slot, n))
		if !NoError(t, "write", os.WriteFile(name, []byte(name), 0o644)) {
			return
		}
		if b, err := os.ReadFile(name); !NoError(t, "read", err) || string(b) != name {
			t.Errorf("%s reads %q", name, b)
			return
		}
		if n%3 != 0 && !NoError(t, "remove", os.Remove(name)) {
			return
		}
	}
}

// descriptors is how many files and sockets the daemon has open.
func descriptors(v *Volume) int {
	fds, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", v.PID()))
	if err != nil {
		v.T.Error(err)
	}
	return len(fds)
}

// TestHostilePeers: strangers send every kind of invalid data to the ports of the leader, over
// many connections at once, while the mounts work. No operation fails, there is no election and
// no call of a fence agent, and the log has a line for each kind.
func TestHostilePeers(t *testing.T) {
	nodes := NewCluster(t, 3)
	nodes[0].KeyIs("off", "off") // with the key, these peers would not get as far as a greeting
	l := Leader(t, nodes)
	fsid, err := strconv.ParseUint(Field(t, l.Must("statfs", "-s", "fsid", "-p", l.Mnt)), 16, 64)
	if err != nil {
		t.Fatal(err)
	}
	s := &stranger{
		t: t, addr: fmt.Sprintf("127.0.0.%d:%d", l.Slot+1, l.Port), slot: (l.Slot + 1) % 3, fsid: fsid, rid: 1000,
	}
	before := l.Get("quorum/status")
	idle := descriptors(l)
	Within(t, nodes, 2*time.Minute, func() {
		stop := make(chan struct{})
		var wg sync.WaitGroup
		for _, v := range nodes {
			wg.Go(func() { work(t, v, stop) })
		}
		wg.Go(func() { s.datagrams(stop) })
		for range 600 {
			defer s.dial().Close() // sends nothing
		}
		if n := descriptors(l) - idle; n > 300 {
			t.Errorf("600 silent connections take %d descriptors", n)
		}
		for range 5 {
			s.connections()
		}
		s.floods()
		close(stop)
		wg.Wait()
	})
	if now := Leader(t, nodes); now != l || termOf(l.Get("quorum/status")) != termOf(before) {
		t.Errorf("there was an election:\n%s\nthen\n%s", before, l.Get("quorum/status"))
	}
	// The flood ends without a farewell. Its request needs no agent, and goes with its reclaim.
	AwaitText(t, l.Log, fmt.Sprintf("mount is reclaimed.*rid=%016x", uint64(s.rid)))
	testenv.Await(t, "no request to fence is left", func() bool {
		fences, err := os.ReadDir(l.Status("fence"))
		return len(fences) == 0 && err == nil
	})
	if out := l.Debug("connections"); strings.Contains(out, "rid 0000000000000000") {
		t.Errorf("a connection without a mount is kept:\n%s", out)
	}
	log := l.Log()
	for _, line := range []string{
		"refused a connection: it does not speak our protocol", "refused a connection: it is a mount of another volume",
		"refused a connection: it has another format version", "refused a connection: no mount has its rid",
		"too many connections without a greeting", "ignored a datagram: it is no election message",
		"ignored a datagram: it is of another volume", "ignored a datagram: its slot is not configured",
		"ignored a datagram: its term is beyond belief",
	} {
		if n := strings.Count(log, line); n != 1 {
			t.Errorf("%d lines say %q", n, line)
		}
	}
	if !strings.Contains(log, "rpc: peer neither answers nor acknowledges") {
		t.Error("the log does not say why the flood was cut off")
	}
	if strings.Contains(log, "is to be fenced") {
		t.Error("the log speaks of fencing")
	}
}

func termOf(status string) string {
	_, rest, _ := strings.Cut(status, "\nterm ")
	term, _, _ := strings.Cut(rest, "\n")
	return term
}
