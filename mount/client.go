// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/block"
	"scoutfs/cluster/lock"
	"scoutfs/cluster/rpc"
	"scoutfs/format"
	"scoutfs/quorum"
	"scoutfs/txn"
	"scoutfs/volume"
)

// dial finds the server on the metadata device and connects to it. If that fails and the
// server's mount is known to be dead, the quorum member of this mount stands for election
// without waiting for the heartbeat timeout. See doc/reference/protocol.md#finding-the-server.
func (m *Mount) dial(ctx context.Context) (net.Conn, error) {
	leader, err := m.findServer()
	m.fencing.excuse(errors.Is(err, quorum.ErrNoServer))
	if err != nil {
		return nil, err
	}
	if err := m.fencing.checkNotAnnounced(); err != nil {
		return nil, err
	}
	if err := m.checkLeader(leader); err != nil {
		return nil, err
	}
	m.server.Store(uint64(leader.Term))
	m.found.Store(&leader)
	if leader.Rid != m.rid {
		m.former.Store(&leader)
	}
	m.shareNamesBeforeDial()
	conn, err := m.connect(ctx, leader.Addr)
	m.noteDial(leader, err)
	if err == nil {
		return conn, nil
	}
	if a := m.agent.Load(); a != nil && m.fencing.knownDead(leader.Rid) {
		a.Hurry()
	}
	return nil, fmt.Errorf("mount: connect to server of slot %d: %w", leader.Slot, err)
}

func (m *Mount) findServer() (quorum.Leader, error) {
	super, err := m.followSlots()
	if super == nil {
		return quorum.Leader{}, fmt.Errorf("mount: %w", err)
	}
	return quorum.FindServer(m.dev.meta, super)
}

// serverTimeout is how long a server may take to answer before the mount checks whether another
// server was elected.
const serverTimeout = time.Second

// leaderHeartbeat is called for each heartbeat of another member that leads. A mount without a
// connection looks for the server at once, not up to a second later. A mount connected to an
// older server checks whether that one still answers.
func (m *Mount) leaderHeartbeat(term format.Term) {
	c := m.client.Load()
	switch {
	case c == nil:
	case !c.Connected():
		c.Kick()
	case uint64(term) > m.server.Load():
		m.lease.requestRenewal()
	}
}

// errForgotten says that this mount is no longer in the volume's list of mounts.
var errForgotten = errors.New("mount: the volume's list of mounts lacks this mount: it was fenced")

// askServer runs call, a request to the server, and waits for it. Until the answer arrives it
// checks every serverTimeout whether a newer server was elected, and whether the volume has
// dropped this mount after a server accepted it; then it returns errForgotten.
func (m *Mount) askServer(ctx context.Context, call func(context.Context) error) error {
	answer := make(chan error, 1)
	go func() { answer <- call(ctx) }()
	for {
		select {
		case err := <-answer:
			return err
		case <-time.After(serverTimeout):
			m.leaveOldServer()
			if m.fencing.arbiter.WasAccepted() && m.fencing.wasFenced() {
				return errForgotten
			}
		}
	}
}

// leaveOldServer breaks the connection to a server if a newer one was elected. The process of the
// old server may be stopped: then its kernel keeps the connection open and nothing else ends it.
// The new server fences this mount unless it connects in time.
func (m *Mount) leaveOldServer() {
	leader, err := m.findServer()
	old, c := m.server.Load(), m.client.Load()
	if err == nil && c != nil && uint64(leader.Term) > old && c.HangUp() {
		m.log.Warn("left a server that was replaced: check the host of the former leader", "term", old,
			"next", leader.Term)
	}
}

// checkServer waits for a server and verifies that it uses the same devices. On a host with a
// snapshot or copy of the devices, the quorum blocks lead to the server of the original volume,
// which has the same id: blocks that exist on only one of the two would then damage both. The
// server commits an item for this mount before its first answer, so this mount must find that
// item on its own device.
func (m *Mount) checkServer(ctx context.Context) error {
	c := m.client.Load()
	err := m.askServer(ctx, func(ctx context.Context) error {
		_, err := c.GetRoots(ctx)
		return err
	})
	if err != nil {
		return fmt.Errorf("mount: wait for a server: %w", err)
	}
	in, err := m.listed(m.rid)
	for try := 0; err != nil && try < memberReads; try++ {
		in, err = m.listed(m.rid)
	}
	if in || err != nil {
		return err
	}
	_ = c.Farewell(ctx, nil) // else the server drops this mount only after a timeout
	return block.Refuse(syscall.EINVAL,
		"%s is a copy of a volume that is mounted elsewhere: the server that its quorum blocks name "+
			"has other devices (unmount the original first, or cut this host off from its server)",
		m.dev.metaFile.Name())
}

// memberReads limits how often the list of mounts is read again while the server commits.
const memberReads = 100

// startClient makes the connection and the lock client; it connects in the
// background.
func (m *Mount) startClient() {
	m.locks.Store(lock.NewClient(lock.ClientOptions{
		Send:    m.sendLock,
		Respond: m.respondLock,
		Revoker: &m.revoker, Yield: m.revoker.yield, IdleCount: m.live.idleLocks, Turn: m.live.lockTurn, Log: m.log,
	}))
	var session *rpc.Session
	if s := m.o.Inherit; s != nil {
		m.locks.Load().Restore(s.Locks)
		session = s.Session
		defer m.Reconnect()
	}
	m.client.Store(rpc.NewClient(m.forSnapshot(rpc.ClientOptions{
		Fsid: m.super.Hdr.Fsid, FmtVers: uint64(m.super.FmtVers), Rid: m.rid,
		Quorum: m.Slot() != mountstate.NoSlot, Reopen: true, Intents: true,
		Session: session, Dial: m.dial, KeepaliveTimeout: milliseconds(m.o.TCPKeepaliveMS), Log: m.log,
		OnFileLocks: m.onFileLocks(), OnPins: m.checks.Pins.Greeted, Keys: m.keys, Trim: true,
		Handle: rpc.Handlers(
			rpc.MountSyncLogTrees.Serve(m.handleSync),
			rpc.MountInvalidate.Serve(m.handleInvalidate),
			rpc.MountLockRecover.Serve(m.handleLockRecover),
			rpc.MountOpenInoMap.Serve(m.handleOpenMap),
		),
	})))
}

// sendLock sends a lock request to the server; the answer is the grant.
func (m *Mount) sendLock(l format.NetLock) {
	rpc.CmdLock.Send(m.client.Load(), l, func(grant format.NetLock, err error) {
		switch {
		case errors.Is(err, syscall.EMSGSIZE):
			m.log.Error("lock grant has a wrong length: report this as a bug", "err", err)
		case err != nil:
			m.log.Debug("lock request ended", "err", err) // the mount is ending
		default:
			m.locks.Load().HandleGrant(grant)
		}
	})
}

// respondLock answers an invalidation. The client exists by then, since handleInvalidate rejects
// earlier requests.
func (m *Mount) respondLock(id uint64, l format.NetLock) {
	if c := m.client.Load(); c != nil {
		rpc.MountInvalidate.Respond(c, id, l)
	}
}

// handleInvalidate passes a revocation to the lock client. A connection can deliver one before
// startClient has stored the rpc client; the server repeats it on the next connection.
func (m *Mount) handleInvalidate(id uint64, l format.NetLock, reply func(format.NetLock, error)) {
	locks := m.locks.Load()
	if locks == nil || m.client.Load() == nil {
		reply(format.NetLock{}, rpc.ErrClose)
		return
	}
	locks.HandleInvalidate(id, l)
}

// handleLockRecover tells a new server which locks this mount holds, starting at a key.
func (m *Mount) handleLockRecover(_ uint64, from format.Key, reply func([]format.NetLock, error)) {
	locks := m.locks.Load()
	if locks == nil {
		reply(nil, rpc.ErrClose)
		return
	}
	reply(locks.Recover(from), nil)
}

// handleSync starts a commit of the open transaction and does not wait for it: the server sees
// the result in the log trees, and the commit itself may wait for the server. Without an open
// transaction it does nothing.
func (m *Mount) handleSync(_ uint64, _ rpc.Empty, reply func(rpc.Empty, error)) {
	if e := m.engine.Load(); e != nil {
		e.SyncAsync()
	}
	reply(rpc.Empty{}, nil)
}

// announceSize is [volume.Options].AnnounceSize.
func (m *Mount) announceSize(ctx context.Context, ino format.Ino, size uint64, again bool) ([16]uint64, error) {
	news := format.SizeNews{Ino: ino, Size: size, Again: again}
	if srv := m.runner.running(); srv != nil && m.client.Load().Connected() {
		if bits, ok := srv.AnnounceSize(ctx, news); ok {
			return bits, nil
		}
	}
	resp, err := rpc.CmdOpenInoMap.Call(ctx, m.client.Load(), news.Args())
	return resp.Bits, err
}

// call sends a request on behalf of the status tree. It fails when the mount ends.
func call[Req, Resp any](m *Mount, cmd rpc.Command[Req, Resp], req Req) (resp Resp, err error) {
	c := m.client.Load()
	if c == nil {
		return resp, syscall.ENOTCONN
	}
	return cmd.Call(m.ctx, c, req)
}

// service implements the server requests that the volume makes.
type service struct {
	*rpc.Client
	m *Mount
}

var (
	_ txn.Service        = service{}
	_ txn.JointCommitter = service{}
	_ volume.Service     = service{}
)

// CommitJointly implements [txn.JointCommitter] while this mount leads.
func (s service) CommitJointly(lt format.LogTrees, w *block.Writer, ready func() bool) bool {
	srv := s.m.runner.running()
	return srv != nil && srv.CommitJointly(lt, w, ready)
}

// GetLogTrees opens a transaction. It sends no message if the server of this mount has one ready.
func (s service) GetLogTrees(ctx context.Context) (format.LogTrees, error) {
	if srv := s.m.runner.running(); srv != nil {
		if lt, ok := srv.TakeReopened(s.m.rid); ok {
			return lt, nil
		}
	}
	return s.Client.GetLogTrees(ctx)
}

// Statfs asks for the space of the volume.
func (s service) Statfs(ctx context.Context) (format.NetStatfs, error) {
	if s.m.status.triggers.statfsLockPurge.fire() {
		s.m.locks.Load().PurgeIdle()
	}
	return retryServer(ctx, s.m, s.Client.Statfs)
}

// revoker passes revocations to the volume once it is open. Before that only the transaction
// engine can have anything under a lock.
type revoker struct {
	engine *atomic.Pointer[txn.Engine]
	vol    *atomic.Pointer[volume.Volume]
	await  func() bool // see [Mount.awaitContinued]
}

// Revoke implements lock.Revoker.
func (r *revoker) Revoke(lk *lock.Lock, old, new format.LockMode, lastDirty uint64) error {
	// After an upgrade, revocations wait until the new program continues the mount.
	if !r.await() {
		return syscall.ENOLINK
	}
	if v := r.vol.Load(); v != nil {
		return v.Revoke(lk, old, new, lastDirty)
	}
	if e := r.engine.Load(); e != nil {
		return e.Revoke(lk, old, new, lastDirty)
	}
	return nil
}

// yield is [lock.ClientOptions.Yield].
func (r *revoker) yield(lk *lock.Lock, over <-chan struct{}) (wait func()) {
	if v := r.vol.Load(); v != nil {
		return v.Yield(lk, over)
	}
	return nil
}

// listed is [volume.IsListed].
func (m *Mount) listed(rid format.Rid) (bool, error) { return volume.IsListed(m.cache, rid) }
