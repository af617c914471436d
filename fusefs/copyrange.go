// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/fusefs/fuseconn"
	"scoutfs/fusefs/kernelcache"
	"scoutfs/volume"
)

// A copy is a series of reads, and of writes that bypass the kernel's pages. Before the request,
// Linux has checked the ranges and RLIMIT_FSIZE, written both files back and locked the target. See
// doc/reference/semantics.md#copy_file_range.

// maxCopy limits one request, which keeps other writers of the target waiting. So the reply always
// fits COPY_FILE_RANGE, to which Linux turns after go-fuse has refused COPY_FILE_RANGE_64.
const maxCopy = 256 << 20

// byReads makes Linux serve this one call by reads and writes.
const byReads = fuse.Status(syscall.EOPNOTSUPP)

// neverWaits makes a read fail instead of waiting for a recall or for healing.
var neverWaits = volume.KernelRequest{Readahead: true}

// CopyFileRange is copy_file_range. After some progress, any obstacle makes the count short.
func (f *FS) CopyFileRange(cancel <-chan struct{}, in *fuse.CopyFileRangeIn) (uint32, fuse.Status) {
	if f.kernel.IsOlder(kernelcache.BypassMinor) {
		return 0, fuse.ENOSYS
	}
	from, to, n := Ino(in.NodeId), Ino(in.NodeIdOut), min(in.Len, maxCopy)
	c := f.caller(&in.InHeader, cancel)
	target, err := f.vol.Getattr(&c, to)
	if err != nil || !f.servesCopy(&c, in, n, &target) {
		return 0, byReads
	}
	c.Atime = f.atimeRule(uint32(in.FhIn), false)
	c.Kernel = &neverWaits
	// Linux drops these pages before a WRITE, and the atime after a READ, but neither for a copy.
	if f.inodes != nil && in.OffOut < target.Size {
		f.inodes.InvalidateRange(to, int64(in.OffOut), int64(in.OffOut+n))
	}
	_, isDue, ok := f.vol.Peek(&c, from)
	if f.inodes != nil && (isDue || !ok) {
		defer f.kernel.InvalidateInode(from, false)
	}
	write := f.writeOfCopy(in)
	buf := block.AlignedBuf(int(min(n, fuseconn.MaxWrite)))
	defer block.FreeBuf(buf)
	for done := uint64(0); ; {
		part := buf[:min(n-done, fuseconn.MaxWrite)]
		got, err := f.vol.Read(&c, from, int64(in.OffIn+done), part)
		written, status := uint32(0), fuse.OK
		if err != nil {
			status = byReads
		} else if got > 0 {
			write.Offset = in.OffOut + done
			written, status = f.Write(cancel, &write, part[:got])
		}
		done += uint64(written)
		if done == 0 {
			return 0, status
		}
		mustStop := f.vol.IsRestarting() || f.vol.IsMappable(to) || syncs.IsClosed(cancel)
		if done == n || int(written) < len(part) || mustStop {
			return uint32(done), fuse.OK
		}
	}
}

// servesCopy reports whether a copy of n bytes is as exact as reads and writes, and cheaper.
func (f *FS) servesCopy(c *volume.Caller, in *fuse.CopyFileRangeIn, n uint64, target *volume.Attr) bool {
	from, end := Ino(in.NodeId), in.OffOut+n
	// After the reply Linux discards each page that the copy has touched, even a dirty one. A
	// program may open and map the target meanwhile, so these pages must have no other bytes.
	sharesPage := in.OffOut%format.SmallSize != 0 || end%format.SmallSize != 0 && end < target.Size
	if sharesPage || f.vol.IsMappable(target.Ino) {
		return false
	}
	if n < fuseconn.MaxWrite && f.vol.SeemsCached(from) { // its pages save a wait for the device
		return false
	}
	// Only a WRITE says whether its caller may keep these bits.
	if target.Mode&(syscall.S_ISUID|syscall.S_ISGID) != 0 {
		return false
	}
	source, err := f.vol.Getattr(c, from)
	return err == nil && source.OfflineBlocks == 0
}

// writeOfCopy returns the WRITE that Linux would send for a copy, without its offset and size.
func (f *FS) writeOfCopy(in *fuse.CopyFileRangeIn) fuse.WriteIn {
	write := fuse.WriteIn{
		InHeader: in.InHeader, Fh: in.FhOut | uint64(direct), WriteFlags: fuse.WRITE_KILL_SUIDGID,
		Flags: uint32(in.FhOut) & (syscall.O_SYNC | syscall.O_DIRECT),
	}
	write.NodeId = in.NodeIdOut
	if f.mountFlags()&unix.MS_SYNCHRONOUS != 0 {
		write.Flags |= syscall.O_DSYNC
	}
	return write
}
