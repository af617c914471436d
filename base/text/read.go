// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
)

// Limits for files that people write, in bytes. doc/design/security.md#limits-on-input lists their
// uses.
const (
	MaxConfig = 1 << 20
	MaxList   = 16 << 20
)

// TooLargeError says that an input exceeds its limit in bytes. It matches EFBIG.
type TooLargeError int64

// Error implements error.
func (e TooLargeError) Error() string {
	limit := fmt.Sprintf("%d bytes", int64(e))
	if e%(1<<20) == 0 {
		limit = fmt.Sprintf("%d MiB", e>>20)
	}
	return "larger than the limit of " + limit + ": check that this is the right file"
}

// Unwrap returns EFBIG.
func (TooLargeError) Unwrap() error { return syscall.EFBIG }

// ReadAll reads r to its end. It fails as soon as it has seen more than limit bytes.
func ReadAll(r io.Reader, limit int64) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, limit+1))
	if int64(len(b)) > limit {
		return nil, TooLargeError(limit)
	}
	return b, err
}

// ReadFile is [os.ReadFile] with a limit, which also holds for pipes and devices.
func ReadFile(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := ReadAll(f, limit)
	if _, ok := err.(TooLargeError); ok {
		return nil, &fs.PathError{Op: "read", Path: path, Err: err}
	}
	return b, err
}
