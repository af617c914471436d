// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"scoutfs/fuseconn"
	"scoutfs/internal/procfs"
	"scoutfs/mount"
)

// record names the daemon that serves a directory. The file lies in the run directory while the
// daemon lives. A killed daemon leaves it behind, so a reader compares the start time of the
// process. Daemons of several mount namespaces may share the run directory, and serve directories
// of the same name.
type record struct {
	PID   int    `json:"pid"`
	PIDNS string `json:"pid_ns"` // namespace of that number
	Start uint64 `json:"start"`  // of the process, clock ticks since boot
	Dir   string `json:"dir"`
	Data  string `json:"data"`
	Meta  string `json:"meta"`
	ID    string `json:"id"`     // of the status tree
	NS    string `json:"mnt_ns"` // mount namespace of the daemon
	Dev   string `json:"dev"`    // number of the mounted file system, the same in all namespaces; empty until the mount is served
	path  string

	Options mount.MountOptions `json:"options"` // of the mount command, or the defaults

	// HeldBelow is set after a member's last commit: it stays while fewer other members remain.
	HeldBelow int `json:"held_below,omitempty"`
}

// The directories of records: for daemons that wait for a server, and for those that serve their
// directory.
const (
	recordsWaiting = "waiting"
	recordsMounted = "mounts"
)

// realDir returns the path of a directory without symbolic links, or the path as given if there
// is no such directory. It does not access a file system that is mounted there.
func realDir(dir string) (string, error) {
	abs, err := absolute(dir)
	if err != nil {
		return "", err
	}
	if real, err := procfs.RealPath(abs); err == nil {
		return real, nil
	}
	return abs, nil
}

// escapePath makes a file name of an absolute path, with room for the suffixes of a record.
// Different paths may have the same name.
func escapePath(p string) string {
	name := strings.ReplaceAll(strings.ReplaceAll(strings.TrimPrefix(p, "/"), "_", "__"), "/", "_")
	if len(name) > unix.NAME_MAX-len(".json.tmp") {
		return fmt.Sprintf("%s-%.8x", name[:200], sha256.Sum256([]byte(p)))
	}
	return name
}

func recordPath(runDir, kind, dir string) string {
	return filepath.Join(runDir, kind, escapePath(dir)+".json")
}

// addRecord records this process as one that waits for a server.
func addRecord(a *mountArgs, o mount.MountOptions, id string) (*record, error) {
	p, err := mount.ThisProcess()
	if err != nil {
		return nil, err
	}
	r := &record{PID: p.PID, PIDNS: p.Namespace, Start: p.Start, Dir: a.dir, Data: a.data, Meta: o.MetadevPath, Options: o, ID: id, NS: mountNamespace()}
	if err := r.write(a.runDir, recordsWaiting); err != nil {
		return nil, err
	}
	return r, nil
}

// mounted records that the daemon serves the directory now.
func (r *record) mounted(runDir string) error {
	if r == nil {
		return syscall.ENOENT
	}
	waiting := r.path
	r.Dev = fuseconn.MountDev(r.Dir)
	if err := r.write(runDir, recordsMounted); err != nil {
		return err
	}
	return os.Remove(waiting)
}

// write writes the record's file atomically. It does not replace the record of another mount
// namespace or directory with the same name.
func (r *record) write(runDir, kind string) error {
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	path := recordPath(runDir, kind, r.Dir)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if other, err := readRecord(path); err == nil && (!other.here() || other.Dir != r.Dir) {
		path = recordPath(runDir, kind, r.Dir+"."+r.ID)
	}
	tmp := path + ".tmp"
	err = os.WriteFile(tmp, append(b, '\n'), 0o644)
	if err == nil {
		err = os.Rename(tmp, path)
	}
	if err != nil {
		_ = os.Remove(tmp)
		return err
	}
	r.path = path
	return nil
}

// mountNamespace names the mount namespace of this process, empty if it is not known.
func mountNamespace() string {
	ns, err := os.Readlink("/proc/self/ns/mnt")
	if err != nil {
		return ""
	}
	return ns
}

// here reports whether this process sees the daemon's mount on the record's directory: it is in
// the daemon's mount namespace, or in one with a copy of the mount.
func (r *record) here() bool {
	return r.NS == "" || r.NS == mountNamespace() || r.Dev != "" && r.Dev == fuseconn.MountDev(r.Dir)
}

// remove deletes the record, unless a later mount has replaced it.
func (r *record) remove() {
	if r == nil {
		return
	}
	if now, err := readRecord(r.path); err == nil && now.ID == r.ID {
		_ = os.Remove(r.path)
	}
}

func readRecord(path string) (*record, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r := &record{path: path}
	if err := json.Unmarshal(b, r); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return r, nil
}

// waiting reports whether the daemon has not found a server yet.
func (r *record) waiting() bool { return filepath.Base(filepath.Dir(r.path)) == recordsWaiting }

func (r *record) daemon() mount.Process {
	return mount.Process{PID: r.PID, Namespace: r.PIDNS, Start: r.Start}
}

// process returns a handle on the daemon. It fails with ENOENT if the daemon has ended, or is in
// a PID namespace that is not visible from here.
func (r *record) process() (pidfd int, err error) {
	p := r.daemon()
	fd, err := openProcess(p.LocalPID())
	if err != nil {
		return -1, syscall.ENOENT
	}
	if zombie, _ := waitProcess(fd, 0); zombie || !p.Lives() {
		unix.Close(fd)
		return -1, syscall.ENOENT
	}
	return fd, nil
}

// findRecord returns the record of the live daemon of dir, with a handle on its process. It fails
// with ENOENT if there is none, or its record cannot be read.
func findRecord(runDir, dir string) (*record, int, error) {
	for _, r := range allRecords(runDir) {
		if r.Dir != dir || !r.here() {
			continue
		}
		if pidfd, err := r.process(); err == nil {
			return r, pidfd, nil
		}
	}
	return nil, -1, syscall.ENOENT
}

// allRecords returns the records of all mounts of this host, also of dead ones. Those that serve
// their directory come first.
func allRecords(runDir string) (list []*record) {
	for _, kind := range []string{recordsMounted, recordsWaiting} {
		paths, _ := filepath.Glob(filepath.Join(runDir, kind, "*.json"))
		for _, p := range paths {
			if r, err := readRecord(p); err == nil {
				list = append(list, r)
			}
		}
	}
	return list
}

// statusTree is the path of a mount's status tree. A daemon of another mount namespace has
// mounted it in that namespace.
func statusTree(runDir, id string) string {
	dir := filepath.Join(runDir, "sysfs", id)
	for _, r := range allRecords(runDir) {
		if r.ID == id && !r.here() && r.lives() {
			if abs, err := filepath.Abs(dir); err == nil {
				return fmt.Sprintf("/proc/%d/root%s", r.daemon().LocalPID(), abs)
			}
		}
	}
	return dir
}

// livingMounts lists the live mounts for which fn is true, with a command to reach those that are
// not visible here; it is empty if there are none.
func livingMounts(runDir string, fn func(*record) bool) string {
	var text string
	for _, r := range allRecords(runDir) {
		if !fn(r) || !r.lives() {
			continue
		}
		pid := r.daemon().LocalPID()
		text += fmt.Sprintf("; process %d serves %s", pid, r.Dir)
		if !r.here() {
			text += fmt.Sprintf(" in another mount namespace, which `nsenter -m -t %d` enters", pid)
		}
	}
	return text
}
