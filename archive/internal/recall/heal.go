// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/objects"
	"scoutfs/format"
	"scoutfs/internal/client"
)

const (
	pieceSize = 1 << 20
	// keepWhole is the size up to which all data of a damaged file is kept. Of a larger file, or on
	// a full volume, only the blocks that are replaced are kept.
	keepWhole = 256 << 20
)

var errNoGoodCopy = fmt.Errorf(
	"its online data is damaged and no copy is good; put an object back, or write the file again: %w", unix.EIO)

// heal makes the online data of a file equal to a good copy. The order makes a kill harmless:
//
//  1. The blocks in which the copy differs go to a scratch file, until its checksum is confirmed.
//  2. The online bytes go to lost+found, and are committed.
//  3. The blocks are staged. The volume refuses that if the file has another version by then.
func (m *Tasks) heal(ctx context.Context, f *inode.File, pace func(int) error, r *env.Report) error {
	if err := m.env.FlushPages(); err != nil { // stores to a mapping make a new version
		return err
	}
	patch, err := m.findPatch(ctx, f, pace)
	if err != nil {
		return err
	}
	defer patch.remove()
	if patch.isEmpty { // the device has returned other bytes this time
		return m.compareOnline(ctx, f, pace)
	}
	now, err := m.inodes.Examine(f.Ino, inode.Brief)
	if err != nil {
		return err
	}
	if now == nil || now.DataVersion != f.DataVersion || !m.canScrub(now) {
		return unix.ESTALE
	}
	kept, err := m.keep(ctx, f, patch)
	if err != nil {
		return wrapUnlessStale(err, "keep its damaged bytes")
	}
	v := m.env.Volume
	err = patch.each(ctx, func(part layout.Range) error {
		b := make([]byte, part.End-part.Off)
		if err := m.readFull(patch.ino, scratchVersion, part.Off, b); err != nil {
			return err
		}
		return v.Stage(f.Ino, f.DataVersion, part.Off, b)
	})
	if err == unix.EINVAL { // the file was truncated
		err = env.First(m.readFull(f.Ino, f.DataVersion, 0, make([]byte, 1)), err)
	}
	if err == nil {
		err = v.Commit()
	}
	if err == nil {
		err = m.compareOnline(ctx, f, pace)
	}
	if err != nil {
		return wrapUnlessStale(err, "heal it")
	}
	m.env.Log.Warn("a file differed from its copy and was healed: check the data device, then remove the kept bytes",
		"path", f.Path(), "kept", kept)
	m.env.Add(r, env.Report{Objects: 1})
	return nil
}

func wrapUnlessStale(err error, what string) error {
	if err == unix.ESTALE {
		return err
	}
	return env.Wrap(err, "%s", what)
}

// findPatch tries the copies of a file until one is good, and marks those that are not.
func (m *Tasks) findPatch(ctx context.Context, f *inode.File, pace func(int) error) (*scratch, error) {
	var unreached error
	for _, c := range m.comparableCopies(f) {
		patch, err := m.newScratch(f.Size)
		if err != nil {
			return nil, err
		}
		if err = m.fillPatch(ctx, patch, f, c, pace); err == nil {
			return patch, nil
		}
		patch.remove()
		_, isFetch := errors.AsType[*destination.FetchError](err)
		switch {
		case !isFetch || ctx.Err() != nil:
			return nil, err
		case destination.IsLost(err):
			m.inodes.MarkDamaged(f, c, err)
		case unreached == nil || errors.Is(err, objects.ErrCold):
			unreached = fmt.Errorf("its online data is damaged, and its copy in %s cannot be read now: %w",
				c.Destination, err)
		}
	}
	return nil, env.First(unreached, errNoGoodCopy)
}

// fillPatch stores the blocks of a copy that the file does not have, or that cannot be read from
// it.
func (m *Tasks) fillPatch(
	ctx context.Context, patch *scratch, f *inode.File, c *container.Copy, pace func(int) error,
) error {
	extents, err := m.inodes.Layout(f)
	if err != nil {
		return err
	}
	buf := make([]byte, min(f.Size, pieceSize))
	compare := func(good []byte, off int64) error {
		end := off // the end of the blocks that were compared
		err := m.readAround(f, off, buf[:len(good)], func(online []byte, at int64) error {
			for i := 0; i < len(online); i += layout.BlockSize {
				block, pos := online[i:min(i+layout.BlockSize, len(online))], at+int64(i)
				if !bytes.Equal(block, good[pos-off:][:len(block)]) {
					continue
				}
				if err := patch.write(good[end-off:pos-off], end); err != nil {
					return err
				}
				end = pos + int64(len(block))
			}
			return nil
		})
		if err != nil {
			return err
		}
		return patch.write(good[end-off:], end)
	}
	from := m.destinations.NewFetcher()
	defer from.Close()
	from.Pace = pace
	stored, err := from.Read(ctx, layout.WriterFunc(compare), c)
	if err != nil {
		return err
	}
	_, holes := extents.Split(stored)
	zeros := make([]byte, len(buf))
	return eachPiece(ctx, holes, func(part layout.Range) error { return compare(zeros[:part.End-part.Off], part.Off) })
}

// readAround fills buf from a file, and calls fn for the parts that the device can read.
func (m *Tasks) readAround(f *inode.File, off int64, buf []byte, fn func(b []byte, off int64) error) error {
	switch err := m.readFull(f.Ino, f.DataVersion, off, buf); {
	case err == nil:
		return fn(buf, off)
	case !errors.Is(err, unix.EIO):
		return err
	case len(buf) <= layout.BlockSize:
		return nil
	}
	half := (len(buf)/2 + layout.BlockSize - 1) &^ (layout.BlockSize - 1)
	if err := m.readAround(f, off, buf[:half], fn); err != nil {
		return err
	}
	return m.readAround(f, off+int64(half), buf[half:], fn)
}

// readFull reads bytes that lie within a version of a file.
func (m *Tasks) readFull(ino format.Ino, version uint64, off int64, buf []byte) error {
	n, err := m.env.Volume.ReadOnline(ino, version, off, buf)
	if err == nil && n < len(buf) { // the version has the same size, so the device has failed
		return unix.EIO
	}
	return err
}

// eachPiece calls fn for the ranges of a map, cut into pieces that fit in memory.
func eachPiece(ctx context.Context, ranges layout.Map, fn func(layout.Range) error) error {
	for _, r := range ranges {
		for r.Off < r.End {
			end := r.Off + min(r.End-r.Off, pieceSize)
			if err := env.First(fn(layout.Range{Off: r.Off, End: end}), ctx.Err()); err != nil {
				return err
			}
			r.Off = end
		}
	}
	return nil
}

// keep saves the online bytes that a patch will replace, and returns the path of the file that has
// them.
func (m *Tasks) keep(ctx context.Context, f *inode.File, patch *scratch) (string, error) {
	if f.Online <= keepWhole {
		extents, err := m.inodes.Layout(f)
		if err != nil {
			return "", err
		}
		path, err := m.keepRanges(f, func(fn func(layout.Range) error) error { return eachPiece(ctx, extents, fn) })
		if !errors.Is(err, unix.ENOSPC) {
			return path, err
		}
	}
	return m.keepRanges(f, func(fn func(layout.Range) error) error { return patch.each(ctx, fn) })
}

func (m *Tasks) keepRanges(f *inode.File, each func(func(layout.Range) error) error) (string, error) {
	kept, err := m.newScratch(f.Size)
	if err != nil {
		return "", err
	}
	defer kept.remove() // its name in lost+found stays
	buf := make([]byte, min(f.Size, pieceSize))
	err = each(func(part layout.Range) error { return m.readAround(f, part.Off, buf[:part.End-part.Off], kept.write) })
	if err != nil {
		return "", err
	}
	return m.addFinding(f, kept)
}

const scratchVersion = 1

// scratch is a sparse file in the directory of this worker. It is staged and not written, since a
// write would count against the quota of root. Its extents say which blocks it has, so these take
// no memory.
type scratch struct {
	*Tasks
	dir, ino format.Ino
	name     string
	size     int64
	isEmpty  bool
}

func (m *Tasks) newScratch(size int64) (*scratch, error) {
	home, err := m.worker.Home()
	if err != nil {
		return nil, err
	}
	s := &scratch{Tasks: m, dir: home, name: "scrub-" + env.RandomName(), size: size, isEmpty: true}
	if s.ino, err = m.env.Volume.Mknod(home, s.name, unix.S_IFREG|0o600, 0); err == nil {
		err = m.env.Volume.SetAttrX(s.ino, format.IocAttrX{
			Mask: format.IocAttrSize | format.IocAttrDataVersion, Size: uint64(size), DataVersion: scratchVersion,
		})
	}
	if err != nil {
		s.remove()
		return nil, fmt.Errorf("make a temporary file: %w", err)
	}
	return s, nil
}

func (s *scratch) write(b []byte, off int64) error {
	if len(b) == 0 {
		return nil
	}
	s.isEmpty = false
	return env.Wrap(s.env.Volume.Stage(s.ino, scratchVersion, off, b), "write a temporary file")
}

// each calls fn for the pieces that were written.
func (s *scratch) each(ctx context.Context, fn func(layout.Range) error) error {
	f := &inode.File{Entry: container.Entry{Ino: s.ino, Size: s.size}}
	return s.inodes.EachExtent(f, func(e client.Extent) error {
		if e.Unwritten {
			return nil
		}
		return eachPiece(ctx, layout.Map{{Off: e.Off, End: e.End}}, fn)
	})
}

func (s *scratch) remove() { _ = s.env.Volume.Remove(s.dir, s.name) } // otherwise when the worker exits
