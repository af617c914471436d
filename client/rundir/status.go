// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/base/text"
	"scoutfs/host/mountpoint"
	"scoutfs/host/procfs"
)

// StatusWait is how long a daemon may take to report its state. It reads the quorum blocks for
// that, and a broken device can delay the read.
const StatusWait = 5 * time.Second

// StatusTree is the path of a mount's status tree. A daemon of another mount namespace has
// mounted it in that namespace.
func (d Dir) StatusTree(id string) string {
	dir := filepath.Join(d.StatusTrees(), id)
	for _, r := range d.Records() {
		if r.ID == id && !r.Here() && r.Lives() {
			if abs, err := filepath.Abs(dir); err == nil {
				return procfs.Process(r.LocalPID()).Path("root" + abs)
			}
		}
	}
	return dir
}

// ReadStatus reads a status file with JSON, within a time limit.
func ReadStatus[T any](path string) (*T, error) {
	type result struct {
		b   []byte
		err error
	}
	done := make(chan result, 1)
	go func() {
		b, err := text.ReadFile(path, text.MaxList)
		done <- result{b, err}
	}()
	select {
	case r := <-done:
		if r.err != nil {
			return nil, r.err
		}
		s := new(T)
		return s, json.Unmarshal(r.b, s)
	case <-time.After(StatusWait):
		return nil, syscall.ETIMEDOUT
	}
}

// WriteStatus writes to a status file, within a time limit.
func WriteStatus(path, value string) error {
	done := make(chan error, 1)
	go func() { done <- WriteStatusUnbounded(path, value) }()
	select {
	case err := <-done:
		return err
	case <-time.After(StatusWait):
		return syscall.ETIMEDOUT
	}
}

// WriteStatusUnbounded is [WriteStatus] for a caller that has its own time limit.
func WriteStatusUnbounded(path, value string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}

// Cluster reads the status from a daemon, within a time limit.
func (d Dir) Cluster(id string) (*mountstate.Cluster, error) {
	return ReadStatus[mountstate.Cluster](filepath.Join(d.StatusTree(id), "quorum_status.json"))
}

// AskLeader adds the fields that only the leader's mount has, if that is on this host. For a
// mount that is no member it also copies the leader's view of the slots.
func (d Dir) AskLeader(s *mountstate.Cluster) {
	if s.LeaderSlot == nil || s.Fencing != nil {
		return
	}
	ids, _ := filepath.Glob(filepath.Join(d.StatusTrees(), "f."+s.Fsid[:6]+".r.*"))
	for _, id := range ids {
		l, err := d.Cluster(filepath.Base(id))
		if err == nil && l.Fsid == s.Fsid && l.Fencing != nil && l.Slot != nil && *l.Slot == *s.LeaderSlot {
			s.Server, s.Fencing, s.Late = l.Server, l.Fencing, l.Late
			if s.Slot == nil {
				s.Slots = l.Slots
			}
			return
		}
	}
}

// ClearStatus removes the status trees that a daemon has left because it was killed.
func (r *Record) ClearStatus() {
	if mountpoint.IsMounted(filepath.Join(r.run.StatusTrees(), r.ID)) {
		r.run.ClearStatus()
	}
}

// ClearStatus removes the status trees that killed daemons have left.
func (d Dir) ClearStatus() {
	for _, name := range []string{"sysfs", "debugfs"} {
		mountpoint.ClearDead(filepath.Join(string(d), name))
	}
}

// DebugTree is like [Dir.StatusTree], for the files that the original has in debugfs.
func (d Dir) DebugTree(id string) string { return filepath.Join(d.StatusTree(id), "../../debugfs", id) }

// StatusTree is the path of the mount's status tree.
func (r *Record) StatusTree() string { return r.run.StatusTree(r.ID) }

// startLimit is how long after its record a starting daemon may take to create its status files.
const startLimit = 5 * time.Second

// ClusterOf asks the daemon of the mount that has path, or reads the metadata device with that
// path by readDevice. If the daemon is dead, it says so and reads the device.
func (d Dir) ClusterOf(
	path string, say io.Writer, readDevice func(path string) (*mountstate.Cluster, error),
) (*mountstate.Cluster, error) {
	r, err := d.RecordOf(path)
	if err != nil {
		return nil, err
	}
	if r == nil {
		return readDevice(path)
	}
	proc, err := r.Process()
	if err != nil {
		fmt.Fprintf(say, "the daemon of %s is dead; this is read from %s\n", r.Dir, r.Meta)
		return readDevice(r.Meta)
	}
	proc.Close()
	s, err := d.Cluster(r.ID)
	for begun := time.Now(); errors.Is(err, fs.ErrNotExist) && time.Since(begun) < startLimit; {
		time.Sleep(20 * time.Millisecond)
		s, err = d.Cluster(r.ID)
	}
	if err != nil {
		return nil, fmt.Errorf("the daemon of %s (process %d) does not report its state: %w", r.Dir, r.PID, err)
	}
	return s, nil
}

// CheckRelease fails if the daemon is of a release before 0.7. That one has added the status file
// scheduling.json.
func (r *Record) CheckRelease() error {
	lacks := func(name string) bool {
		_, err := ReadStatus[any](filepath.Join(r.StatusTree(), name))
		return errors.Is(err, fs.ErrNotExist)
	}
	if lacks("scheduling.json") && !lacks("fsid") {
		return fmt.Errorf("the daemon of %s is older than release 0.7: upgrade it to 0.7 first, or unmount it and "+
			"mount it again: %w", r.Dir, text.Explained(syscall.EOPNOTSUPP))
	}
	return nil
}
