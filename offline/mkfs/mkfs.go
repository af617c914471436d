// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package mkfs makes an empty ScoutFS volume on a metadata and a data device. It also changes
// the properties of an unmounted volume that are fixed while it is mounted: format version,
// quorum slots and data device.
//
// Sizes in [Options] are bytes; block counts are 64 KiB blocks of the metadata
// device and 4 KiB blocks of the data device, as in package format. The order
// of writes is the crash order: the blocks that the super blocks refer to,
// then the data device's super, then the metadata device's, which alone makes
// a volume; each step is flushed before the next. Nothing here locks memory:
// one call, one goroutine.
//
//	metadata device, 64 KiB blocks
//	0  -                           1028  data_alloc leaf
//	1  super, 15 quorum blocks     1029  meta_alloc[0] leaf
//	2  fs_root leaf                1030  meta_alloc[1] leaf
//	3  server_meta_avail[0] list   1031  free, halved between meta_alloc[0] and [1]
//	4  .. 1027, named by the list
package mkfs

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"net/netip"
	"strings"
	"time"
	"uuid"

	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
)

// Options are the parameters of a new volume.
type Options struct {
	Slots       map[int]netip.AddrPort // quorum slots by number 0..14, all IPv4 or all IPv6; at least one
	MaxMetaSize uint64                 // bytes of the metadata device to use; 0: all
	MaxDataSize uint64                 // bytes of the data device to use; 0: all
	ZoneBlocks  uint64                 // volume option data_alloc_zone_blocks, 4 KiB blocks; 0: not set
	Version     uint64                 // format version 1 or 2; 0: 2
	AllowSmall  bool                   // devices below 64 GiB become a note instead of an error
	Force       bool                   // do not check the contents of the devices
	ClusterKey  bool                   // only mounts with key support can join; see doc/guide/security.md

	Fsid uint64    // 0: random
	UUID [16]byte  // zero: random, RFC 4122 version 4
	Time time.Time // the times of the root inode; zero: now, truncated to microseconds

	// Note is called with warnings, Inform with other remarks, such as a reduced size: one
	// line each without newline. Either may be nil.
	Note, Inform func(string)
}

// Format writes an empty volume on meta and data, which must be two different
// devices, and returns its super block as it is on meta. It blocks for the
// I/O. Errors are *[block.DeviceError], or the devices'. See
// doc/reference/format.md#new-volumes and doc/reference/interfaces.md#scoutfs-mkfs.
func Format(meta, data block.Device, o Options) (*format.Super, error) {
	o = o.withDefaults()
	if meta == data {
		return nil, invalid(meta, "metadata and data device are the same")
	}
	for _, d := range []block.Device{meta, data} {
		if err := claim(d); err != nil {
			return nil, err
		}
	}
	if err := checkContents(meta, data, &o); err != nil {
		return nil, err
	}
	s, err := newSuper(meta, data, &o)
	if err != nil {
		return nil, err
	}
	noteMounts(s, &o)
	if err := invalidate(meta, data); err != nil {
		return nil, err
	}
	for _, d := range []block.Device{meta, data} {
		if err := wipe(d); err != nil {
			return nil, err
		}
	}
	if err := writeBlocks(meta, s, o.Time); err != nil {
		return nil, err
	}
	if o.ClusterKey { // wipe has removed the key of an earlier volume
		if _, err := clusterkey.BlocksOf(meta, s).Change(&s.Quorum, clusterkey.OpOn); err != nil {
			return nil, fail(meta, err, "write the cluster key")
		}
	}
	onData := *s
	onData.Flags &^= format.SuperFlagMeta
	if err := block.WriteSuper(data, &onData); err != nil {
		return nil, err
	}
	buf, spares := block.AlignedBuf(block.SpareWriteSize), block.FirstSpareKeeper()
	defer block.FreeBuf(buf)
	if err := spares.Write(meta, buf, s); err != nil {
		return nil, err
	}
	return s, nil
}

func (o Options) withDefaults() Options {
	o.Version = cmp.Or(o.Version, format.MaxVersion)
	for o.Fsid == 0 {
		o.Fsid = binary.LittleEndian.Uint64(random(8))
	}
	if o.UUID == [16]byte{} {
		o.UUID = uuid.NewV4()
	}
	if o.Time.IsZero() {
		o.Time = time.Now().Truncate(time.Microsecond)
	}
	if o.Note == nil {
		o.Note = func(string) {}
	}
	if o.Inform == nil {
		o.Inform = func(string) {}
	}
	return o
}

func random(n int) []byte {
	b := make([]byte, n)
	rand.Read(b) // never fails
	return b
}

// claim takes the device's whole lock range, which excludes mounts.
func claim(d block.Device) error {
	l, ok := d.(interface{ LockWhole() error })
	if !ok {
		return nil
	}
	if err := l.LockWhole(); err != nil {
		return fail(d, err, "is in use by a mount or another tool")
	}
	return nil
}

// Line is a label, with its colon, and a value, as the commands print them.
type Line [2]string

// Text is a title and indented lines with labels in a field of width characters.
func Text(title string, width int, lines []Line) string {
	var b strings.Builder
	b.WriteString(title + ":\n")
	for _, l := range lines {
		fmt.Fprintf(&b, "  %-*s%s\n", width, l[0], l[1])
	}
	return b.String()
}

// Summary describes a new volume in several whole lines, as the command prints
// them. See doc/reference/interfaces.md#scoutfs-mkfs.
func Summary(metaPath, dataPath string, s *format.Super) string {
	return Text("Created scoutfs filesystem", 24, append(DeviceLines(metaPath, dataPath, s), QuorumLines(s)...))
}

// DeviceLines describe a volume's devices.
func DeviceLines(metaPath, dataPath string, s *format.Super) []Line {
	return []Line{
		{"meta device path:", metaPath},
		{"data device path:", dataPath},
		{"fsid:", fmt.Sprintf("%x", s.Hdr.Fsid)},
		{"uuid:", format.UUIDString(s.UUID)},
		{"format version:", fmt.Sprint(s.FmtVers)},
		{"64KB metadata blocks:", SizeText(s.TotalMetaBlocks, format.LargeSize)},
		{"4KB data blocks:", SizeText(s.TotalDataBlocks, format.SmallSize)},
	}
}

// QuorumLines describe a volume's quorum slots.
func QuorumLines(s *format.Super) []Line {
	lines := []Line{{"quorum config version:", fmt.Sprint(s.Quorum.Version)}}
	label := "quorum slots:"
	for i := range s.Quorum.Slots {
		if slot := &s.Quorum.Slots[i]; slot.AddrPort().IsValid() {
			lines = append(lines, Line{label, fmt.Sprintf("%d: %s", i, slot)})
			label = ""
		}
	}
	return lines
}

// SizeText is a count of blocks of size bytes and, in parentheses, what they
// hold in a unit with a power of 1024. See doc/reference/interfaces.md#scoutfs-mkfs.
func SizeText(count, size uint64) string {
	v, unit := text.InUnits(float64(count) * float64(size))
	return fmt.Sprintf("%d (%.2f %s)", count, v, unit)
}
