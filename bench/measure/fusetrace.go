// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package measure

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"
)

// This file counts the requests of a FUSE mount with a tracepoint of the kernel.

const event = "events/fuse/fuse_request_send/"

// Trace is a trace buffer that no other program uses.
type Trace struct{ root, dir string }

// OpenTrace mounts tracefs on the directory root, and makes a buffer.
func OpenTrace(root string) (*Trace, error) {
	if err := unix.Mount("tracefs", root, "tracefs", 0, ""); err != nil {
		return nil, fmt.Errorf("mount tracefs: %w", err)
	}
	t := &Trace{root: root}
	_, err := os.Stat(filepath.Join(root, event))
	if err == nil {
		t.dir, err = os.MkdirTemp(filepath.Join(root, "instances"), "scoutfs")
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("trace FUSE requests: %w", err), unix.Unmount(root, unix.MNT_DETACH))
	}
	return t, nil
}

// Close undoes [OpenTrace].
func (t *Trace) Close() error {
	return errors.Join(unix.Rmdir(t.dir), unix.Unmount(t.root, unix.MNT_DETACH))
}

func (t *Trace) set(file, value string) error {
	return os.WriteFile(filepath.Join(t.dir, file), []byte(value), 0)
}

// Follow records the requests of the mount that has path, and of no other.
func (t *Trace) Follow(path string) error {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return fmt.Errorf("stat %s: %w", path, err)
	}
	connection := unix.Major(st.Dev)<<20 | unix.Minor(st.Dev) // the kernel's own form of the number
	return errors.Join(t.set(event+"filter", fmt.Sprint("connection == ", connection)),
		t.set(event+"enable", "1"))
}

var opcodeName = regexp.MustCompile(`\(FUSE_(\w+)\)`)

// Count returns the requests during a call by opcode, without those that the kernel sends in the
// background. The buffer has room for about 30,000.
func (t *Trace) Count(call func() error) (map[string]int, error) {
	if err := errors.Join(t.set("trace", ""), call()); err != nil {
		return nil, err
	}
	text, err := os.ReadFile(filepath.Join(t.dir, "trace"))
	n := make(map[string]int)
	for _, m := range opcodeName.FindAllStringSubmatch(string(text), -1) {
		if op := m[1]; !strings.HasPrefix(op, "RELEASE") && op != "NOTIFY_REPLY" {
			n[op]++
		}
	}
	return n, err
}
