// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import "unsafe"

// OverlaySlice returns b's start as n consecutive T that share b's memory,
// with the rules of [Overlay].
//
// Deprecated: Use [Overlay] for each element.
func OverlaySlice[T Fixed](b []byte, n int) []T {
	var v T
	_ = b[:n*int(unsafe.Sizeof(v))]
	return unsafe.Slice((*T)(unsafe.Pointer(unsafe.SliceData(b))), n)
}
