// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package measure

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// This file serves files as disks with latency and a deep queue, for measurements. Each
// read, write and flush is answered after a fixed delay, any number of them at once. Nothing is
// durable.

// firstNode is the node id of the first disk. The root has 1.
const firstNode = 2

// forever is how long the kernel may cache names and attributes, in seconds.
const forever = 1 << 30

// disks is a directory with a file for each disk.
type disks struct {
	fuse.RawFileSystem // answers ENOSYS to what is not here

	files []*os.File
	delay time.Duration

	waits   atomic.Int64
	waiting atomic.Bool // the read that was counted last has not ended
}

// countedSize leaves out the reads of heartbeats and stamps, for which no call waits.
const countedSize = 64 << 10

// ReadWaits returns how often the disks in dir were waited for, in reads of at least 64 KiB. A read
// counts if it begins after the one that was counted before has ended.
func ReadWaits(dir string) (int, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, fmt.Errorf("read the waits of the slow disks on %s: %w", dir, err)
	}
	return int(st.Files), nil
}

// ServeSlowDisks mounts a directory on dir that has each of the files under its base name, and
// serves it until it is unmounted. It calls ready once the directory can be used, and needs root.
func ServeSlowDisks(dir string, paths []string, delay time.Duration, ready func()) error {
	d := &disks{RawFileSystem: fuse.NewDefaultRawFileSystem(), delay: delay}
	for _, path := range paths {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		d.files = append(d.files, f)
	}
	s, err := fuse.NewServer(d, dir, &fuse.MountOptions{
		Name: "slowdisk", DirectMountStrict: true, MaxWrite: 1 << 20, MaxBackground: 1024,
		ExtraCapabilities: fuse.CAP_ASYNC_DIO, DisableSplice: true,
	})
	if err != nil {
		return fmt.Errorf("mount slow disks on %s: %w", dir, err)
	}
	ready()
	s.Serve()
	return nil
}

// wait returns when the delay has passed since start. The work on the file thus counts as part of
// the delay: the first write to a place of a sparse file costs more than later ones, which is not
// so on a disk. The timers of Go are too coarse for this.
func (d *disks) wait(start time.Time) {
	for left := d.delay - time.Since(start); left > 0; left = d.delay - time.Since(start) {
		pause := unix.NsecToTimespec(int64(left))
		_ = unix.Nanosleep(&pause, nil) // the loop takes care of a signal
	}
}

func (d *disks) attr(node uint64, out *fuse.Attr) fuse.Status {
	*out = fuse.Attr{Ino: node, Mode: syscall.S_IFDIR | 0o700, Nlink: 1, Blksize: 4096}
	if node < firstNode {
		return fuse.OK
	}
	st, err := d.files[node-firstNode].Stat()
	if err == nil {
		out.Mode, out.Size = syscall.S_IFREG|0o600, uint64(st.Size())
	}
	return fuse.ToStatus(err)
}

// Lookup finds a disk.
func (d *disks) Lookup(_ <-chan struct{}, _ *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	i := slices.IndexFunc(d.files, func(f *os.File) bool { return filepath.Base(f.Name()) == name })
	if i < 0 {
		return fuse.ENOENT
	}
	out.NodeId, out.EntryValid, out.AttrValid = uint64(firstNode+i), forever, forever
	return d.attr(out.NodeId, &out.Attr)
}

// GetAttr gives the size of a disk.
func (d *disks) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	out.AttrValid = forever
	return d.attr(in.NodeId, &out.Attr)
}

// StatFs gives the block size, which a loop device asks for, and the waits as the number of inodes.
func (d *disks) StatFs(_ <-chan struct{}, _ *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	out.Bsize, out.Frsize, out.Files = 4096, 4096, uint64(d.waits.Load())
	return fuse.OK
}

// Open keeps the kernel from caching a disk, and from sending its writes one at a time.
func (d *disks) Open(_ <-chan struct{}, _ *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	out.OpenFlags = fuse.FOPEN_DIRECT_IO | fuse.FOPEN_PARALLEL_DIRECT_WRITES
	return fuse.OK
}

// Read answers after the delay.
func (d *disks) Read(_ <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	if in.Size >= countedSize && !d.waiting.Swap(true) {
		d.waits.Add(1)
		defer d.waiting.Store(false)
	}
	defer d.wait(time.Now())
	n, err := unix.Pread(int(d.files[in.NodeId-firstNode].Fd()), buf[:in.Size], int64(in.Offset))
	return fuse.ReadResultData(buf[:max(n, 0)]), fuse.ToStatus(err)
}

// Write answers after the delay.
func (d *disks) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	defer d.wait(time.Now())
	n, err := d.files[in.NodeId-firstNode].WriteAt(data, int64(in.Offset))
	return uint32(n), fuse.ToStatus(err)
}

// Fsync only takes the delay.
func (d *disks) Fsync(<-chan struct{}, *fuse.FsyncIn) fuse.Status {
	d.wait(time.Now())
	return fuse.OK
}
