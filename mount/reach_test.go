// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"context"
	"encoding/json"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"scoutfs/mount/mountstate"

	"scoutfs/cluster/rpc"
	"scoutfs/fence/proof"
	"scoutfs/mount"
	"scoutfs/tests/rig/testenv"
)

// deafConn drops all datagrams that arrive while deaf is set.
type deafConn struct {
	net.PacketConn
	deaf *atomic.Bool
}

func (c deafConn) ReadFrom(b []byte) (n int, from net.Addr, err error) {
	for {
		if n, from, err = c.PacketConn.ReadFrom(b); err != nil || !c.deaf.Load() {
			return n, from, err
		}
	}
}

// TestUnheardSlots: the other mounts learn which slots a member does not hear, and that its fence
// agent can switch no host off.
func TestUnheardSlots(t *testing.T) {
	t.Parallel()
	v := newVol(t, 3)
	members := v.openMembers(2)
	var deaf atomic.Bool
	deaf.Store(true)
	o := v.options(2)
	o.RunDir = t.TempDir()
	o.Host.ListenPacket = func(addr netip.AddrPort) (net.PacketConn, error) {
		conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(addr))
		return deafConn{conn, &deaf}, err
	}
	limited, err := proof.AgentLimited.Set(o.RunDir)
	must(t, err)
	defer limited.Close()
	must(t, new(proof.Reach).Publish(o.RunDir))
	members = append(members, v.open(o))
	await := func(want uint16) {
		awaitVitals(t, members[0], "reported", func(v *mount.Vitals) bool {
			return slices.ContainsFunc(v.Mounts, func(p mount.Peer) bool {
				return p.Slot != nil && *p.Slot == 2 && p.AgentReach.IsEmpty() && p.Unheard == want
			})
		})
	}
	await(1<<0 | 1<<1)
	deaf.Store(false)
	await(0)
	var wg sync.WaitGroup
	for _, m := range members {
		wg.Go(func() { v.close(m) })
	}
	wg.Wait()
	v.check()
}

// TestUnreachableServer: a mount that still waits names the server to which it cannot connect.
func TestUnreachableServer(t *testing.T) {
	t.Parallel()
	v := newVol(t, 1)
	leader := v.open(v.options(0))
	var failure atomic.Pointer[error]
	failure.Store(new(error(os.ErrDeadlineExceeded)))
	o, waiting := v.options(mountstate.NoSlot), make(chan *mount.Node, 1)
	o.OnStatus = func(_ string, root *mount.Node) { waiting <- root }
	o.Host.Dial = func(ctx context.Context, addr netip.AddrPort) (net.Conn, error) {
		if err := failure.Load(); err != nil {
			return nil, &net.OpError{Op: "dial", Err: *err}
		}
		return rpc.DialTCP(ctx, addr)
	}
	var m *mount.Mount
	opened := make(chan error, 1)
	go func() {
		var err error
		m, err = mount.Open(t.Context(), o)
		opened <- err
	}()
	status := (<-waiting).Find("sysfs/quorum_status.json")
	await := func(why string) {
		var s mountstate.Cluster
		if !testenv.Until(waitAll, func() bool {
			text, err := status.Read()
			must(t, err)
			must(t, json.Unmarshal(text, &s))
			return s.Unreachable != nil && s.Unreachable.Error == why && s.Unreachable.Address == s.Slots[0].Address
		}) {
			t.Fatalf("not %q: %+v", why, s)
		}
	}
	await("no answer")
	failure.Store(new(error(syscall.ECONNREFUSED)))
	await("connection refused")
	failure.Store(nil)
	must(t, <-opened)
	if u := m.Vitals().Cluster.Unreachable; u != nil {
		t.Errorf("after the connection: %+v", u)
	}
	v.close(m)
	v.close(leader)
	v.check()
}
