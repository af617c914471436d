// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"fmt"
	"io"
	"slices"
	"sync"
	"syscall"

	"scoutfs/format"
	"scoutfs/lock"
	"scoutfs/server/membership"
)

// replyFunc answers a request.
type replyFunc = func(resp []byte, err error)

// lockService moves messages in and out of the lock state machine.
type lockService struct {
	s *Server

	mu      sync.Mutex
	state   *lock.Server          // +checklocks:mu
	replies map[lockReq]replyFunc // +checklocks:mu; of requests that are not granted yet
}

type lockReq struct {
	rid format.Rid
	id  uint64
}

func (k *lockService) init(s *Server) {
	k.s = s
	k.state = lock.NewServer(s.store.NextSeq)
	k.replies = make(map[lockReq]replyFunc)
}

// request takes a LOCK request. It does not block.
func (k *lockService) request(rid format.Rid, id uint64, l format.NetLock, reply replyFunc) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.s.knows(rid) {
		return // it was removed while this was on its way, and the lock would never be released
	}
	k.replies[lockReq{rid, id}] = reply
	k.dispatchLocked(k.state.Request(rid, id, l))
}

// dispatchLocked queues messages in their order.
func (k *lockService) dispatchLocked(outs []lock.Out) {
	for i := range outs {
		o := &outs[i]
		msg := slices.Clone(format.Bytes(&o.Lock))
		if o.Kind == lock.Grant {
			id := lockReq{o.Rid, o.ReqID}
			reply := k.replies[id]
			delete(k.replies, id)
			if reply != nil {
				reply(msg, nil)
			}
			continue
		}
		rid := o.Rid
		err := k.s.send(rid, format.CmdLock, msg, func(resp []byte, err error) { k.invalidated(rid, resp, err) })
		if err != nil {
			// The mount is gone; it will be removed, which lets the lock go on.
			k.s.o.Log.Debug("invalidation not sent", "rid", ridString(rid), "key", o.Lock.Key, "err", err)
		}
	}
}

// invalidated takes the response to an invalidation.
func (k *lockService) invalidated(rid format.Rid, resp []byte, err error) {
	l, ok := format.Load[format.NetLock](resp)
	if err != nil || !ok || len(resp) != format.Size[format.NetLock]() {
		return
	}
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
	err := k.s.send(rid, format.CmdLockRecover, slices.Clone(format.Bytes(&from)), func(resp []byte, err error) {
		if err != nil {
			k.s.members.tell(rid, (*membership.Table).LocksMissing)
			return
		}
		k.recovered(rid, resp)
	})
	if err != nil {
		k.s.o.Log.Debug("lock recovery not sent", "rid", ridString(rid), "err", err)
		k.s.members.tell(rid, (*membership.Table).LocksMissing)
	}
}

// recovered takes one answer of a mount. A mount that tells nonsense is fenced.
func (k *lockService) recovered(rid format.Rid, resp []byte) {
	locks, err := parseRecover(resp)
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
		k.s.o.Log.Error("lock recovery", "rid", ridString(rid), "err", err)
		k.s.carryOut(k.s.members.eventOf(rid, (*membership.Table).LocksInvalid))
	case done:
		k.s.carryOut(k.s.members.eventOf(rid, (*membership.Table).LocksReported))
	default:
		k.ask(rid, next)
	}
}

// parseRecover decodes a LOCK_RECOVER response.
func parseRecover(resp []byte) ([]format.NetLock, error) {
	h, ok := format.Load[format.NetLockRecover](resp)
	size, head := format.Size[format.NetLock](), format.Size[format.NetLockRecover]()
	if !ok || h.Nr > format.NetLockRecoverMax || len(resp) != head+int(h.Nr)*size {
		return nil, fmt.Errorf("server: lock recovery answer of %d bytes with %d locks: %w", len(resp), h.Nr, syscall.EINVAL)
	}
	locks := make([]format.NetLock, h.Nr)
	for i := range locks {
		locks[i], _ = format.Load[format.NetLock](resp[head+i*size:])
	}
	return locks, nil
}

// LockStats returns what the lock service has done.
func (s *Server) LockStats() lock.ServerStats {
	s.locks.mu.Lock()
	defer s.locks.mu.Unlock()
	return s.locks.state.Stats()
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
