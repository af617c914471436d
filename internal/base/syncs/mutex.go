// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build !race && !invariants && !sim

package syncs

import "sync"

// FakeTime reports whether fake time advances while a goroutine waits for a mutex of this package.
const FakeTime = false

// Mutex is a mutex that may be held over I/O.
type Mutex = sync.Mutex

// RWMutex is an RWMutex that may be held over I/O.
type RWMutex = sync.RWMutex
