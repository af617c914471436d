// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build !race && !invariants && !sim

package syncs

import "sync"

// This file has mutexes for locks that are held over I/O, and that work with
// the fake time of testing/synctest. Locks that are never held over I/O use package sync.
//
// In ordinary builds the types are those of package sync. Builds with the race detector
// or one of the tags sim and invariants have their own. Fake time stands still while any
// goroutine is blocked in a sync.Mutex. A simulation in which I/O takes time would
// therefore hang as soon as a goroutine waits for the holder of a mutex that waits for a
// disk. Waiting for a mutex of this package is like waiting for a channel: fake time
// advances.

// FakeTime reports whether fake time advances while a goroutine waits for a mutex of this package.
const FakeTime = false

// Mutex is a mutex that may be held over I/O.
type Mutex = sync.Mutex

// RWMutex is an RWMutex that may be held over I/O.
type RWMutex = sync.RWMutex
