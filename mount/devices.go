// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"syscall"

	"scoutfs/block"
	"scoutfs/block/reserve"
	"scoutfs/format"
)

// devices are the two open devices of a mount.
type devices struct {
	metaFile, dataFile Device
	meta, data         *fencedDevice
	writeback          *block.Writeback // over data
	claims             []*block.Claim   // the claims of both devices, or none
	disks              *reserve.Pair    // nil unless the volume is reserved
	readOnly           bool             // both were opened only for reading
}

// openDevices opens both devices, and calls next before each.
func openDevices(
	metaPath, dataPath string, h *Host, o block.OpenOptions, next func(path string),
) (d *devices, err error) {
	next(metaPath)
	if err := differentDevices(metaPath, dataPath); err != nil {
		return nil, err
	}
	d = &devices{readOnly: o.ReadOnly}
	defer func() {
		if err != nil {
			_ = d.close() // the first error has the reason
		}
	}()
	if d.metaFile, err = d.open("metadata", metaPath, h, o); err != nil {
		return d, err
	}
	next(dataPath)
	if d.dataFile, err = d.open("data", dataPath, h, o); err != nil {
		return d, err
	}
	d.meta, d.data = newFencedDevice(d.metaFile), newFencedDevice(d.dataFile)
	d.writeback = block.NewWriteback(d.data)
	return d, nil
}

func (d *devices) close() error {
	var errs []error
	for _, f := range []Device{d.dataFile, d.metaFile} {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	if d.writeback != nil {
		d.writeback.Discard() // dirty only after a forced unmount
	}
	if d.disks != nil {
		d.disks.Close()
	}
	for _, c := range d.claims {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}

// open opens a device and claims it, so that no other program can get exclusive use of it. It
// fails if one has exclusive use already.
func (d *devices) open(what, path string, h *Host, o block.OpenOptions) (Device, error) {
	if h.claims {
		c, err := block.ShareClaim(path)
		if err != nil {
			return nil, block.Refuse(err, "%s device %v", what, err)
		}
		d.claims = append(d.claims, c)
	}
	return openDevice(what, path, h, o)
}

// rivalEvery is how many calls of takeOver pass between two checks for other programs.
const rivalEvery = 30

// takeOver claims the devices when the mount of this host that held the claims has ended. n
// counts the calls.
func (d *devices) takeOver(n int, log *slog.Logger) {
	for _, c := range d.claims {
		if c.TakeOver() {
			log.Info("this mount keeps other programs from the device now", "device", c.Path())
		} else if n%rivalEvery == 1 {
			if err := c.Rival(); err != nil {
				log.Error("another program uses a device of this volume and may destroy it: end that program, "+
					"unmount everywhere, then run scoutfs check", "err", err)
			}
		}
	}
}

// differentDevices refuses two names of one device or file.
func differentDevices(meta, data string) error {
	a, err := os.Stat(meta)
	if err != nil {
		return missing("metadata", meta, err)
	}
	b, err := os.Stat(data)
	if err != nil {
		return missing("data", data, err)
	}
	same := os.SameFile(a, b)
	if a.Mode()&b.Mode()&fs.ModeDevice != 0 {
		sa, oka := a.Sys().(*syscall.Stat_t)
		sb, okb := b.Sys().(*syscall.Stat_t)
		same = same || oka && okb && sa.Rdev == sb.Rdev
	}
	if same {
		return block.Refuse(syscall.EINVAL, "metadata device %s and data device %s are the same device", meta, data)
	}
	return nil
}

func missing(what, path string, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return block.Refuse(err, "%s device %s does not exist", what, path)
	}
	return block.Refuse(err, "%s device %s: %v", what, path, errors.Unwrap(err))
}

func openDevice(what, path string, h *Host, o block.OpenOptions) (Device, error) {
	if st, err := os.Stat(path); err == nil && !st.Mode().IsRegular() && st.Mode()&fs.ModeDevice == 0 ||
		err == nil && st.Mode()&fs.ModeCharDevice != 0 {
		return nil, block.Refuse(syscall.ENOTBLK, "%s device %s is neither a block device nor a plain file", what, path)
	}
	f, err := h.Open(path, o)
	switch {
	case err == nil:
		return f, nil
	case refusesWrites(err) && !o.ReadOnly:
		return nil, block.Refuse(err, "%s device %s is read-only or may not be opened for writing: %v "+
			"(a snapshot mounts with -o ro)", what, path, err)
	}
	return nil, block.Refuse(err, "%s device %s cannot be opened: %v", what, path, err)
}

// checkSupers reads both super blocks and returns an error if they do not belong together. See
// doc/reference/format.md#devices.
func checkSupers(meta, data block.Device) (format.Super, error) {
	m, d, err := block.ReadSupers(meta, data)
	switch {
	case err != nil:
		return format.Super{}, err
	case m.FmtVers != d.FmtVers:
		return format.Super{}, block.Refuse(syscall.EINVAL,
			"metadata device %s has format version %d, data device %s has %d: a change was interrupted, "+
				"run scoutfs change-format-version again", meta.Name(), m.FmtVers, data.Name(), d.FmtVers)
	}
	return *m, nil
}

// newRid picks the identity of this mount instance and locks it on both devices.
func (d *devices) newRid() (format.Rid, error) {
	var b [8]byte
	for {
		if _, err := rand.Read(b[:]); err != nil {
			return 0, fmt.Errorf("mount: pick rid: %w", err)
		}
		rid := format.Rid(binary.LittleEndian.Uint64(b[:]))
		if d.disks != nil {
			rid = format.Rid(reserve.MountKey(uint64(rid)))
		}
		if rid == 0 || rid == ^format.Rid(0) || d.disks == nil && reserve.Key(rid).IsMount() {
			continue
		}
		for _, f := range []Device{d.metaFile, d.dataFile} {
			if err := block.LockSoon(func() error { return f.LockRid(rid) }); err != nil {
				return 0, block.Refuse(err, "%s is in use by a program that needs it alone: %v", f.Name(), err)
			}
		}
		return rid, nil
	}
}
