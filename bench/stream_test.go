// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	"io"
	"path/filepath"
	"testing"
)

// A stream does each block once, keeps its depth under way, and finds wrong data.
func TestStream(t *testing.T) {
	const blocks, depth = 100, 8
	j := &Job{
		Engine: "device", Filename: filepath.Join(t.TempDir(), "file"), Size: blocks << 12, BlockSize: 1 << 12,
		Depth: depth, NumJobs: 1, Verify: true,
	}
	run := func(rw string, seed uint64) (ops int, err error) {
		j.RW = rw
		j.Seed = seed
		e, err := openDevice(t.Context(), j)
		if err != nil {
			t.Fatal(err)
		}
		defer e.close()
		w, ok := e.workers[0].(*streamWorker)
		if !ok {
			t.Skip("needs io_uring, and a temporary directory with direct I/O")
		}
		defer w.end()
		for ; ; ops++ {
			if _, err := w.step(); err != nil {
				return ops, err
			}
			if got, want := depth-len(w.idle), min(depth, blocks-ops)-1; got != want {
				t.Fatalf("%s %d leaves %d operations under way, want %d", rw, ops, got, want)
			}
		}
	}
	if ops, err := run("read", 1); ops != blocks || err != io.EOF {
		t.Errorf("%d reads of the new file: %v", ops, err)
	}
	if ops, err := run("read", 2); ops != 0 || err == io.EOF {
		t.Errorf("%d reads with another seed: %v", ops, err)
	}
	for _, rw := range []string{"write", "read"} {
		if ops, err := run(rw, 2); ops != blocks || err != io.EOF {
			t.Errorf("%s: %d operations: %v", rw, ops, err)
		}
	}
}
