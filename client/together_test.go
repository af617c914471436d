// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

import (
	"syscall"
	"testing"

	"scoutfs/format"
)

// TestCostOfBatch: all buffers travel with the request, and no call allocates.
func TestCostOfBatch(t *testing.T) {
	var last format.InodeArgs
	m := &Mount{idle: make(chan *batch, idleBatches)}
	m.root = File{Fd: -1, Kernel: func(_ format.IoctlNr, arg []byte) (int, error) {
		last = format.ParseInodeArgs(arg)
		return 0, syscall.EIO
	}}
	defer m.Close()
	allocations := testing.AllocsPerRun(20, func() { m.Together(256, func(m *Mount, _ int) { m.allNames(1) }) })
	if allocations > 16 || last.Flags != format.BatchPacked || last.Offset != 256*fewNames {
		t.Errorf("256 calls need %v allocations, and the request %+v", allocations, last)
	}
}
