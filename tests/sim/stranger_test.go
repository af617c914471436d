// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// A new leader holds a mutex while it waits for time to pass, so these tests need the mutexes of
// package syncs.

//go:build race || invariants || sim

package sim_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/cluster/rpc"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/quorum"
	"scoutfs/quorum/clusterkey"
	"scoutfs/tests/rig/simnet"
)

var strangerAddr = netip.MustParseAddr("10.0.0.99")

func (h *host) slotAddr() netip.AddrPort { return netip.AddrPortFrom(h.addr, 4000) }

// keylessClient is a mount of a program without key support, as far as the server can tell.
func (c *cluster) keylessClient(h *simnet.Host) *rpc.Client {
	_, super := c.keyBlocks()
	addr := c.leader().h.slotAddr()
	return rpc.NewClient(rpc.ClientOptions{
		Fsid: super.Hdr.Fsid, FmtVers: uint64(super.FmtVers), Rid: 0x77,
		Dial: func(ctx context.Context) (net.Conn, error) { return h.Dial(ctx, addr) },
		Handle: rpc.Handlers(rpc.MountOpenInoMap.Serve(
			func(_ uint64, a format.NetOpenInoMapArgs, reply func(format.NetOpenInoMap, error)) {
				reply(format.NetOpenInoMap{Args: a}, nil)
			})),
	})
}

func plainDatagram(q format.QuorumMsg) []byte {
	q.CRC = format.CRC32C(format.Bytes(&q)[:28])
	return format.Bytes(&q)
}

// TestStrangerChangesNothing lets a process that knows the volume's id act as a client and as a
// voter, hold connections, and ask for the port of a member.
func TestStrangerChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := keyCluster(t, 1, 3, 1, true)
		late := c.hosts[3]
		c.hosts = c.hosts[:3]
		all := c.mountAll()
		time.Sleep(2 * time.Second)
		leader, stranger := c.leader(), c.net.Host(strangerAddr)
		defer stranger.Kill()
		_, super := c.keyBlocks()
		before, term := leader.m.Load().Counters(), leader.m.Load().Vitals().Cluster.Term
		if n := before["cluster_key_refusals"]; n != 0 {
			t.Errorf("%d refusals without a stranger", n)
		}

		socket, err := stranger.ListenPacket(netip.AddrPortFrom(strangerAddr, 4000))
		if err != nil {
			t.Fatal(err)
		}
		for kind := range uint8(7) {
			q := format.QuorumMsg{Fsid: super.Hdr.Fsid, Term: term + 5, Type: kind, From: uint8(leader.h.slot+1) % 3}
			for _, b := range [][]byte{plainDatagram(q), append(plainDatagram(q), make([]byte, 48)...)} {
				_, _ = socket.WriteTo(b, net.UDPAddrFromAddrPort(leader.h.slotAddr()))
			}
		}
		time.Sleep(10 * time.Millisecond)
		if n := leader.m.Load().Counters()["cluster_key_refusals"]; n != 14 {
			t.Errorf("%d refusals of 14 datagrams", n)
		}

		client := c.keylessClient(stranger)
		defer client.Close()
		for range 300 {
			if _, err := stranger.Dial(t.Context(), leader.h.slotAddr()); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := late.boot().mount(); err != nil {
			t.Fatal(err)
		}
		c.hosts = append(c.hosts, late)
		for _, h := range c.hosts[:3] {
			if _, err := h.run.Load().net.Listen(h.slotAddr()); !errors.Is(err, syscall.EADDRINUSE) {
				t.Errorf("the port of slot %d: %v", h.slot, err)
			}
		}
		time.Sleep(3 * time.Second)
		v := late.run.Load().m.Load().Vitals()
		if client.Term() != 0 || v.Cluster.Term != term || len(v.Mounts) != len(all)+1 {
			t.Errorf("the stranger got term %d; the cluster has term %d and mounts %v", client.Term(),
				v.Cluster.Term, v.Mounts)
		}
		if v.ClusterKey.Refused != strangerAddr.String() {
			t.Errorf("the status of another mount does not name the stranger: %+v", v.ClusterKey)
		}
		c.finishKeyTest(clusterkey.On, nil)
	})
}

// TestStrangerAsServer takes the port of a leader that has died, and answers each connection as a
// server without a key would.
func TestStrangerAsServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := keyCluster(t, 1, 3, 1, true)
		stop, leader := c.keyLoad(c.mountAll()), c.leader()
		_, super := c.keyBlocks()
		leader.kill()
		stranger := c.net.Host(leader.h.addr)
		defer stranger.Kill()
		l, err := stranger.Listen(leader.h.slotAddr())
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				h := format.NetHeader{Seq: 1, ID: 1, DataLen: 40, Flags: format.NetFlagResponse}
				g := format.NetGreeting{Fsid: super.Hdr.Fsid, FmtVers: uint64(super.FmtVers), ServerTerm: 1000}
				_, _ = conn.Write(append(format.Bytes(&h), format.Bytes(&g)...))
				_, _ = io.Copy(io.Discard, conn)
				_ = conn.Close()
			}
		}()
		leader.m.Load().Abort()
		time.Sleep(2 * heartbeat)
		if c.hosts[3].run.Load().m.Load().Counters()["cluster_key_refusals"] == 0 {
			t.Error("the client has refused no server")
		}
		c.finishKeyTest(clusterkey.On, stop())
	})
}

// TestKeyStaysOffBesideOldMount: a mount without key support is there before the change, or joins
// while its first step is written.
func TestKeyStaysOffBesideOldMount(t *testing.T) {
	for _, isLate := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := keyCluster(t, 1, 1, 0, false)
			m := c.mountAll()[0]
			var old *rpc.Client
			join := func() {
				old = c.keylessClient(c.net.Host(strangerAddr))
				if _, err := old.GetRoots(t.Context()); err != nil {
					t.Error(err)
				}
			}
			if isLate {
				atKeyStep(c.leader(), 0, join)
			} else {
				join()
			}
			_, err := changeKey(t.Context(), m, clusterkey.OpOn)
			if !errors.Is(err, syscall.EOPNOTSUPP) || !strings.Contains(err.Error(), "0000000000000077") {
				t.Errorf("late %t: %v", isLate, err)
			}
			time.Sleep(time.Second)
			if s, _ := keyOf(m).Status(); s.Mode != clusterkey.Off || !old.Connected() {
				t.Errorf("late %t: %+v, connected %t", isLate, s, old.Connected())
			}
			if err := old.Farewell(t.Context(), nil); err != nil {
				t.Error(err)
			}
			old.Close()
			if _, err := changeKey(t.Context(), m, clusterkey.OpOn); err != nil {
				t.Error(err)
			}
			c.finishKeyTest(clusterkey.On, nil)
		})
	}
}

// TestReplayedDatagrams records what a leader sends to a slot, and sends it again.
func TestReplayedDatagrams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := keyCluster(t, 1, 3, 0, true)
		empty := c.hosts[2]
		c.hosts = c.hosts[:2]
		listener := c.net.Host(empty.addr)
		socket, err := listener.ListenPacket(empty.slotAddr())
		if err != nil {
			t.Fatal(err)
		}
		c.mountAll()
		leader := c.leader()
		follower := c.hosts[1-leader.h.slot]
		var beat []byte
		types := make(map[uint8]bool)
		for plain := false; beat == nil || !plain; {
			b := make([]byte, 100)
			n, _, err := socket.ReadFrom(b)
			if err != nil {
				t.Fatal(err)
			}
			q, _ := format.Load[format.QuorumMsg](b)
			isBeat := q.Type == format.QuorumMsgHeartbeat
			if n != clusterkey.DatagramSize {
				plain = true
				if !isBeat {
					t.Errorf("a plain datagram of type %d", q.Type)
				}
				continue
			}
			types[q.Type] = true
			if isBeat && int(q.From) == leader.h.slot { // the other member may have led for a moment
				beat = b[:n]
			}
		}
		if !types[133] || types[5] {
			t.Errorf("types of keyed datagrams: %v", types)
		}
		listener.Kill()
		stranger := c.net.Host(strangerAddr)
		defer stranger.Kill()
		if socket, err = stranger.ListenPacket(netip.AddrPortFrom(strangerAddr, 1)); err != nil {
			t.Fatal(err)
		}
		refuses := func(what string, h *host, m *mount.Mount) {
			before := m.Counters()["cluster_key_refusals"]
			_, _ = socket.WriteTo(beat, net.UDPAddrFromAddrPort(h.slotAddr()))
			time.Sleep(quorum.HeartbeatInterval)
			if got := m.Counters()["cluster_key_refusals"] - before; got != 1 {
				t.Errorf("%s: %d refusals", what, got)
			}
		}
		refuses("another receiver", follower, follower.run.Load().m.Load())
		m, err := empty.boot().mount()
		if err != nil {
			t.Fatal(err)
		}
		c.hosts = append(c.hosts, empty)
		time.Sleep(2 * time.Second)
		refuses("an old stamp", empty, m)
		if err := leader.m.Load().Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := leader.h.boot().mount(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		refuses("an earlier mount of the slot", empty, m)
		c.finishKeyTest(clusterkey.On, nil)
	})
}
