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
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/objects"
	"scoutfs/format"

	"golang.org/x/sys/unix"
)

// Healing is a recall over online blocks. Its order makes a kill harmless:
//
//  1. The blocks in which the copy differs go to a buffer, until their checksum is confirmed.
//  2. The online bytes go to a file of their own, and are committed.
//  3. The blocks are staged. The volume refuses that if the file has another version by then.

const (
	healStep = 1 << 20
	// keepWhole is the size up to which a scrub keeps all data of a damaged file. Otherwise only
	// the blocks that are replaced are kept.
	keepWhole = 256 << 20
)

var errNoGoodCopy = fmt.Errorf(
	"its online data is damaged and no copy is good; put an object back, or write the file again: %w", unix.EIO)

// damage is what a recall heals.
type damage struct {
	suspects layout.Map // the pieces with these ranges are compared
	keepsAll bool
	kept     []*fileBuffer // the bytes that were replaced so far
}

// badRanges returns the chunks of a file that reads of this mount have found bad. After an error it
// returns none, and their waiters are listed again.
func (r *Recaller) badRanges(ino format.Ino) (m layout.Map) {
	list, _ := r.env.Volume.BadChunks(ino)
	slices.SortFunc(list, func(x, y format.BadChunk) int { return cmp.Compare(x.Offset, y.Offset) })
	for _, c := range list {
		m = m.Add(layout.Range{Off: int64(c.Offset), End: env.SumOf(int64(c.Offset), format.ChunkSize)}, 0)
	}
	return m
}

// Heal makes all online data of a file equal to a good copy, and reports whether that has replaced
// any bytes. It fails with ESTALE if the file has changed.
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
	return len(d.kept) > 0, env.First(ctx.Err(), err)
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
	online  layout.Map
	good    buffer
	differs layout.Map
	buf     []byte

	found  Finding
	record format.Ino // the file whose note has the finding
}

// heal replaces what differs from a copy. It uses the good pieces of a copy that has bad ones.
func (r *round) heal(ctx context.Context, rc *recall, c *container.Copy) error {
	return r.withRoom(ctx, r.options, healStep, func() (err error) {
		rc.last = attempt{isPartial: true}
		p := &patch{round: r, file: rc, buf: make([]byte, min(rc.Size, healStep))}
		if p.online, err = r.inodes.OnlineRanges(rc.File); err != nil {
			return err
		}
		if p.good, err = r.newBuffer(rc.File, p.online); err != nil {
			return err
		}
		defer p.good.drop()
		lost := p.compare(ctx, c)
		if lost != nil && rc.last.bad == nil {
			return lost
		}
		if err := env.First(p.apply(ctx), lost); err != nil || !r.followsWaiters {
			return err
		}
		suspects, _ := rc.damage.suspects.Split(p.online)
		return env.Wrap(r.inodes.CheckRanges(ctx, rc.File, suspects, r.pace), "read the healed data back")
	})
}

// compare fetches those pieces with suspects whose online data is wrong, or else the whole copy.
func (p *patch) compare(ctx context.Context, c *container.Copy) (lost error) {
	table, err := (*layout.Pieces)(nil), layout.ErrBadPieces
	if c.Pieces != (container.Span{}) {
		table, err = p.from.Pieces(ctx, c)
	}
	if errors.Is(err, layout.ErrBadPieces) {
		stored, err := p.from.Read(ctx, p, c)
		if err != nil {
			return err
		}
		return p.compareHoles(p.online, stored)
	}
	if err != nil {
		return err
	}
	for i := range table.Len() {
		if len(p.file.damage.suspects.Within(table.Span(i))) == 0 {
			continue
		}
		switch err := env.First(p.comparePiece(ctx, c, table, i), ctx.Err()); {
		case destination.IsLost(err) && !errors.Is(err, unix.ENOENT):
			lost, p.file.last.bad = err, p.file.last.bad.Add(table.Span(i), 0)
		case err != nil:
			p.file.last.bad = nil
			return err
		}
	}
	return lost
}

func (p *patch) comparePiece(ctx context.Context, c *container.Copy, table *layout.Pieces, i int) error {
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
func (p *patch) compareHoles(online, stored layout.Map) error {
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
	for r := range p.online.Within(layout.Range{Off: off, End: off + int64(len(good))}).Cut(healStep) {
		var equal layout.Map
		err := p.inodes.ReadAround(p.file.File, r.Off, p.buf[:r.End-r.Off], func(online []byte, at int64) error {
			for block := range slices.Chunk(online, layout.BlockSize) {
				if bytes.HasPrefix(good[at-off:], block) {
					equal = equal.Add(layout.Range{Off: at, End: at + int64(len(block))}, 0)
				}
				at += int64(len(block))
			}
			return nil
		})
		if err != nil {
			return 0, err
		}
		_, differs := layout.Map{r}.Split(equal)
		for _, d := range differs {
			if _, err := p.good.WriteAt(good[d.Off-off:d.End-off], d.Off); err != nil {
				return 0, err
			}
		}
		p.differs = append(p.differs, differs...)
	}
	return len(good), nil
}

// apply keeps the wrong blocks, and then replaces them.
func (p *patch) apply(ctx context.Context) error {
	if len(p.differs) == 0 { // the device has returned other bytes this time
		return nil
	}
	v, f := p.env.Volume, p.file
	if now, err := p.inodes.Nameless(f.Ino); err != nil || now.DataVersion != f.DataVersion || now.IsAttached() {
		return env.First(err, unix.ESTALE)
	}
	err := error(unix.ENOSPC)
	if f.damage.keepsAll {
		err = p.keep(ctx, p.online)
	}
	if errors.Is(err, unix.ENOSPC) {
		err = p.keep(ctx, p.differs)
	}
	if err != nil {
		return env.Wrap(err, "keep its damaged bytes")
	}
	for _, r := range p.differs {
		b, err := p.good.read(r)
		if err == nil {
			err = staleIfStaged(v.Stage(f.Ino, f.DataVersion, r.Off, b))
		}
		if err := env.First(err, ctx.Err()); err != nil {
			return err
		}
	}
	return p.finish()
}
