// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/format"

	"golang.org/x/sys/unix"
)

// Healing is a recall over online blocks. Its order makes a kill harmless:
//
//  1. The blocks in which the copy differs go to a buffer, until their checksum is confirmed.
//  2. The online bytes go to a file of their own, and are committed (keep.go).
//  3. The blocks are staged. The volume refuses that if they may have changed by then.
//
// A copy with pieces takes these steps for each piece, so that healing needs no free space. If the
// file has changed since the copy, only the chunks that have not are compared.

const (
	healStep = 1 << 20
	// keepWhole is the size up to which a scrub keeps all data of a damaged file. Otherwise only
	// the blocks that are replaced are kept.
	keepWhole = 256 << 20
)

// ErrNoGoodCopy is the error of a healing that has found all copies wrong or gone.
var ErrNoGoodCopy = fmt.Errorf(
	"its online data is damaged and no copy is good; put an object back, or write the file again: %w", unix.EIO)

// damage is what a recall heals.
type damage struct {
	suspects container.Map // the pieces with these ranges are compared
	keepsAll bool

	evidence     *evidence // nil until bytes are kept
	isOverBounds bool      // no further bytes are kept
	hasReplaced  bool
	replaced     int64 // the bytes of which the audit log does not know yet
}

// badRanges returns the chunks of a file that reads of this mount have found bad. After an error it
// returns none, and their waiters are listed again.
func (r *Recaller) badRanges(ino format.Ino) (m container.Map) {
	list, _ := r.env.Volume.BadChunks(ino)
	slices.SortFunc(list, func(x, y format.BadChunk) int { return cmp.Compare(x.Offset, y.Offset) })
	for _, c := range list {
		m = m.Add(container.Range{Off: int64(c.Offset), End: env.SumOf(int64(c.Offset), format.ChunkSize)}, 0)
	}
	return m
}

// Heal makes all online data of a file that a good copy has equal to that copy, and reports whether
// that has replaced any bytes. It fails with ESTALE if the file has changed.
func (r *Recaller) Heal(ctx context.Context, f *inode.File, pace func(int) error) (hasReplaced bool, err error) {
	d := &damage{keepsAll: f.Online <= keepWhole}
	if d.suspects, err = r.inodes.OnlineRanges(f); err != nil {
		return false, err
	}
	defer r.publish(d)
	r.recallAll(ctx, []*inode.File{f}, options{pace: pace, damage: d}, func(rc *recall) {
		if err = rc.err; rc.outcome == changed {
			err = unix.ESTALE
		} else if rc.outcome == failed && len(rc.cold) > 0 { // the administrator may have put it back
			err = fmt.Errorf("its online data is damaged, and its copy in %s cannot be read now: %w",
				rc.cold[0].Destination, objects.ErrCold)
		}
	})
	return d.hasReplaced, cmp.Or(ctx.Err(), err)
}

// HealFound heals the bad chunks of this mount for which no program waits: readahead has met them,
// or a read has failed while no agent ran. A file that is marked as damaged is left to the scrub.
func (r *Recaller) HealFound(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	list, err := r.env.Volume.BadChunks(0)
	for _, c := range list {
		f, _ := r.inodes.Examine(c.Ino, inode.Brief) // the dump reports inodes that cannot be read
		if bad := r.badRanges(c.Ino); f != nil && !f.Differs() && len(bad) > 0 && ctx.Err() == nil {
			if _, was := r.active.LoadOrStore(f.Ino, nil); !was {
				r.serveDamaged(ctx, &wg, f, bad)
			}
		}
	}
	return err
}

// patch collects the blocks of a copy that the file does not have, or that cannot be read from it.
type patch struct {
	*round
	file    *recall
	version uint64        // the version that the volume must have for the blocks
	online  container.Map // the online ranges that have not changed since the copy
	differs container.Map
	nonZero container.Map // the blocks of differs that are worth keeping
	buf     []byte

	// The right bytes of differs are in good, keyed by their offsets, or else in spill.
	good  map[int64][]byte
	spill buffer

	hasReplaced bool
}

// heal replaces what differs from a copy. It uses the good pieces of a copy that has bad ones.
func (r *round) heal(ctx context.Context, rc *recall, c *container.Copy) error {
	return r.withRoom(ctx, r.from, r.options, healStep, func() error {
		rc.last = attempt{isPartial: true}
		online, err := r.inodes.OnlineRanges(rc.File)
		if err != nil {
			return err
		}
		p := &patch{
			round: r, file: rc, version: rc.DataVersion, online: online, good: make(map[int64][]byte),
			buf: make([]byte, min(max(rc.Size, c.Size), healStep)),
		}
		if r.inodes.Healing(rc.File).IsPartial {
			lacking, err := r.inodes.Lacking(rc.File, c)
			if err != nil {
				return err
			}
			p.version = c.Version
			_, p.online = online.Split(lacking)
		}
		lost := p.compare(ctx, c)
		if lost != nil && rc.last.bad == nil {
			return lost
		}
		if p.hasReplaced {
			err = p.finish()
		}
		if err := cmp.Or(err, lost); err != nil || !r.followsWaiters {
			return err
		}
		suspects, _ := rc.damage.suspects.Split(online)
		return env.Wrap(r.inodes.CheckRanges(ctx, rc.File, suspects, r.pace), "read the healed data back")
	})
}

// compare fetches and applies those pieces with suspects whose online data is wrong, or else the
// whole copy.
func (p *patch) compare(ctx context.Context, c *container.Copy) (lost error) {
	table, err := (*container.Pieces)(nil), container.ErrBadPieces
	if c.Pieces != (container.Span{}) {
		table, err = p.from.Pieces(ctx, c)
	}
	if errors.Is(err, container.ErrBadPieces) {
		return p.compareWhole(ctx, c)
	}
	if err != nil {
		return err
	}
	for i := range table.Len() {
		if len(p.file.damage.suspects.Within(table.Span(i))) == 0 || len(p.online.Within(table.Span(i))) == 0 {
			continue
		}
		err := p.comparePiece(ctx, c, table, i)
		if err == nil || destination.IsLost(err) { // the holes of a lost piece are known too
			err = cmp.Or(p.apply(ctx), err)
		}
		switch err := cmp.Or(err, ctx.Err()); {
		case destination.IsLost(err) && !errors.Is(err, unix.ENOENT):
			lost, p.file.last.bad = err, p.file.last.bad.Add(table.Span(i), 0)
		case err != nil:
			p.file.last.bad = nil
			return err
		}
	}
	return lost
}

func (p *patch) compareWhole(ctx context.Context, c *container.Copy) (err error) {
	if destination.StoredBytes(c) > memoryFile || c.Pieces != (container.Span{}) {
		if p.spill, err = p.newBuffer(p.file.File, p.online); err != nil {
			return err
		}
		defer p.spill.drop()
	}
	stored, err := p.from.Read(ctx, p, c)
	if err != nil {
		return err
	}
	if err := p.compareHoles(p.online, stored); err != nil {
		return err
	}
	return p.apply(ctx)
}

func (p *patch) comparePiece(ctx context.Context, c *container.Copy, table *container.Pieces, i int) error {
	if err := p.compareHoles(p.online.Within(table.Span(i)), table.Data(i)); err != nil {
		return err
	}
	var piece []byte
	for r := range table.Data(i).Cut(healStep) {
		// After an error the piece does not match.
		_ = p.inodes.ReadAround(p.file.File, r.Off, p.buf[:r.End-r.Off], func(b []byte, _ int64) error {
			piece = append(piece, b...)
			return p.pace(len(b))
		})
	}
	if table.Matches(i, piece) {
		return nil
	}
	piece, err := p.from.ReadPiece(ctx, c, table, i, i+1)
	if err != nil {
		return err
	}
	return table.Data(i).Scatter(p, piece)
}

// compareHoles expects zeros in those online ranges that the copy has not stored.
func (p *patch) compareHoles(online, stored container.Map) error {
	_, holes := online.Split(stored)
	for r := range holes.Cut(healStep) {
		if _, err := p.WriteAt(make([]byte, r.End-r.Off), r.Off); err != nil {
			return err
		}
	}
	return nil
}

// WriteAt takes bytes of the copy.
func (p *patch) WriteAt(good []byte, off int64) (int, error) {
	for r := range p.online.Within(container.Range{Off: off, End: off + int64(len(good))}).Cut(healStep) {
		var equal, wrong container.Map
		err := p.inodes.ReadAround(p.file.File, r.Off, p.buf[:r.End-r.Off], func(online []byte, at int64) error {
			for block := range slices.Chunk(online, container.BlockSize) {
				r := container.Range{Off: at, End: at + int64(len(block))}
				if bytes.HasPrefix(good[at-off:], block) {
					equal = equal.Add(r, 0)
				} else if !isZeros(block) {
					wrong = wrong.Add(r, 0)
				}
				at = r.End
			}
			return nil
		})
		if err != nil {
			return 0, err
		}
		_, differs := container.Map{r}.Split(equal)
		for _, d := range differs {
			right := good[d.Off-off : d.End-off]
			if p.spill == nil {
				p.good[d.Off] = slices.Clone(right)
			} else if _, err := p.spill.WriteAt(right, d.Off); err != nil {
				return 0, err
			}
		}
		p.differs = append(p.differs, differs...)
		p.nonZero = append(p.nonZero, wrong...)
	}
	return len(good), nil
}

// apply keeps the wrong blocks, and then replaces them.
func (p *patch) apply(ctx context.Context) error {
	if len(p.differs) == 0 { // the device has returned other bytes this time
		return nil
	}
	f := p.file
	if !p.hasReplaced {
		if err := p.inodes.CheckUnchanged(f.File); err != nil {
			return err
		}
	}
	// The holes of a copy are compared apart from its data.
	slices.SortFunc(p.nonZero, func(x, y container.Range) int { return cmp.Compare(x.Off, y.Off) })
	if err := p.keep(ctx); err != nil {
		return env.Wrap(err, "keep its damaged bytes")
	}
	for _, r := range p.differs {
		b, err := p.good[r.Off], error(nil)
		if p.spill != nil {
			b, err = p.spill.read(r)
		}
		if err == nil {
			err = staleIfStaged(p.env.Volume.Stage(f.Ino, p.version, r.Off, b))
		}
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
	}
	f.damage.replaced += p.differs.Bytes()
	p.differs = nil
	p.nonZero = nil
	clear(p.good)
	p.hasReplaced = true
	f.damage.hasReplaced = true
	return nil
}
