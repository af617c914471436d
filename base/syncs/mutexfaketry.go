// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build race || invariants || sim

package syncs

// TryLock locks m if that needs no wait.
func (m *Mutex) TryLock() bool {
	rw := &m.rw
	rw.mu.Lock()
	defer rw.mu.Unlock()
	if rw.writing || rw.waitingWriters > 0 {
		return false
	}
	rw.writing = true
	return true
}

// TryRLock locks m for reading if that needs no wait.
func (m *RWMutex) TryRLock() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.writing || m.waitingWriters > 0 {
		return false
	}
	m.readers++
	return true
}
