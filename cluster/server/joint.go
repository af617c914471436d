// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"scoutfs/block"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// CommitJointly is COMMIT_LOG_TREES for a mount of this process whose transaction is not durable
// yet. The server writes the dirty blocks of w with its own, and the super block only if ready then
// reports that the file data is durable. All other commits wait for ready. If ok is false the mount
// has to write and flush w itself, and send COMMIT_LOG_TREES. See
// doc/reference/protocol.md#joint-commits.
func (s *Server) CommitJointly(lt format.LogTrees, w *block.Writer, ready func() bool) (ok bool) {
	l := &s.logs
	if !l.mayReopen(lt.Rid) { // it has not greeted this server
		return false
	}
	seq, rotated := lt.GetTransSeq, false
	ok = s.store.CommitJointly(w, ready, func(h *store.Hold) error {
		return l.recordOwn(h, lt.Rid, &lt, func() { rotated = true })
	})
	if ok && rotated { // done only now, since a rollback must not change the counter and the trigger
		l.srchRotated()
	}
	if ok {
		l.confirmReopen(lt.Rid)
		l.onDurable(lt.Rid, seq)
	}
	return ok
}

// TakeReopened is GET_LOG_TREES for a mount of this process whose last commit has opened the next
// transaction. If ok is false the mount has to send the request.
func (s *Server) TakeReopened(rid format.Rid) (lt format.LogTrees, ok bool) {
	return s.logs.takeEarly(rid)
}
