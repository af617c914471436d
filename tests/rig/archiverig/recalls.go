// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archiverig

import (
	"bytes"

	"scoutfs/tests/rig/simtest"
)

// OneCopy makes the policy copy only to the first destination.
func OneCopy(w *World) { w.AddRule(`copies = [{ to = "copy1" }]`) }

// Piece is the size of a piece in tests.
const Piece = 8 << 10

// ReleaseInPieces makes the released file "f" of n pieces, the last of which is short.
func (w *World) ReleaseInPieces(n int) []byte {
	w.Site.PieceSize = Piece
	data := Contents("f", n*Piece-100)
	w.Write("f", data)
	w.Run(RunNow, Release("f"))
	return data
}

// ExpectRange reads a part of the test's file, and compares it with that part of data.
func (h *Node) ExpectRange(data []byte, off, n int64) {
	h.T.Helper()
	if got := h.ReadAt("f", off, n); !bytes.Equal(got, data[off:off+n]) {
		h.T.Fatalf("%d bytes at %d are wrong", n, off)
	}
}

// Hooked starts a process with a hook.
func (h *Node) Hooked(hook simtest.Hook) *simtest.Process {
	p := h.Process()
	p.SetHook(hook)
	return p
}
