// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/archive/restore"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// defaultSample is how many files a drill restores from each destination.
const defaultSample = 100

// drill restores a sample of files from each destination alone, as after the loss of the volume.
func (m *Tasks) drill(ctx context.Context, o Options, r *env.Report) error {
	var probe *os.File
	dir, err := spill.TempDir(o.Dir, m.env.Spill.Avoid)
	if err == nil {
		probe, err = spill.CreateTemp(dir)
	}
	if err != nil {
		return fmt.Errorf("make a temporary file: name another directory with --dir: %w", err)
	}
	probe.Close()
	fresh := m.destinations.Fresh()
	var hasCold atomic.Bool
	m.eachDestination(func(_ int, name string) {
		if o.leavesOut(name) {
			return
		}
		d := &driller{Tasks: m, name: name, tempDir: dir, size: cmp.Or(o.Sample, defaultSample), report: r}
		d.destinations = fresh
		d.skipsSources = len(o.Destinations) > 0
		d.maxBytes = m.dir.Policy().DrillBytes(name)
		if err := d.run(ctx); err == errAllCold {
			hasCold.Store(true)
			m.env.Log.Warn("the drill has compared no file of a destination", "destination", name, "err", err)
		} else if err != nil && ctx.Err() == nil {
			m.env.Fail(r, "a restore from a destination may fail", name, err)
		}
	})
	switch {
	case r.Files+r.Failed > 0 || ctx.Err() != nil:
	case hasCold.Load():
		m.env.Fail(r, "the drill proves nothing", "no file was compared", errAllCold)
	default:
		m.env.Fail(r, "the drill proves nothing", "no file was compared", errNoCopies)
		m.settleFailure(r) // an empty volume is healthy
	}
	return nil
}

var (
	errAllCold = errors.New("all copies are cold: order some with 'scoutfs archive drill --fetch', " +
		"and drill again when the store has fetched them")
	errNoCopies = errors.New("no file has a copy yet: run 'scoutfs archive run --now'")
	errNoFiles  = errors.New("files have copies there, but a restore finds none: run 'scoutfs archive verify'")
	errLostDump = errors.New("its last dump is missing or damaged: run 'scoutfs archive dump'")
	errNotOwner = errors.New("it does not name this volume as its owner: drill on the volume that owns it, " +
		"or run 'scoutfs archive init --take-over'")
	errTooLarge = errors.New("each file is larger than drill_bytes: raise that in [limits] of the policy")
	errLostCopy = errors.New("its object, or a segment of it, is gone")
)

// driller is the drill of one destination.
type driller struct {
	*Tasks
	destinations  *destination.Set
	name, tempDir string
	size          int   // the greatest number of files in each sample
	maxBytes      int64 // of all files that are restored
	hasTooLarge   bool  // a file has more than that alone
	skipsSources  bool
	report        *env.Report

	readable, cold, lost, imported sample
}

// sample is a random choice of entries, each with one copy.
type sample struct {
	list []*container.Entry
	seen int
}

func (s *sample) offer(e *container.Entry, size int) {
	s.seen++
	if len(s.list) < size {
		s.list = append(s.list, e)
	} else if i := rand.IntN(s.seen); i < size {
		s.list[i] = e
	}
}

func (d *driller) run(ctx context.Context) error {
	isUsed, err := d.isUsed()
	if err != nil {
		return err
	}
	c, err := d.load(ctx)
	if err != nil {
		return err
	}
	err = c.EachFile(ctx, func(e *container.Entry) error { d.offer(c, e); return nil })
	c.Close()
	if err != nil {
		return err
	}
	d.compareImported(ctx)
	list := d.readable.list
	if d.destinations.MayFetch() {
		list = append(list, d.cold.list...)
	}
	list = append(withinBytes(list, d.maxBytes), d.lost.list...)
	switch {
	case len(list) > 0:
		return d.compare(ctx, list)
	case d.cold.seen > 0:
		return errAllCold
	case d.hasTooLarge:
		return errTooLarge
	case isUsed:
		return errNoFiles
	}
	return nil
}

// withinBytes returns a random choice of files whose copies have at most some bytes together.
func withinBytes(list []*container.Entry, left int64) (chosen []*container.Entry) {
	if left == math.MaxInt64 {
		return list
	}
	for _, i := range rand.Perm(len(list)) {
		if n := bytesOf(&list[i].Copies[0]); n <= left {
			chosen = append(chosen, list[i])
			left -= n
		}
	}
	return chosen
}

func bytesOf(c *container.Copy) int64 { return cmp.Or(destination.StoredBytes(c), c.Size) }

// compareImported reads files that a restore would find only in a source. The source may be
// switched off once the files of the dump are deleted or have copies.
func (d *driller) compareImported(ctx context.Context) {
	list := slices.DeleteFunc(d.imported.list, func(e *container.Entry) bool {
		f, _ := d.inodes.Examine(e.Ino, inode.Brief) // the dump reports inodes that cannot be read
		if f == nil || f.Origin() == nil {
			return true
		}
		e.Size = f.Size
		e.Links = []container.Link{{Path: container.Name(f.Path())}}
		return false
	})
	if err := d.compare(ctx, list); err != nil {
		d.env.Log.Warn("the drill has compared no file of a source", "err", err)
	}
}

// isUsed reports whether one of the first archived files of the volume has a copy in the
// destination. A destination that has lost everything cannot tell that itself.
func (d *driller) isUsed() (isUsed bool, _ error) {
	for _, state := range []inode.State{inode.Released, inode.Releasable, inode.Pinned} {
		err := d.env.Volume.Search(inode.StateMark(state), func(inos []format.Ino) error {
			for f, err := range d.inodes.Each(inos[:min(len(inos), 100)], inode.Brief) {
				isUsed = isUsed || err == nil && f.CopyAt(d.name) != nil
			}
			return fs.SkipAll
		})
		if err := env.Ignore(err, fs.SkipAll); err != nil || isUsed {
			return isUsed, err
		}
	}
	return false, nil
}

// load starts as a restore does, from the address alone. It also reports the damage that a restore
// would pass over.
func (d *driller) load(ctx context.Context) (*catalog.Tree, error) {
	last, err := readReceipt(d.dir, d.name)
	if err != nil {
		return nil, err
	}
	from, err := restore.OpenDestinations(ctx, d.env, d.destinations, d.dir.ID, d.destinations.Get(d.name).Address)
	if err != nil {
		return nil, err
	}
	s, err := d.destinations.Own(ctx, d.name) // the same store, with its rate limit
	if err != nil {
		return nil, err
	}
	fsid, err := d.dir.Generation()
	if err != nil || uint64(from.Owner.Generation) != fsid { // a restore also finds an owner whose record is lost
		return nil, cmp.Or(err, errNotOwner)
	}
	scope := catalog.Scope{OnlyFiles: true, TempDir: d.tempDir}
	c, err := catalog.Load(ctx, d.env, map[string]destination.Store{d.name: s}, fsid, scope, d.report)
	if err != nil {
		return nil, err
	}
	if c.HasLostSummary || last != nil && last.ID != "" && (c.Dump == nil || c.Dump.Seq < last.Seq) {
		d.env.Fail(d.report, "a restore would miss changes", d.name, cmp.Or(ForgetDump(d.dir, d.name), errLostDump))
	}
	if _, err := from.Policy(d.env, c.Dump); err != nil {
		d.env.Fail(d.report, "a restore would find no policy", d.name, err)
	}
	return c, nil
}

// offer gives a file to the sample of its kind. The listing shows each lost object, so finding one
// is not left to chance.
func (d *driller) offer(c *catalog.Tree, e *container.Entry) {
	best := inode.NewestCopyAt(e, d.name)
	if origin := inode.SoleOrigin(e); origin != nil && !d.skipsSources {
		d.imported.offer(&container.Entry{Ino: e.Ino, Copies: []container.Copy{*origin}}, d.size)
	}
	if best == nil {
		return
	}
	if best.Version != e.Version { // the file has changed since, and a restore gives these contents
		e.Version = best.Version
		e.Size = best.Size
	}
	e.Copies = slices.DeleteFunc(slices.Clone(e.Copies), func(x container.Copy) bool { return !c.Has(&x) })
	to := &d.lost
	if present := inode.CopyAt(e, d.name); present != nil {
		if bytesOf(present) > d.maxBytes {
			d.hasTooLarge = true
			return
		}
		best = present
		to = &d.readable
		if c.IsCold(destination.PlaceOf(best)) {
			to = &d.cold
		}
	}
	e.Copies = []container.Copy{*best}
	e.Xattrs = nil // they may take 16 MiB
	e.Links = slices.Clone(e.Links[:min(len(e.Links), 1)])
	to.offer(e, d.size)
}

// compare restores files one after the other. It returns the reason if it has left all of them out.
func (d *driller) compare(ctx context.Context, list []*container.Entry) (why error) {
	slices.SortFunc(list, func(x, y *container.Entry) int { return destination.Compare(&x.Copies[0], &y.Copies[0]) })
	from := d.destinations.NewFetcher()
	defer from.Close()
	read := make(map[string]bool)
	for _, e := range list {
		err := d.drillFile(ctx, from, d.tempDir, e)
		if env.Is(err, objects.ErrCold, errNoRoom) && slices.Contains(d.lost.list, e) {
			err = errLostCopy
		}
		switch {
		case err == nil:
			d.env.Done(ctx, d.report, e.Ino, e.Size, destination.StoredBytes(&e.Copies[0]))
		case errors.Is(err, objects.ErrCold):
			why = cmp.Or(why, errAllCold)
			continue
		case err == errNoRoom:
			d.env.Rare.Warn("drill", "the drill leaves out a file: check it with 'scoutfs archive verify'",
				"path", e.Path(), "err", err)
			why = fmt.Errorf("no file was compared: name a larger directory with --dir or TMPDIR: %w", unix.ENOSPC)
			continue
		case err == inode.ErrDiffers:
			d.env.Fail(d.report, "a file is damaged", e.Path(), err)
		case ctx.Err() == nil:
			d.env.Fail(d.report, "a restore from "+d.name+" would not bring a file back: run 'scoutfs archive verify'",
				e.Path(), err)
			d.markLost(e, err)
		}
		read[e.Copies[0].Object] = true
		if ctx.Err() != nil || errors.Is(err, destination.ErrStalled) {
			break
		}
	}
	d.env.Add(d.report, env.Report{Objects: int64(len(read))})
	if len(read) > 0 {
		return nil
	}
	return why
}

// markLost has agents replace a bad copy. The next drill takes other files, and would forget it.
func (d *driller) markLost(e *container.Entry, why error) {
	f, _ := d.inodes.Examine(e.Ino, inode.Brief) // the drill has failed anyway
	if f == nil || !destination.IsLost(why) {
		return
	}
	isLost := func(c container.Copy) bool { return destination.Compare(&c, &e.Copies[0]) == 0 }
	if i := slices.IndexFunc(f.Copies, isLost); i >= 0 {
		d.inodes.MarkDamaged(f, &f.Copies[i], why)
		_ = d.inodes.Settle(f) // otherwise an agent does it
	}
}

var errNoRoom = fmt.Errorf("it would take too much of the free space: %w", unix.ENOSPC)

// drillFile restores a file into dir and compares it with its checksum. If the original is online
// and unchanged, it compares that too, and marks it if it differs.
func (m *Tasks) drillFile(ctx context.Context, from *destination.Fetcher, dir string, e *container.Entry) error {
	out, err := spill.CreateTemp(dir)
	if err != nil {
		return err
	}
	defer out.Close()
	c := &e.Copies[0]
	var st unix.Statfs_t
	shares := uint64(2 * max(len(m.dir.Policy().Destinations), 1)) // all destinations together take half
	if unix.Fstatfs(int(out.Fd()), &st) == nil && destination.StoredBytes(c)/st.Bsize > int64(st.Bavail/shares) {
		return errNoRoom
	}
	// The ranges of a sparse file go one after the other: the file system may not allow its size.
	packed := container.WriterFunc(func(b []byte, _ int64) error { _, err := out.Write(b); return err })
	if _, err := from.Read(ctx, packed, c); err != nil {
		return err
	}
	f, err := m.inodes.Examine(e.Ino, inode.Brief)
	if f == nil || f.Version != c.Version || f.Size != c.Size || !m.canScrub(f) {
		return err
	}
	for _, known := range m.inodes.ComparableCopies(f) {
		if known.IsSparse() == c.IsSparse() && known.Sum != c.Sum {
			return errDissents
		}
	}
	err = m.inodes.Compare(ctx, f, func(int) error { return nil })
	if errors.Is(err, unix.EIO) {
		if err = m.markDiffers(f, true); err == nil {
			return inode.ErrDiffers
		}
	}
	return env.Ignore(err, unix.ESTALE)
}
