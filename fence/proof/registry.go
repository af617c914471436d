// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package proof

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"scoutfs/base/text"
	"scoutfs/format"
	"scoutfs/host/hostdir"
	"scoutfs/host/procfs"
)

// This file lists the mounts of this host in a durable directory, and proves that one of them
// is dead. See doc/guide/fencing.md.

// DefaultDir is where mounts of this host are registered.
const DefaultDir = "/var/lib/scoutfs"

// Registry is the directory with one file, DIR/FSID/RID, for each mount of a volume on this host
// that is live or did not end cleanly. It is durable. An entry, together with the byte range lock
// that every mount holds on its devices, proves that a mount is dead; see [Registry.ProvenDead].
type Registry struct {
	dir     string // the volume's directory, DIR/FSID
	host    string
	boot    string
	machine string // the result of machineMarks, joined with spaces
}

// Device tests whether a live opener of a device holds a rid's lock.
type Device interface {
	Name() string
	TestRid(rid format.Rid) (held bool, err error)
}

// OpenRegistry opens the volume's directory below dir and creates it if needed.
func OpenRegistry(dir string, fsid uint64) (*Registry, error) {
	r, err := registryAt(filepath.Join(dir, text.Hex16(fsid)))
	if err != nil {
		return nil, err
	}
	if err := hostdir.Make(dir, text.Hex16(fsid), 0o755); err != nil {
		return nil, fmt.Errorf("mount: registry: %w", err)
	}
	return r, nil
}

// checkVolumeDir fails if another user can have written the entries in dir: they prove that a
// mount is dead, and name processes to kill.
func checkVolumeDir(dir string) error { return hostdir.Check(filepath.Dir(dir), filepath.Base(dir)) }

func registryAt(dir string) (*Registry, error) {
	if err := checkVolumeDir(dir); err != nil {
		return nil, fmt.Errorf("mount: registry: %w", err)
	}
	boot, err := procfs.BootID()
	if err != nil {
		return nil, fmt.Errorf("mount: registry: %w", err)
	}
	return &Registry{dir: dir, host: hostID(), boot: boot, machine: strings.Join(machineMarks(), " ")}, nil
}

// hostID identifies a host among those that share the registry's file system.
func hostID() string {
	if id, err := os.ReadFile("/etc/machine-id"); err == nil && len(strings.TrimSpace(string(id))) > 0 {
		return strings.TrimSpace(string(id))
	}
	name, err := os.Hostname()
	if err != nil {
		return "unknown"
	}
	return name
}

func (r *Registry) path(rid format.Rid) string { return filepath.Join(r.dir, text.Hex16(rid)) }

// Add registers a mount of this process, or replaces its entry. The entry is durable when Add
// returns. The caller already holds the rid's lock on its devices.
func (r *Registry) Add(rid format.Rid, e Entry) error {
	p, err := ThisProcess()
	if err != nil {
		return fmt.Errorf("mount: registry: %w", err)
	}
	e.Host, e.BootID, e.PID, e.PIDNS, e.StartTime = r.host, r.boot, p.PID, p.Namespace, p.Start
	e.machine = strings.Fields(r.machine)
	if err := hostdir.WriteDurable(r.path(rid), e.text(), 0o644); err != nil {
		return fmt.Errorf("mount: registry: %w", err)
	}
	return nil
}

// Remove removes a mount from the registry. A missing entry is no error.
func (r *Registry) Remove(rid format.Rid) error {
	if err := os.Remove(r.path(rid)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("mount: registry: %w", err)
	}
	return nil
}

// Get reads an entry. It returns fs.ErrNotExist if there is none.
func (r *Registry) Get(rid format.Rid) (Entry, error) { return readEntry(r.path(rid)) }

// List returns the rids of all entries.
func (r *Registry) List() ([]format.Rid, error) {
	files, err := os.ReadDir(r.dir)
	if err != nil {
		return nil, fmt.Errorf("mount: registry: %w", err)
	}
	var rids []format.Rid
	for _, f := range files {
		if v, err := strconv.ParseUint(f.Name(), 16, 64); err == nil && len(f.Name()) == 16 {
			rids = append(rids, format.Rid(v))
		}
	}
	return rids, nil
}

// Verdict is the state of a mount as far as the registry can prove it.
type Verdict uint8

// Verdicts. Only Dead is a proof.
const (
	Unknown   Verdict = iota // no entry of this host
	Alive                    // a running process holds the mount's lock
	Suspended                // a stopped process holds the mount's lock
	// its lock is held, but its process was killed or is gone: its last I/O is under way, or it is
	// stuck
	Dying
	Dead // it cannot write to a device any more
)

// Judge returns whether a mount that was registered on this host can still write. It is Dead if its
// entry is of an earlier boot (see [Registry.Listen]), or if its lock is free on every device: the
// lock belongs to the descriptors that do the mount's I/O, and ends only after the last of that
// I/O. It is Unknown if the mount opened its devices by other device nodes, whose locks are not
// visible here, or if it lives in a PID namespace that is not visible. The absence of a process
// alone proves nothing. Judge blocks only for system calls.
func (r *Registry) Judge(rid format.Rid, devices ...Device) (Verdict, Entry) {
	e, err := r.Get(rid)
	if err != nil || e.Host != r.host {
		return Unknown, e
	}
	if e.BootID != r.boot {
		return r.judgeOtherBoot(rid, &e, devices), e
	}
	for _, d := range devices {
		if len(e.Inodes) > 0 && !slices.Contains(e.Inodes, InodeOf(d.Name())) {
			return Unknown, e
		}
		held, err := d.TestRid(rid)
		if err != nil {
			return Unknown, e
		}
		if held && !e.localize() {
			return Unknown, e
		}
		if held {
			return e.living(), e
		}
	}
	return Dead, e
}

// ProvenDead reports whether Judge returns Dead.
func (r *Registry) ProvenDead(rid format.Rid, devices ...Device) bool {
	v, _ := r.Judge(rid, devices...)
	return v == Dead
}
