// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"scoutfs/format"
)

// SuperOff is where the super block of either device lies, in bytes.
const SuperOff = int64(format.SuperBlkno) << format.SmallShift

// A super block that another opener is just writing can read torn, on some
// filesystems below a plain file: wrong bytes count after this many reads.
const (
	superReads = 5
	superPause = 2 * time.Millisecond
)

// DeviceError says in one line why a device cannot be used. It unwraps to the errno
// of that.
type DeviceError struct {
	Reason string
	Err    error
}

// Error is the reason alone: a whole line that names the device.
func (e *DeviceError) Error() string { return e.Reason }

// Unwrap returns what errors.Is compares.
func (e *DeviceError) Unwrap() error { return e.Err }

// Refuse returns a [DeviceError].
func Refuse(err error, f string, args ...any) error {
	return &DeviceError{Reason: fmt.Sprintf(f, args...), Err: err}
}

// ReadSupers reads and checks the super blocks of both devices of a volume before it is used
// or changed: they are whole, not outdated, of one volume, in this order, and the devices as long
// as the volume. Only their format versions may differ. If data is nil, it checks the metadata
// device alone. Errors are a *[DeviceError]; then m has the contents of the block for display, or
// is nil if the block is no super block. See doc/reference/format.md#devices.
func ReadSupers(meta, data Device) (m, d *format.Super, err error) {
	if m, err = readSuper("metadata", meta); err != nil {
		return m, nil, err
	}
	if data != nil {
		if d, err = readSuper("data", data); err != nil {
			return m, d, err
		}
		if !m.IsMeta() && d.IsMeta() {
			return m, d, Refuse(syscall.EINVAL, "devices are swapped: %s is the data device and %s the metadata "+
				"device of a volume", meta.Name(), data.Name())
		}
	}
	if err = checkMeta(meta, m); err != nil {
		return m, d, err
	}
	if err = m.VerifyRoots(meta.Name()); err != nil {
		return m, d, refuseCorrupt("metadata", meta, err)
	}
	if data != nil {
		if err = checkData(meta, data, m, d); err != nil {
			return m, d, err
		}
	}
	return m, d, checkCurrent(meta, m)
}

// checkCurrent fails if a spare beside the super block m proves it to be outdated.
func checkCurrent(meta Device, m *format.Super) error {
	buf := AlignedBuf(SupersReadSize)
	defer FreeBuf(buf)
	state, err := ReadSpares(meta, buf)
	if err != nil {
		return Refuse(err, "metadata device %s: read the spare super blocks: %v", meta.Name(), err)
	}
	spare, lead := state.Lead(m)
	if lead <= 1 {
		return nil
	}
	now, err := readSuper("metadata", meta)
	if err != nil || now.Hdr != m.Hdr { // a leader has committed since m was read
		return err
	}
	return refuseCorrupt("metadata", meta, Outdated(meta.Name(), m, &spare.Super))
}

// ReadSuper reads the super block of a metadata device, which is as long as the volume.
// What the super refers to may be damaged: servers find that out, and repairs begin with it.
// Errors are a *[DeviceError].
func ReadSuper(meta Device) (*format.Super, error) {
	s, err := readSuper("metadata", meta)
	if err != nil {
		return nil, err
	}
	return s, checkMeta(meta, s)
}

// ReadSuper reads the super block of the volume, which is in use, as it is now. Wrong
// bytes are a *[format.CorruptError].
func (c *Cache) ReadSuper() (*format.Super, error) {
	buf := AlignedBuf(format.SmallSize)
	defer FreeBuf(buf)
	s, err := loadSuper(c.dev, buf)
	switch {
	case err != nil:
		return nil, err
	case s.Hdr.Fsid != c.o.Fsid || !s.IsMeta():
		return nil, &format.CorruptError{
			Device: c.dev.Name(), Blkno: format.SuperBlkno,
			Reason: fmt.Sprintf("super: of another volume, fsid %016x", s.Hdr.Fsid),
		}
	}
	return s, s.VerifyRoots(c.dev.Name())
}

// loadSuper reads the super block of either device through buf.
func loadSuper(d Device, buf []byte) (s *format.Super, err error) {
	for try := 1; ; try++ {
		if err = ReadAt(d, buf, SuperOff); err != nil {
			return nil, fmt.Errorf("read super block: %w", err)
		}
		if s, err = format.VerifySuper(buf, d.Name()); err == nil {
			return s, nil
		}
		if try == superReads {
			return untorn(d, err)
		}
		time.Sleep(superPause)
	}
}

// untorn returns the spare that stands in for a super block which a power cut has torn, until the
// next server has replaced it. For other damage it returns the error.
// See doc/reference/format.md#spare-super-blocks.
func untorn(d Device, damage error) (*format.Super, error) {
	buf := AlignedBuf(SupersReadSize)
	defer FreeBuf(buf)
	if state, err := ReadSpares(d, buf); err == nil {
		if s := state.Torn(); s != nil {
			return s, nil
		}
	}
	return nil, damage
}

// readSuper is loadSuper with errors for people, the common mistakes first. what is the
// expected device: "metadata" or "data". With an error it returns the contents of the block,
// if that is a super block.
func readSuper(what string, d Device) (*format.Super, error) {
	if d.Size() < SuperOff+format.SmallSize {
		return nil, Refuse(syscall.EINVAL, "%s device %s is too small to be a ScoutFS device", what, d.Name())
	}
	buf := AlignedBuf(format.SmallSize)
	defer FreeBuf(buf)
	s, err := loadSuper(d, buf)
	if err == nil {
		return s, nil
	}
	raw, _ := format.Load[format.Super](buf)
	switch corrupt := new(format.CorruptError); {
	case !errors.As(err, &corrupt):
		return nil, Refuse(err, "%s device %s: %v", what, d.Name(), err)
	case raw.Hdr.Magic != format.MagicSuper:
		return nil, Refuse(syscall.EINVAL, "%s device %s is not a ScoutFS device: check its name, or run "+
			"scoutfs check --repair if its start was overwritten", what, d.Name())
	case raw.Hdr.CRC == format.Checksum(buf) && (raw.FmtVers < format.MinVersion || raw.IsNewer()):
		return &raw, UnknownVersion(what, d, raw.MarkedVersion())
	}
	return &raw, refuseCorrupt(what, d, err)
}

// UnknownVersion is the [DeviceError] of a valid super block with a format version that this
// program does not support. what is "metadata" or "data".
func UnknownVersion(what string, d Device, vers uint64) error {
	return Refuse(syscall.EINVAL, "%s device %s has format version %d, this program knows %d to %d",
		what, d.Name(), vers, format.MinVersion, format.MaxVersion)
}

// refuseCorrupt words a *format.CorruptError of a super block.
func refuseCorrupt(what string, d Device, err error) error {
	corrupt := new(format.CorruptError)
	errors.As(err, &corrupt)
	return Refuse(err, "super block of %s device %s is corrupt: %s", what, d.Name(),
		strings.TrimPrefix(corrupt.Reason, "super: "))
}

// checkMeta checks that a device fits its super block m as a metadata device.
func checkMeta(meta Device, m *format.Super) error {
	if !m.IsMeta() {
		return Refuse(syscall.EINVAL, "%s is the data device of a volume, not a metadata device", meta.Name())
	}
	return longEnough("metadata", meta, m.TotalMetaBlocks, format.LargeShift)
}

// checkData checks that data is the data device of the volume on meta.
func checkData(meta, data Device, m, d *format.Super) error {
	switch {
	case d.IsMeta():
		return Refuse(syscall.EINVAL, "%s is the metadata device of a volume, not a data device", data.Name())
	case m.UUID != d.UUID || m.Hdr.Fsid != d.Hdr.Fsid:
		return Refuse(syscall.EINVAL,
			"metadata device %s (fsid %016x) and data device %s (fsid %016x) belong to different volumes",
			meta.Name(), m.Hdr.Fsid, data.Name(), d.Hdr.Fsid)
	}
	return longEnough("data", data, m.TotalDataBlocks, format.SmallShift)
}

func longEnough(what string, d Device, blocks uint64, shift uint) error {
	if Reaches(d, int64(blocks<<shift)) {
		return nil
	}
	return Refuse(syscall.EINVAL,
		"%s device %s has %d blocks of %d KiB, its super block says %d: it was truncated or is not the whole device"+
			" (if the volume has grown, rescan the device on this host)",
		what, d.Name(), uint64(d.Size())>>shift, 1<<shift>>10, blocks)
}

// WriteSuper sets the checksum of a super block, writes it and flushes the device. After an
// error the device has the old one or the new one, and may still go back to the old one. A
// failed flush of another caller meanwhile is an error too: it may have lost the super block,
// and the flush here would not report that. A metadata device also gets a spare of the block.
func WriteSuper(d Device, s *format.Super) error {
	buf := AlignedBuf(SupersReadSize)
	defer FreeBuf(buf)
	var k SpareKeeper
	if s.IsMeta() && d.Size() >= int64(format.FirstMetaBlkno)<<format.LargeShift {
		state, err := ReadSpares(d, buf)
		if err != nil {
			return fmt.Errorf("write super: %w", err)
		}
		k = state.Keeper(s)
	}
	return k.Write(d, buf, s)
}
