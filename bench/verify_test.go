// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// damaging changes a byte of the file after the last write of a worker.
type damaging struct {
	worker
	verifier
	file *os.File
}

func (d damaging) step() (step, error) {
	s, err := d.worker.step()
	if err != nil {
		if _, err := d.file.WriteAt([]byte("x"), 40000); err != nil {
			return s, err
		}
	}
	return s, err
}

func TestWritesAreReadBack(t *testing.T) {
	for _, engine := range []string{"psync", "io_uring"} {
		file, err := os.Create(filepath.Join(t.TempDir(), "f"))
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		jobs, _, err := ParseArgs([]string{
			"--rw=write", "--verify=1", "--size=40k", "--iodepth=4", "--ioengine=" + engine,
			"--filename=" + file.Name(),
		})
		if err != nil {
			t.Fatal(err)
		}
		j := &jobs[0]
		e, err := openers[j.Engine](t.Context(), j)
		if err != nil {
			t.Fatal(err)
		}
		defer e.close()
		e.workers[0] = damaging{e.workers[0], e.workers[0].(verifier), file}
		if _, err := drive(t.Context(), j, e, nil); err == nil || !strings.Contains(err.Error(), "the byte at 40000") {
			t.Errorf("%s: %v", engine, err)
		}
	}
}
