// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package ublk

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"scoutfs/base/text"
	"scoutfs/format"
	"scoutfs/host/hostdir"
)

// Record describes a device. It is a file in the run directory, which like the device outlives a
// daemon but not a boot. The daemon that serves the device holds a lock on it.
type Record struct {
	Number     int        `json:"number"` // the device's number; a request may give -1 for any
	File       string     `json:"file"`   // the name that it had when it was attached
	Ino        format.Ino `json:"ino"`
	Fsid       uint64     `json:"fsid"`
	Mount      string     `json:"mount"` // id of the daemon
	Token      uint64     `json:"token"` // the driver's device and the file's mark have the same token
	Size       int64      `json:"size"`
	SectorSize int        `json:"sector_size"`
	Queues     int        `json:"queues"`
	ReadOnly   bool       `json:"read_only"`
	Served     bool       `json:"-"` // set by List: the device has a daemon
}

// Device is the path of the block device.
func (r *Record) Device() string { return fmt.Sprint("/dev/ublkb", r.Number) }

// path has the token, since the driver gives a number away again before the old record is removed.
func (r *Record) path(runDir string) string {
	return filepath.Join(runDir, "block", fmt.Sprintf("%016x.json", r.Token))
}

// recordSize is the length of a record's file. Since it never changes, one write replaces the
// content.
const recordSize = 32 << 10

// lock opens the record's file for the one process that may serve or remove the device. EBUSY if
// there is another.
func (r *Record) lock(runDir string, flags int) (*os.File, error) {
	if err := hostdir.Make(runDir, "block", 0o755); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(r.path(runDir), os.O_RDWR|flags, 0o600)
	if err != nil {
		return nil, err
	}
	if unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}) != nil {
		f.Close()
		return nil, fmt.Errorf("a daemon serves %s: %w", r.Device(), syscall.EBUSY)
	}
	return f, nil
}

func (r *Record) write(f *os.File) error {
	b, err := json.Marshal(r)
	if err == nil {
		_, err = f.WriteAt(append(b, slices.Repeat([]byte{' '}, max(recordSize-len(b), 0))...), 0)
	}
	return err
}

// List returns the devices of all mounts of this host, by number.
func List(runDir string) (list []Record, err error) {
	if err := hostdir.Check(runDir, "block"); err != nil {
		return nil, err
	}
	paths, _ := filepath.Glob(filepath.Join(runDir, "block", "*.json"))
	for _, path := range paths {
		f, err := os.Open(path)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		var r Record
		b, err := text.ReadAll(f, text.MaxConfig)
		if err == nil && json.Unmarshal(b, &r) == nil { // otherwise the record is being made
			l := unix.Flock_t{Type: unix.F_WRLCK}
			r.Served = unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &l) == nil && l.Type != unix.F_UNLCK
			list = append(list, r)
		}
		f.Close()
	}
	slices.SortFunc(list, func(a, b Record) int { return a.Number - b.Number })
	return list, nil
}

// find returns the driver's device of the record. ENODEV if it is gone, or its number is another
// device's now.
func (r *Record) find(drv driver) (info deviceInfo, err error) {
	err = drv.control(cmdInfo, uint32(r.Number), 0, &info)
	if errors.Is(err, syscall.ENXIO) || err == nil && info.Token != r.Token {
		err = syscall.ENODEV
	}
	return info, err
}

// Abandon removes a device that has no daemon. The requests that wait fail.
func (r *Record) Abandon(runDir string) error {
	f, err := r.lock(runDir, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err = r.find(kernel{}); err == nil {
		err = remove(kernel{}, uint32(r.Number))
	}
	if err != nil && err != syscall.ENODEV {
		return err
	}
	return os.Remove(f.Name())
}
