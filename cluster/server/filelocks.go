// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"sync"

	"scoutfs/cluster/filelock"
	"scoutfs/format"
)

// fileLocks has the locks of flock and fcntl. See doc/reference/protocol.md#file-locks.
type fileLocks struct {
	mu    sync.Mutex
	table *filelock.Server // guarded by mu
}

func (l *fileLocks) init() { l.table = filelock.NewServer() }

// handleFileLock takes a FILE_LOCK request. It does not block.
func (s *Server) handleFileLock(_ context.Context, rid format.Rid, _ uint64, req []byte, reply func([]byte, error)) {
	l := &s.fileLocks
	l.mu.Lock()
	defer l.mu.Unlock()
	if !s.knows(rid) {
		return // it was removed while this was on its way, and the lock would never be released
	}
	if err := l.table.Handle(rid, req, func(answer []byte) { reply(answer, nil) }); err != nil {
		reply(nil, err)
	}
}

// remove releases the locks of a mount that writes nothing any more.
func (l *fileLocks) remove(rid format.Rid) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.table.Remove(rid)
}

func (l *fileLocks) startRecovery(rids []format.Rid) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.table.StartRecovery(rids)
}

// finishRecovery is called when a mount's cluster locks are known. It has sent its file locks
// before these.
func (l *fileLocks) finishRecovery(rid format.Rid) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.table.FinishRecovery(rid)
}
