// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build race || invariants || sim

package syncs

import "sync"

// FakeTime reports whether fake time advances while a goroutine waits for a mutex of this package.
const FakeTime = true

// Mutex is a mutex that may be held over I/O. The zero value is unlocked.
type Mutex struct{ rw RWMutex }

// Lock locks m. It waits until m is free.
func (m *Mutex) Lock() { m.rw.Lock() }

// Unlock unlocks m, which must be locked.
func (m *Mutex) Unlock() { m.rw.Unlock() }

// RWMutex is an RWMutex that may be held over I/O. The zero value is unlocked. Like
// sync.RWMutex, a waiting writer blocks new readers, and readers that waited for one
// writer get the lock before the next writer.
type RWMutex struct {
	mu             sync.Mutex // never held over I/O
	changed        sync.Cond  // uses mu
	writing        bool       // guarded by mu
	readers        int        // guarded by mu
	waitingWriters int        // guarded by mu
	waitingReaders int        // guarded by mu
	rounds         int        // times that the waiting readers were admitted; guarded by mu
}

func (m *RWMutex) waitLocked() {
	m.changed.L = &m.mu
	m.changed.Wait()
}

// Lock locks m for writing. It waits until m is free.
func (m *RWMutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.waitingWriters++; m.writing || m.readers > 0; {
		m.waitLocked()
	}
	m.waitingWriters--
	m.writing = true
}

// Unlock ends Lock.
func (m *RWMutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.writing {
		panic("synctestlock: unlock of an unlocked mutex")
	}
	m.writing = false
	m.readers, m.waitingReaders, m.rounds = m.waitingReaders, 0, m.rounds+1
	m.changed.Broadcast()
}

// RLock locks m for reading. It waits until no writer holds m and for writers that
// were waiting already.
func (m *RWMutex) RLock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.writing && m.waitingWriters == 0 {
		m.readers++
		return
	}
	m.waitingReaders++
	for round := m.rounds; round == m.rounds; {
		m.waitLocked()
	}
}

// RUnlock ends RLock.
func (m *RWMutex) RUnlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.readers == 0 {
		panic("synctestlock: unlock of an unlocked mutex")
	}
	if m.readers--; m.readers == 0 {
		m.changed.Broadcast()
	}
}
