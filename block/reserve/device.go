// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package reserve

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/base/text"
)

// device is a block device of this host.
type device struct {
	name   string
	file   *os.File // nil if unfit is set
	unfit  error    // why the device cannot be reserved
	mapDir string   // the directory in sysfs, if the device belongs to the device mapper
}

// Open returns the disk of a block device. name is for messages. If the device is not fit for a
// reservation, or cannot be opened, the methods of the disk say why.
func Open(path, name string) Disk {
	d := &device{name: name}
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		d.unfit = fmt.Errorf("%s: %w", name, err)
		return d
	}
	if st.Mode&unix.S_IFMT != unix.S_IFBLK {
		d.unfit = unsupported(name, "it is no block device")
		return d
	}
	dir := "/sys/dev/block/" + deviceNumber(&st)
	if why := whyNotWhole(dir); why != "" {
		d.unfit = unsupported(name, why+", and a reservation covers a whole disk")
		return d
	}
	if isMapped(dir) {
		d.mapDir = dir
	}
	d.file, d.unfit = openNode(path)
	return d
}

// openNode asks for no write access, which root does not need. When a descriptor with that access
// closes, udev looks at the device again.
func openNode(path string) (*os.File, error) {
	if os.Geteuid() != 0 {
		return os.OpenFile(path, os.O_RDWR, 0)
	}
	return os.Open(path)
}

// deviceNumber formats the number of a device as sysfs does.
func deviceNumber(st *unix.Stat_t) string {
	return fmt.Sprintf("%d:%d", unix.Major(uint64(st.Rdev)), unix.Minor(uint64(st.Rdev)))
}

func unsupported(name, why string) error {
	return fmt.Errorf("%s cannot be reserved, since %s: use a whole SCSI or NVMe disk for each device, "+
		"or a fence agent: %w", name, why, text.Explained(ErrUnsupported))
}

// whyNotWhole says why the device with this directory in sysfs is not all of exactly one disk, or
// returns "". The kernel passes reservations of a logical volume on to the disk below it.
func whyNotWhole(dir string) string {
	size := attribute(dir, "size")
	if size == "" {
		return "sysfs does not show it"
	}
	if attribute(dir, "partition") != "" {
		return "it is a partition or lies on one"
	}
	below, _ := os.ReadDir(filepath.Join(dir, "slaves"))
	if len(below) > 1 && !isMultipath(dir) {
		return "it lies on several disks"
	}
	for _, e := range below {
		lower := filepath.Join(dir, "slaves", e.Name())
		if why := whyNotWhole(lower); why != "" {
			return why
		}
		// The paths of a disk that has grown learn its size before their map does.
		if attribute(lower, "size") != size && !isMultipath(dir) {
			return "it is only a part of " + e.Name()
		}
	}
	return ""
}

func isMultipath(dir string) bool { return strings.HasPrefix(attribute(dir, "dm/uuid"), "mpath-") }

func attribute(dir, name string) string {
	text, _ := os.ReadFile(filepath.Join(dir, name))
	return strings.TrimSpace(string(text))
}

// Name implements [Disk].
func (d *device) Name() string { return d.name }

// Close implements [Disk].
func (d *device) Close() error {
	if d.file == nil {
		return nil
	}
	return d.file.Close()
}

// use calls fn with the descriptor, which stays open meanwhile.
func (d *device) use(fn func(fd uintptr) error) error {
	if d.unfit != nil {
		return d.unfit
	}
	conn, err := d.file.SyscallConn()
	if err != nil {
		return err
	}
	if closed := conn.Control(func(fd uintptr) { err = fn(fd) }); closed != nil {
		return closed
	}
	return err
}

// State implements [Disk].
func (d *device) State() (s State, err error) {
	err = d.use(func(fd uintptr) (err error) {
		s, err = readState(fd)
		if err != nil && d.mapDir != "" {
			// A map sends the command to one path, and may not know yet that this one is lost.
			if below, ok := pathsOf(d.mapDir).state(); ok {
				s = below
				return nil
			}
		}
		switch {
		case err == nil:
			return nil
		case isUnknownCommand(err):
			return unsupported(d.name, "it has no persistent reservations")
		case errors.Is(err, fs.ErrPermission):
			return fmt.Errorf("only root may use the reservations of %s: %w", d.name, text.Explained(ErrUnsupported))
		}
		return fmt.Errorf("read the keys of %s: %w", d.name, err)
	})
	if err != nil {
		return State{}, err
	}
	return s, nil
}

// readState sends the commands of NVMe and SCSI itself. Only new kernels have ioctls that read the
// keys, and those report a SCSI disk without reservations as an I/O error.
func readState(fd uintptr) (s State, err error) {
	for _, read := range []func(uintptr) (State, error){readNVMe, readSCSI} {
		for range attempts {
			if s, err = read(fd); !errors.Is(err, errStatus) {
				break
			}
		}
		if !isUnknownCommand(err) {
			break
		}
	}
	return s, err
}

func isUnknownCommand(err error) bool {
	return errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOTTY) || errors.Is(err, unix.EOPNOTSUPP) ||
		errors.Is(err, unix.ENOSYS)
}

// Do implements [Disk].
func (d *device) Do(c Command) (status int, err error) {
	err = d.use(func(fd uintptr) (err error) {
		if d.mapDir == "" {
			status, err = send(fd, c)
			return err
		}
		status, err = pathsOf(d.mapDir).do(c)
		if errors.Is(err, errHiddenPath) && c.Op != PreemptAbort {
			status, err = send(fd, c)
		}
		return err
	})
	hasRegistered := c.Op == Register && err == nil && status == 0
	if hasRegistered && c.Other.IsMount() {
		d.tellMultipathd(c.Other)
	}
	return status, err
}
