// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"cmp"
	"context"
	"io"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/client"
	"scoutfs/format"
)

// memoryFile is the size up to which a file is compared in memory. A larger one is compared in a
// temporary file, whose blocks then move.
const memoryFile = 4 << 20

// stage brings a file back from a copy. If the volume is full it releases other files.
func (r *round) stage(ctx context.Context, rc *recall) error {
	f, c := rc.File, rc.untried[0].Copy
	rc.last = attempt{}
	if rc.damage != nil {
		return r.heal(ctx, rc, c)
	}
	undo, err := r.quota.chargeMany(r.purpose)(f, spaceFor(f, c))
	if err != nil {
		return err
	}
	err = r.stageCopy(ctx, rc, c)
	// The quota was charged for the whole file, and must keep only what was staged.
	if err != nil || rc.last.isPartial {
		undo()
		if rc.last.staged > 0 {
			_, _ = r.quota.charge(f, rc.last.staged) // these bytes are online already
		}
	}
	return err
}

// spaceFor returns how many bytes a recall needs. After a restore the holes of a sparse file count
// as offline.
func spaceFor(f *inode.File, c *container.Copy) int64 {
	return min(f.Offline, cmp.Or(destination.StoredBytes(c), f.Offline)+container.BlockSize)
}

func (r *round) stageWhole(ctx context.Context, rc *recall, c *container.Copy) error {
	need := spaceFor(rc.File, c)
	return r.withRoom(ctx, r.from, r.options, need, func() error { return r.stageOnce(ctx, r.from, rc, c) })
}

// stageOnce lets programs see no byte before the checksum of all was compared. Holes stay holes.
func (r *Recaller) stageOnce(ctx context.Context, from *destination.Fetcher, rc *recall, c *container.Copy) error {
	v, f := r.env.Volume, rc.File
	var offline container.Map
	err := r.inodes.EachExtent(f, func(e client.Extent) error {
		if e.Offline {
			offline = append(offline, container.Range{Off: e.Off, End: e.End})
		}
		return nil
	})
	if err != nil || len(offline) == 0 {
		return err
	}
	buffer, err := r.newBuffer(f, offline)
	if err != nil {
		return err
	}
	defer buffer.drop()
	has, err := r.inodes.Fetch(ctx, from, inode.Padded(buffer, f.Size), f, c)
	if err != nil {
		return err
	}
	data, holes := offline.Split(inode.PaddedMap(has, f.Size))
	if err := stageHoles(v, f, holes); err != nil {
		return err
	}
	return staleIfStaged(r.stageOffline(rc, 0, data, buffer.stage))
}

// staleIfStaged converts the errors for a range that is not all offline any more.
func staleIfStaged(err error) error {
	if err == unix.EINVAL || err == unix.ENOENT {
		return unix.ESTALE
	}
	return err
}

// buffer keeps the contents of a file until they are known to be right.
type buffer interface {
	io.WriterAt
	stage(container.Range) error
	// read returns a range, for a file that is online and so cannot take the blocks.
	read(container.Range) ([]byte, error)
	drop()
}

func (r *Recaller) newBuffer(f *inode.File, offline container.Map) (buffer, error) {
	v := r.env.Volume
	if f.Size <= memoryFile {
		return &memoryBuffer{v, f, make([]byte, f.Size)}, nil
	}
	name := "stage-" + env.RandomName()
	if r.dir.Check() != nil { // programs must get their data without the state directory too
		return r.newFileBuffer(f, offline, format.RootIno, container.Dir+"-"+name)
	}
	home, err := r.worker.Home()
	if err != nil {
		return nil, err
	}
	return r.newFileBuffer(f, offline, home, name)
}

func (r *Recaller) newFileBuffer(
	f *inode.File, wanted container.Map, dir format.Ino, name string,
) (*fileBuffer, error) {
	v := r.env.Volume
	ino, err := v.Mknod(dir, name, unix.S_IFREG|0o600, 0)
	if err != nil {
		return nil, staleIfStaged(err)
	}
	b := &fileBuffer{volume: v, file: f, wanted: wanted, dir: dir, ino: ino, name: name}
	x := format.IocAttrX{Mask: format.IocAttrSize | format.IocAttrDataVersion, Size: uint64(f.Size),
		DataVersion: bufferVersion}
	if err := v.SetAttrX(ino, x); err != nil {
		b.drop()
		return nil, err
	}
	return b, nil
}

type memoryBuffer struct {
	volume env.Volume
	file   *inode.File
	bytes  []byte
}

func (b *memoryBuffer) WriteAt(p []byte, off int64) (int, error) { return copy(b.bytes[off:], p), nil }

func (b *memoryBuffer) stage(r container.Range) error {
	return b.volume.Stage(b.file.Ino, b.file.DataVersion, r.Off, b.bytes[r.Off:r.End])
}

func (b *memoryBuffer) read(r container.Range) ([]byte, error) { return b.bytes[r.Off:r.End], nil }

func (b *memoryBuffer) drop() {}

const bufferVersion = 1

// fileBuffer is a temporary file. It is staged and not written, since a write would count against
// the quota of root. It takes only the ranges that are offline, so that holes need no space.
type fileBuffer struct {
	volume   env.Volume
	file     *inode.File
	wanted   container.Map
	dir, ino format.Ino
	name     string
}

func (b *fileBuffer) WriteAt(p []byte, off int64) (int, error) {
	for _, r := range b.wanted.Within(container.Range{Off: off, End: off + int64(len(p))}) {
		if err := b.volume.Stage(b.ino, bufferVersion, r.Off, p[r.Off-off:r.End-off]); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

func (b *fileBuffer) stage(r container.Range) error {
	return b.volume.StageFrom(b.file.Ino, b.ino, b.file.DataVersion, r.Off, r.End-r.Off)
}

func (b *fileBuffer) read(r container.Range) ([]byte, error) {
	p := make([]byte, r.End-r.Off)
	n, err := b.volume.ReadOnline(b.ino, bufferVersion, r.Off, p)
	if err == nil && n < len(p) {
		err = unix.EIO
	}
	return p, err
}

func (b *fileBuffer) drop() { _ = b.volume.Remove(b.dir, b.name) } // otherwise when the worker exits

func stageHoles(v env.Volume, f *inode.File, holes container.Map) error {
	for _, part := range holes {
		if err := v.StageHole(f.Ino, f.DataVersion, part.Off, part.End-part.Off); err != nil {
			return staleIfStaged(err)
		}
	}
	return nil
}
