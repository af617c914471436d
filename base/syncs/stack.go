// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package syncs

// GrowStack gives a new goroutine the stack that it needs to send a message. Go would double the
// stack several times on the way, and adjust all frames each time.
//
//go:noinline
func GrowStack() {
	var room [10 << 10]byte
	use(room[:])
}

//go:noinline
func use([]byte) {}
