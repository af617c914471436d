// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"iter"
	"path"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/goccy/go-json"
	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/policy"
	"scoutfs/archive/source"
	"scoutfs/base/spill"
	"scoutfs/client/quota"
	"scoutfs/format"
)

// Bounds of the lists of a dump.
const (
	maxStale      = 10_000  // inodes that are queued at once
	maxUnreadable = 10_000  // ranges; the last one then grows
	maxUncopied   = 1 << 20 // names for each destination
)

// target is a destination that gets a dump.
type target struct {
	name  string
	store destination.Store
	// covered are its objects whose copies the files had recorded before the dump began.
	covered destination.ObjectSet
	audit   *destination.Audit
	isTaken bool         // the dump is that of a take-over, so the volume need not own the destination
	shared  *spill.Space // has covered and the surveys, for all targets of a task
}

// list must precede a dump. The order is the proof: an object that is listed, and has no intent
// afterwards, has all its records. It fails for a destination with strangers, unless the volume is
// taking that over.
func (m *Tasks) list(ctx context.Context, t *target) (err error) {
	if t.isTaken {
		t.audit, err = m.destinations.Audit(ctx, t.name, t.store, destination.Whole, t.shared)
	} else {
		t.store, t.audit, err = m.ownAudited(ctx, t.name, t.shared)
	}
	if err != nil {
		return err
	}
	return m.findCovered(t)
}

// findCovered takes the objects that have an intent out of the listing of a target.
func (m *Tasks) findCovered(t *target) error {
	intents, err := copier.Unrecorded(m.dir)
	if err != nil {
		return err
	}
	t.covered = t.audit.Objects
	for at := range intents {
		if at.Destination == t.name {
			t.covered.Remove(at.Object)
		}
	}
	return nil
}

// survey is what one walk has found, whether or not a destination has stored it as a dump.
type survey struct {
	*catalog.Summary
	live    *usage
	covered map[string]iter.Seq[string] // see [catalog.Lists]
	// uncopied has, by destination, checksums of the last names of the files that lack a copy
	// there.
	uncopied map[string]map[uint64]bool
	sum      uint64 // the checksum of the compressed entries
}

func nameSum(l container.Link) uint64 { return xxhash.Sum64String(path.Base(string(l.Path))) }

// mayBeUncopied reports whether a file with the name may lack its copy in a destination.
func (s *survey) mayBeUncopied(to string, l container.Link) bool {
	return len(s.uncopied[to]) >= maxUncopied || s.uncopied[to][nameSum(l)]
}

// isUncopied reports whether the rule of a file wants a copy in a destination, and that has no
// verified one of any version.
func isUncopied(f *inode.File, to string) bool {
	return f.HasData() && f.Rule.Rank(to) >= 0 && !slices.ContainsFunc(f.Copies, func(c container.Copy) bool {
		return c.Destination == to && f.Trust(&c) == inode.Verified
	})
}

func (s *survey) add(f *inode.File, wanted []policy.Copy) {
	for _, c := range f.Copies {
		if !source.Is(c.Destination) {
			s.live.add(destination.PlaceOf(&c), use{liveBytes(&f.Entry, &c), neededSize(f, &c)})
		}
	}
	for _, want := range wanted {
		names := s.uncopied[want.To]
		if names == nil || !isUncopied(f, want.To) {
			continue
		}
		for _, l := range f.Links {
			if len(names) < maxUncopied {
				names[nameSum(l)] = true
			}
		}
	}
}

// miss notes a range of inodes that the walk could not read.
func (s *survey) miss(first, last format.Ino) {
	if len(s.Unreadable) == maxUnreadable {
		first = s.Unreadable[maxUnreadable-1].Last
	}
	s.AddUnreadable(first, last)
}

// neededSize returns the size that the data of an object must have for a copy. It is 0 if the copy
// has to be replaced anyway.
func neededSize(f *inode.File, c *container.Copy) int64 {
	if c.Damaged || c.Version != f.Version && !f.StandsIn(c) {
		return 0
	}
	return env.SumOf(c.Offset, max(destination.StoredBytes(c), 1))
}

// liveBytes is about what a copy takes in its object.
func liveBytes(e *container.Entry, c *container.Copy) int64 {
	return env.SumOf(cmp.Or(destination.StoredBytes(c), c.Size), env.SumOf(c.Overhead, overhead(e)))
}

// overhead is [copier.MemberBytes] with the names and xattrs, which stand in headers, checksums and
// index. If it were too low, each repack would move the file again.
func overhead(e *container.Entry) int64 {
	n := copier.MemberBytes * max(len(e.Links), 1)
	for _, l := range e.Links {
		n += 3 * len(l.Path)
	}
	for _, x := range e.Xattrs {
		n += 2 * (len(x.Name) + len(x.Value) + 32)
	}
	return int64(n)
}

// dump writes all names and attributes to each destination that works. A paused one is owed a dump
// afterwards.
func (m *Tasks) dump(ctx context.Context, r *env.Report) error {
	names := m.unpaused()
	for _, name := range m.dir.Policy().Names() {
		if !slices.Contains(names, name) {
			if err := m.oweDump(name); err != nil {
				return err
			}
		}
	}
	return m.dumpTo(ctx, names, nil, r)
}

func (m *Tasks) dumpTo(ctx context.Context, names []string, taken stores, r *env.Report) error {
	walked, err := m.dumpEach(ctx, names, taken, r, func(t *target, d outcome) {
		if d.err != nil {
			m.env.Fail(r, "a destination gets no dump", t.name, d.err)
		} else {
			m.env.Add(r, env.Report{Objects: 1})
		}
	})
	m.env.Add(r, walked)
	return err
}

// begin returns the empty survey of a dump for targets that were listed.
func (m *Tasks) begin(ctx context.Context, targets []*target) (*survey, error) {
	if err := m.worker.CatchUp(ctx); err != nil {
		return nil, err
	}
	s, err := m.newSurvey(targets)
	if err != nil {
		return nil, err
	}
	for _, t := range targets {
		if err := t.audit.Announce(s.ID); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// newSurvey is the part of [Tasks.begin] that changes nothing.
func (m *Tasks) newSurvey(targets []*target) (*survey, error) {
	seq, err := m.env.Volume.StableSeq()
	if err != nil {
		return nil, err
	}
	generation, err := m.dir.Generation()
	if err != nil {
		return nil, err
	}
	s := &survey{uncopied: make(map[string]map[uint64]bool), Summary: &catalog.Summary{
		ID: destination.DumpID(m.env.NewID(), generation, seq), Generation: container.Sum(generation), Seq: seq,
		Start: m.env.Now(), Policy: m.dir.Policy().Text,
	}}
	s.Archive = m.dir.ID
	if s.Projects, err = quota.Save(m.env.Projects); err != nil {
		return nil, env.Wrap(err, "read the limits of projects")
	}
	s.live = newUsage(targets[0].shared)
	s.covered = make(map[string]iter.Seq[string])
	s.HasEarlier = !slices.ContainsFunc(targets, func(t *target) bool { return len(t.audit.Dumps) == 0 })
	for _, t := range targets {
		s.Follow(t.audit.Dumps)
		s.covered[t.name] = t.covered.IDs()
		s.uncopied[t.name] = make(map[uint64]bool)
	}
	if err := m.listTrees(s.live); err != nil {
		return nil, err
	}
	return s, nil
}

// writeEntries walks the volume. It also queues the files whose state is not the one that they
// record: their rule has changed by their age or by the rename of a directory, or no agent has seen
// them.
func (m *Tasks) writeEntries(ctx context.Context, w io.Writer, s *survey, r *env.Report) error {
	sum := xxhash.New()
	z, err := catalog.NewFrameWriter(io.MultiWriter(sum, w))
	if err != nil {
		return err
	}
	if err := m.settle(ctx); err != nil {
		return err
	}
	late, err := m.copier.NewLateSearch()
	if err != nil {
		return err
	}
	idle := m.newIdleSearch()
	defer idle.finish(r)
	var text bytes.Buffer
	lines := json.NewEncoder(&text)
	var stale []format.Ino
	queueStale := func() {
		if err := m.copier.Queue(stale); err != nil {
			m.env.Fail(r, "cannot queue files", "the queue", err)
		}
		stale = nil
	}
	isCommand := activity.CauseOf(ctx).Name == "dump" // other commands count their own files
	visit := func(f *inode.File) error {
		if m.inodes.HasStaleTotals(f) || f.State() == inode.Pending && !f.HasTotals() || f.AwaitsRecall() {
			if stale = append(stale, f.Ino); len(stale) == maxStale {
				queueStale()
			}
		}
		wanted := copier.WantedCopies(m.dir.Policy(), f)
		if len(f.Copies) == 0 && len(wanted) == 0 && !f.IsPathless {
			return nil
		}
		late.Add(f)
		idle.add(f)
		s.add(f, wanted)
		text.Reset()
		if err := lines.Encode(&f.Entry); err != nil {
			return err
		}
		if err := checkLine(ctx, text.Bytes()); err != nil {
			m.env.Fail(r, "a dump leaves out an inode: remove some of its xattrs", f.Path(), err)
			s.miss(f.Ino, f.Ino)
			return nil
		}
		s.Entries++
		m.env.Count(r, f.Size)
		if isCommand && f.Type() != unix.S_IFDIR {
			m.env.MeterFor(ctx).Finish(f.Ino, 0, 0)
		}
		_, err := z.Write(text.Bytes())
		return err
	}
	at := inode.Moment{Seq: s.Seq, Seen: s.Start.UnixNano()}
	err = walk{Tasks: m, detail: inode.Whole, report: r, visit: visit, missed: s.miss}.scan(ctx, at)
	queueStale()
	if err == nil {
		err = late.Save()
	}
	s.live.flush()
	s.Uptime, s.End = m.env.Uptime(), m.env.Now()
	err = env.First(err, z.Close())
	s.sum = sum.Sum64()
	return err
}

// settle puts on the metadata device all that any mount had changed when a dump took its Seq. A
// restore takes a file for deleted if the dump lacks it, and it was seen at a smaller Seq.
func (m *Tasks) settle(ctx context.Context) error {
	if err := m.worker.CatchUp(ctx); err != nil {
		return err
	}
	_, err := m.worker.Barrier()
	return err
}

// longLine is a length below which no line reaches a limit of the readers of dumps.
const longLine = 256 << 10

// checkLine fails if a restore would refuse a line.
func checkLine(ctx context.Context, text []byte) error {
	if len(text) < longLine {
		return nil
	}
	var packed bytes.Buffer
	z, err := catalog.NewFrameWriter(&packed)
	if err != nil {
		return err
	}
	_, err = z.Write(text)
	if err := env.First(err, z.Close()); err != nil {
		return err
	}
	return catalog.DecodeDump(ctx, &packed, 1, func(_ *container.Entry, err error) error { return err })
}
