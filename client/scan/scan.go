// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package scan opens the views of a volume for a program: it finds the metadata device of a mount,
// commits, and asks the leader for a pin. Package view does the reading.
package scan

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"scoutfs/mount/mountstate"

	"golang.org/x/sys/unix"

	"scoutfs/block"
	"scoutfs/btree/view"
	"scoutfs/client"
	"scoutfs/format"
)

// ErrNoDevice says that this process cannot read the metadata device of a mount, as in a container
// without it.
var ErrNoDevice = errors.New("cannot read the metadata device")

// Volume is an open metadata device. Many goroutines may use it at once.
type Volume struct {
	Meta  *block.File
	Mount *client.Mount // nil if the device was named

	ownsMount bool
}

// Open opens the volume of a path. That is either the metadata device, mounted or not, or anything
// in a mount. A path in a mount always stands for that mount.
func Open(path string) (*Volume, error) {
	info, err := os.Lstat(path)
	if err != nil {
		return nil, fmt.Errorf("failed to open '%s': %w", path, errors.Unwrap(err))
	}
	within := path
	if !info.IsDir() && info.Mode().Type() != fs.ModeSymlink {
		within = filepath.Dir(path)
	}
	m, err := client.Open(within)
	if errors.Is(err, unix.ENOTTY) && isDevice(path) {
		return openDevice(path)
	}
	if err != nil {
		return nil, err
	}
	v, err := OfMount(m)
	if err != nil {
		m.Close()
		return nil, err
	}
	v.ownsMount = true
	return v, nil
}

func isDevice(path string) bool {
	info, err := os.Stat(path)
	return err == nil && (info.Mode().IsRegular() || info.Mode().Type() == fs.ModeDevice)
}

func openDevice(path string) (*Volume, error) {
	meta, err := block.Open(path, block.OpenOptions{ReadOnly: true})
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w: run the command as root", err)
	}
	if err != nil {
		return nil, err
	}
	return &Volume{Meta: meta}, nil
}

// OfMount opens the metadata device of a mount, which stays the caller's.
func OfMount(m *client.Mount) (*Volume, error) {
	if os.Geteuid() != 0 {
		return nil, errNotRoot
	}
	ids, err := m.Root().StatfsMore()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", m.Dir(), err)
	}
	path, err := metaPath(m, &ids)
	if err != nil {
		return nil, err
	}
	v, err := openSame(path, &ids)
	if err != nil {
		return nil, fmt.Errorf("%w of %s: %w: run the command where the daemon runs", ErrNoDevice, m.Dir(), err)
	}
	v.Mount = m
	return v, nil
}

var errNotRoot = fmt.Errorf("this command reads the metadata device, which shows the files of all users: "+
	"run it as root: %w", unix.EPERM)

func metaPath(m *client.Mount, ids *format.IocStatfsMoreResult) (string, error) {
	path, err := m.Root().MetaPath()
	switch err {
	case nil:
		return path, nil
	case unix.EPERM:
		return "", errNotRoot
	case unix.ENOTTY: // the status files of the original have it too
		for _, trees := range []string{mountstate.DefaultRunDir + "/sysfs", "/sys/fs/scoutfs"} {
			file := filepath.Join(trees, mountstate.ID(ids.Fsid, ids.Rid), "mount_options/metadev_path")
			if b, err := os.ReadFile(file); err == nil {
				return strings.TrimSuffix(string(b), "\n"), nil
			}
		}
		return "", fmt.Errorf("%w of %s: its daemon does not name it: run 'scoutfs upgrade', or give the device "+
			"instead of the mount", ErrNoDevice, m.Dir())
	}
	return "", fmt.Errorf("%s: %w", m.Dir(), err)
}

// openSame opens a path, and makes sure that it is the mount's device. In another mount namespace,
// or after a rename, it may be another volume or an old copy.
func openSame(path string, ids *format.IocStatfsMoreResult) (*Volume, error) {
	if !isDevice(path) {
		return nil, fmt.Errorf("there is no device '%s'", path)
	}
	v, err := openDevice(path)
	if err != nil {
		return nil, err
	}
	super, err := block.ReadSuper(v.Meta)
	if err == nil && (super.Hdr.Fsid != ids.Fsid || super.Seq < ids.CommittedSeq) {
		err = fmt.Errorf("'%s' has another volume, or an old copy of this one", path)
	}
	if err != nil {
		v.Close()
		return nil, err
	}
	return v, nil
}

// Close closes the device. All snapshots must be closed before.
func (v *Volume) Close() {
	_ = v.Meta.Close() // nothing was written
	if v.ownsMount {
		v.Mount.Close()
	}
}

// Snapshot is a view, with its pin if the leader has given one.
type Snapshot struct {
	*view.View
	Pin *client.Pin // nil: a busy volume can reuse the blocks of the view within minutes
}

// Snapshot commits the changes of the mount, and returns the view that follows. It does not disturb
// other mounts, so it lacks what they have not committed yet.
func (v *Volume) Snapshot() (*Snapshot, error) {
	if v.Mount != nil {
		if err := v.Mount.Commit(); err != nil {
			return nil, err
		}
	}
	return v.Committed()
}

// Newest returns the view of what is committed, without a pin.
func (v *Volume) Newest() (*view.View, error) { return view.Newest(v.Meta) }

// Committed is [Volume.Snapshot] without the commit.
func (v *Volume) Committed() (*Snapshot, error) {
	if v.Mount != nil {
		if s, err := v.pinned(); !errors.Is(err, client.ErrCannotPin) && !errors.Is(err, view.ErrStale) {
			return s, err
		}
	}
	now, err := view.Newest(v.Meta)
	if err != nil {
		return nil, err
	}
	return &Snapshot{View: now}, nil
}

func (v *Volume) pinned() (*Snapshot, error) {
	pin, err := v.Mount.Pin()
	if err != nil {
		return nil, err
	}
	pinned, err := view.Open(v.Meta, pin.Super())
	if err != nil {
		pin.Close()
		return nil, err
	}
	return &Snapshot{pinned, pin}, nil
}

// Close drops the pin.
func (s *Snapshot) Close() {
	if s.Pin != nil {
		s.Pin.Close()
	}
}
