// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simtest

import (
	"bytes"

	"scoutfs/base/spill"
)

// spillMemory is so little that the maps of most tests need temporary files.
const spillMemory = 1000

// tempFile is a temporary file in memory. A hook sees its creation as "temp.Create".
type tempFile struct{ bytes.Buffer }

func (p *Process) createTemp(dir string) (spill.File, error) {
	return new(tempFile), p.call(Call{Op: "temp.Create", Name: dir}, func() error { return nil })
}

func (f *tempFile) ReadAt(b []byte, off int64) (int, error) {
	return bytes.NewReader(f.Bytes()).ReadAt(b, off)
}

func (f *tempFile) Close() error {
	f.Reset()
	return nil
}
