// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sealed

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"scoutfs/base/text"
)

// ReadRing reads an identity file on the host, which may be a pipe.
func ReadRing(path string) (*Ring, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read the key: %w", err)
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, MaxRingSize))
	if err != nil {
		return nil, fmt.Errorf("read the key: %w", err)
	}
	ring, err := ParseRing(content)
	if err != nil {
		return nil, fmt.Errorf("%s is not a saved key, since %v: name the file that --save-key has written: %w",
			path, err, text.Explained(syscall.EINVAL))
	}
	return ring, nil
}

// Save writes the ring to a new file that only its owner can read, and makes it durable. It never
// replaces a file, which may have the only key of another archive, but accepts one with these keys.
func (r *Ring) Save(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return r.checkSaved(path)
	}
	if err != nil {
		return fmt.Errorf("save the key: %w", err)
	}
	_, err = f.WriteString(r.Encode())
	if err = errors.Join(err, f.Close()); err == nil {
		err = r.checkSaved(path)
	}
	if err != nil {
		_ = os.Remove(path)
		return fmt.Errorf("save the key: %w", err)
	}
	return nil
}

// checkSaved fails unless a file has all keys of the ring, and is durable.
func (r *Ring) checkSaved(path string) error {
	var saved *Ring
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
		saved, _ = ReadRing(path)
	}
	if saved.Lacks(r.IDs()...) != "" {
		return fmt.Errorf("%s exists: name a new file for --save-key, or use the key in it with --key: %w", path,
			text.Explained(syscall.EEXIST))
	}
	for _, name := range []string{path, filepath.Dir(path)} {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return nil
}
