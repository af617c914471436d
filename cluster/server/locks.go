// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"io"
	"sync"

	"scoutfs/base/text"
	"scoutfs/cluster/lock"
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server/membership"
	"scoutfs/format"
)

// grantFunc answers a LOCK request.
type grantFunc = func(format.NetLock, error)

// lockService moves messages in and out of the lock state machine.
type lockService struct {
	s *Server

	mu      sync.Mutex
	state   *lock.Server                 // guarded by mu
	replies map[lockReq]grantFunc        // the replies to requests that are not granted yet; guarded by mu
	held    map[format.Rid][]heldRequest // requests of new mounts, see holdBack; guarded by mu
}

type heldRequest struct {
	id   uint64
	lock format.NetLock
}

type lockReq struct {
	rid format.Rid
	id  uint64
}

func (k *lockService) init(s *Server) {
	k.s = s
	k.state = lock.NewServer(s.store.NextSeq)
	k.replies = make(map[lockReq]grantFunc)
	k.held = make(map[format.Rid][]heldRequest)
}

// request takes a LOCK request. It does not block.
func (k *lockService) request(rid format.Rid, id uint64, l format.NetLock, reply grantFunc) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.s.knows(rid) {
		return // it was removed while this was on its way, and the lock would never be released
	}
	k.replies[lockReq{rid, id}] = reply
	if held, ok := k.held[rid]; ok {
		k.held[rid] = append(held, heldRequest{id, l})
		return
	}
	k.dispatchLocked(k.state.Request(rid, id, l))
}

// holdBack lets the requests of a new mount wait until prepare has returned. It does not block.
func (k *lockService) holdBack(rid format.Rid, prepare func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if _, ok := k.held[rid]; !ok { // a greeting can be repeated
		k.held[rid] = nil
	}
	go func() {
		prepare()
		k.mu.Lock()
		defer k.mu.Unlock()
		for _, r := range k.held[rid] {
			if k.s.ctx.Err() == nil && k.s.knows(rid) {
				k.dispatchLocked(k.state.Request(rid, r.id, r.lock))
			}
		}
		delete(k.held, rid)
	}()
}

// dispatchLocked queues messages in their order.
func (k *lockService) dispatchLocked(outs []lock.Out) {
	for i := range outs {
		o := &outs[i]
		if o.Kind == lock.Grant {
			id := lockReq{o.Rid, o.ReqID}
			reply := k.replies[id]
			delete(k.replies, id)
			if reply != nil {
				reply(o.Lock, nil)
			}
			continue
		}
		rid := o.Rid
		err := rpc.MountInvalidate.Send(k.s.net(), rid, o.Lock, func(l format.NetLock, err error) {
			// An error is no proof that the mount has given the lock up, so it keeps the lock.
			if err == nil {
				k.invalidated(rid, l)
			}
		})
		if err != nil {
			// The mount is gone; it will be removed, which lets the lock go on.
			k.s.o.Log.Debug("invalidation not sent", "rid", text.Hex16(rid), "key", o.Lock.Key, "err", err)
		}
	}
}

// invalidated takes the response to an invalidation.
func (k *lockService) invalidated(rid format.Rid, l format.NetLock) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dispatchLocked(k.state.InvalidateDone(rid, l))
}

// remove forgets what a mount had.
func (k *lockService) remove(rid format.Rid) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for id := range k.replies {
		if id.rid == rid {
			delete(k.replies, id)
		}
	}
	delete(k.held, rid)
	k.dispatchLocked(k.state.Remove(rid))
}

func (k *lockService) startRecovery(rids []format.Rid) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.state.StartRecovery(rids)
}

func (k *lockService) finishRecovery(rid format.Rid) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.dispatchLocked(k.state.FinishRecovery(rid))
}

// ask asks a mount for its locks from a key on.
func (k *lockService) ask(rid format.Rid, from format.Key) {
	err := rpc.MountLockRecover.Send(k.s.net(), rid, from, func(locks []format.NetLock, err error) {
		if err != nil && !malformed(err) {
			k.s.members.tell(rid, (*membership.Table).LocksMissing)
			return
		}
		k.recovered(rid, locks, err)
	})
	if err != nil {
		k.s.o.Log.Debug("lock recovery not sent", "rid", text.Hex16(rid), "err", err)
		k.s.members.tell(rid, (*membership.Table).LocksMissing)
	}
}

// recovered takes one answer of a mount. err says that it is malformed. A mount with an invalid
// answer is fenced.
func (k *lockService) recovered(rid format.Rid, locks []format.NetLock, err error) {
	var next format.Key
	var done bool
	if err == nil {
		k.s.store.RaiseSeq(lock.MaxWriteSeq(locks))
		k.mu.Lock()
		if !k.s.knows(rid) { // it was removed meanwhile, see request
			k.mu.Unlock()
			return
		}
		var outs []lock.Out
		next, done, outs, err = k.state.Recovered(rid, locks)
		k.dispatchLocked(outs)
		k.mu.Unlock()
	}
	switch {
	case err != nil:
		k.s.o.Log.Error("lock recovery of a mount failed, so it is fenced: see the log of that mount",
			"rid", text.Hex16(rid), "err", err)
		k.s.carryOut(k.s.members.eventOf(rid, (*membership.Table).LocksInvalid))
	case done:
		k.s.carryOut(k.s.members.eventOf(rid, (*membership.Table).LocksReported))
	default:
		k.ask(rid, next)
	}
}

// DumpLocks writes the locks for the status tree.
func (s *Server) DumpLocks(w io.Writer) error {
	s.locks.mu.Lock()
	defer s.locks.mu.Unlock()
	return s.locks.state.DumpLocks(w)
}

// DumpLockStats writes the counts of each lock for the status tree.
func (s *Server) DumpLockStats(w io.Writer) error {
	s.locks.mu.Lock()
	defer s.locks.mu.Unlock()
	return s.locks.state.DumpStats(w)
}
