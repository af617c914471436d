// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"syscall"
	"time"

	"scoutfs/mount/mountstate"

	"golang.org/x/sys/unix"

	"scoutfs/block"
	"scoutfs/cluster/rpc"
	"scoutfs/format"
	"scoutfs/quorum"
	"scoutfs/quorum/clusterkey"
)

// doubtPause limits how often refused messages make a mount read the key blocks.
const doubtPause = time.Second

// HasClusterKey reports whether a program needs key support to continue this mount.
func (m *Mount) HasClusterKey() bool { return m.keys.State().Mode() != clusterkey.Off }

// openKeys reads the key blocks. It refuses to use a key beside mounts that run without it:
// whichever side led, it would have the other side fenced.
func (m *Mount) openKeys() error {
	blocks, name := clusterkey.BlocksOf(m.dev.meta, &m.super), m.dev.metaFile.Name()
	state, err := blocks.Load(&m.super.Quorum)
	if errors.Is(err, clusterkey.ErrDamaged) {
		return block.Refuse(err, "both blocks of the cluster key of %[1]s are damaged: run scoutfs cluster-key rotate "+
			"on a mount of the volume, or scoutfs cluster-key rotate --offline %[1]s if there is none", name)
	}
	if err != nil {
		return block.Refuse(err, "the cluster key of %s cannot be read: %v", name, err)
	}
	m.keys = clusterkey.NewRing(blocks, state, m.log)
	m.port.listen = m.listen
	m.port.wanted = func() bool { return m.HasClusterKey() && m.Slot() != mountstate.NoSlot }
	if state.Number() == 0 {
		m.log.Info("the volume has no cluster key, so any process that reaches its port can join: " +
			"see scoutfs cluster-key")
		return nil
	}
	if m.o.Inherit == nil {
		return m.checkKeySupport(func(slot int) bool { return slot != m.Slot() })
	}
	if !m.o.Inherit.Key.Supported && len(m.status.listMounts()) != 1 {
		return clusterkey.IgnoredError(name, "another mount")
	}
	return nil
}

// checkKeySupport fails if programs without key support run the volume, and one of them may live in
// one of the slots.
func (m *Mount) checkKeySupport(slots func(int) bool) error {
	others := clusterkey.IgnoringKey(m.keys.Blocks().Members(&m.current().Quorum))
	i := slices.IndexFunc(others, func(o clusterkey.Member) bool { return slots(o.Slot) && !m.provenDead(o.Rid) })
	if i < 0 {
		return nil
	}
	return clusterkey.IgnoredError(m.dev.metaFile.Name(), others[i].String())
}

// checkLeader reads the key before a connect. A leader without key support gets no handshake, which
// the original would take for a mount that it has lost.
func (m *Mount) checkLeader(leader quorum.Leader) error {
	if err := m.keys.Reload(); err != nil {
		m.log.Debug("connecting with the last known cluster key", "err", err)
	}
	if m.keys.State().Number() == 0 || leader.Rid == m.rid {
		return nil
	}
	err := m.checkKeySupport(func(slot int) bool { return slot == leader.Slot })
	if err == nil {
		return nil
	}
	m.runner.rare.Error("no key support", "the leader has no key support, so this mount cannot connect: "+
		"unmount that leader at once", "err", err)
	if m.o.Inherit == nil {
		m.runner.failOpen(err)
	}
	return err
}

// keyLoop reads the key blocks when a peer seems to have another key, and holds the slot's port
// while there is a key.
func (m *Mount) keyLoop(ctx context.Context) {
	for {
		_, changed := m.keys.Watch()
		var again <-chan time.Time
		if !m.holdPort() {
			again = time.After(doubtPause)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-again:
		case <-m.keys.Doubts():
			_ = m.keys.Reload() // the next refusal repeats it
			select {
			case <-ctx.Done():
			case <-time.After(doubtPause):
			}
		}
	}
}

// holdPort reports whether the port is in the state that the key asks for.
func (m *Mount) holdPort() bool {
	if m.Slot() == mountstate.NoSlot {
		return true
	}
	err := m.port.adjust()
	if err != nil {
		m.runner.rare.Warn("port", "this member cannot lead without its TCP port: stop the process that has it, "+
			"or give the slot a port below 1024", "err", err)
	}
	return err == nil
}

// reloadKeys answers the server's request to read the key blocks. A connection with an outdated key
// is closed by then, so the answer travels on a new one.
func (m *Mount) reloadKeys() [16]uint64 {
	if err := m.keys.Reload(); err != nil && !errors.Is(err, clusterkey.ErrDamaged) {
		m.runner.rare.Warn("key", "cannot read the cluster key: check the devices (dmesg, multipath -ll)", "err", err)
	}
	return clusterkey.Reloaded(m.keys.State().Generation())
}

// listen binds the TCP address of the slot.
func (m *Mount) listen() (net.Listener, error) {
	if s := m.o.Inherit; s != nil && s.Key.TCP != 0 {
		return adoptSocket(&s.Key.TCP, net.FileListener)
	}
	addr := m.ownSlot().addr
	l, err := m.o.Host.Listen(addr)
	if err != nil {
		return nil, fmt.Errorf("mount: listen on the address of slot %d: %w", m.Slot(), err)
	}
	return l, nil
}

// listenPacket returns the socket for elections, or nil if package quorum is to make it.
func (m *Mount) listenPacket() (net.PacketConn, error) {
	if s := m.o.Inherit; s != nil && s.Key.UDP != 0 {
		return adoptSocket(&s.Key.UDP, net.FilePacketConn)
	}
	if m.o.Host.ListenPacket == nil {
		return nil, nil
	}
	addr := m.ownSlot().addr
	return m.o.Host.ListenPacket(addr)
}

// adoptSocket takes a descriptor out of the state of the previous program.
func adoptSocket[T any](fd *int, open func(*os.File) (T, error)) (T, error) {
	f := os.NewFile(uintptr(*fd), "socket")
	defer f.Close()
	*fd = 0
	return open(f)
}

// keepPorts passes the sockets of a member to the next program, so that no user can take their
// ports in between.
func (m *Mount) keepPorts(k *clusterkey.Handover) {
	if a := m.lastAgent(); a != nil && k.InUse {
		k.UDP, k.TCP = duplicate(a.Socket()), duplicate(m.port.held())
	}
}

// duplicate returns a second descriptor of a socket. After an error it returns 0, and the next
// program binds the address again.
func duplicate(socket any) (fd int) {
	if c, ok := socket.(syscall.Conn); ok {
		if raw, err := c.SyscallConn(); err == nil {
			_ = raw.Control(func(old uintptr) { fd, _ = unix.FcntlInt(old, unix.F_DUPFD_CLOEXEC, 3) })
		}
	}
	return max(fd, 0)
}

// keyAge is how long an answer of the leader serves all readers of the status.
const keyAge = 40 * time.Millisecond

// keyAnswer is the leader's response to a request about the key.
type keyAnswer struct {
	clusterkey.Report
	err error
}

func (t *statusTree) askAboutKey(ctx context.Context, r clusterkey.Request) (a keyAnswer) {
	c := t.m.client.Load()
	if c == nil {
		return keyAnswer{err: syscall.ENOTCONN}
	}
	var resp format.NetOpenInoMap
	if resp, a.err = rpc.CmdOpenInoMap.Call(ctx, c, r.Args()); a.err == nil {
		a.Report, a.err = clusterkey.ParseAnswer(resp.Bits)
	}
	return a
}

// keyStatus returns the state of the key. It waits for the leader up to sampleWait if it is to ask.
func (t *statusTree) keyStatus(ask bool) *clusterkey.Status {
	keys := t.m.keys
	s := &clusterkey.Status{Report: keys.State().Report(), Source: clusterkey.FromDevice}
	if ask && !t.m.IsSnapshot() {
		a, fresh := t.key.Get(keyAge, sampleWait, func() keyAnswer {
			return t.askAboutKey(t.m.ctx, clusterkey.Request{})
		})
		if fresh && a.err == nil {
			s.Report, s.Source = a.Report, clusterkey.FromLeader
		} else if fresh && errors.Is(a.err, clusterkey.ErrOldLeader) {
			s.Source = clusterkey.FromOldLeader
		}
	}
	s.Refusals, s.Damaged = keys.Refusals(), keys.IsDamaged()
	return s
}

// keyVitals also reads the key blocks, so that damage is reported before the next mount fails.
func (t *statusTree) keyVitals() *clusterkey.Status {
	hasKey := t.m.HasClusterKey()
	if hasKey {
		t.keyRead.Get(sampleAge, sampleAge, t.m.keys.Reload)
	}
	return t.keyStatus(hasKey)
}

// keyNode is the file through which the command cluster-key works. A write only passes the request
// on. The status shows whether the leader has begun the change.
func (t *statusTree) keyNode() *Node {
	return JSONNode(clusterkey.StatusFile, func() any { return t.keyStatus(true) }).writable(func(b []byte) error {
		if t.m.IsSnapshot() {
			return syscall.EROFS
		}
		r, err := clusterkey.ParseText(string(b))
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(t.m.ctx, sampleWait)
		defer cancel()
		if a := t.askAboutKey(ctx, r); r.Op == clusterkey.OpOn && len(a.Unsupported) > 0 {
			return syscall.EOPNOTSUPP
		}
		return nil
	})
}
