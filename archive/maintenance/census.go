// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"scoutfs/archive/activity"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// Census is the result of the command audit. A file with several names counts once.
type Census struct {
	Time time.Time `json:"time"` // when it began
	Sum
	Empty    Sum `json:"empty"`      // the files without data, which need no copy
	Excluded Sum `json:"no_archive"` // the files whose rule asks for no copy
	// Independent has the other files, by the number of their good copies on different media.
	Independent  []Sum                     `json:"independent_copies"`
	Destinations []*GoodCopies             `json:"destinations"`
	Exceptions   map[inode.Shortfall]int64 `json:"exceptions"` // the files for each reason
	IsGood       bool                      `json:"ok"`
}

// GoodCopies are the files whose present data one destination has.
type GoodCopies struct {
	Destination string `json:"destination"`
	Sum
	Oldest time.Time `json:"oldest_verification,omitzero"`
	// TrustsUploads says that an upload counts as a verification there.
	TrustsUploads bool `json:"trusts_uploads,omitempty"`
}

// Exception is a reason why a file is not safe. One that concerns whole destinations, or inodes
// that cannot be read, has no path.
type Exception struct {
	Reason       inode.Shortfall `json:"exception"`
	Destinations []string        `json:"destinations,omitempty"`
	Path         string          `json:"path,omitempty"`
	RawPath      []byte          `json:"path_base64,omitempty"`
	Ino          format.Ino      `json:"ino,omitempty"`
	Detail       string          `json:"detail,omitempty"`
}

const (
	// censusMemory is the bytes for each map of a listing or of a bill.
	censusMemory = 8 << 20
	// maxAnswers is how many answers of a store about single objects are remembered.
	maxAnswers = 1 << 16
)

// census is one run of [Tasks.Census].
type census struct {
	*Tasks
	Census
	report func(*Exception) error
	stocks []*stock // in the order of the policy's names
}

// stock is what one destination has.
type stock struct {
	target
	GoodCopies
	medium    destination.Medium
	segments  destination.SegmentCounts
	sizes     map[string]int64 // of the objects that the listing does not show whole
	readBacks destination.ReadBacks

	err      error    // why no copy there counts
	isNeeded bool     // err has cost a file a copy
	twins    []string // the earlier destinations on the same medium in which a file needs a copy too
}

// Census finds out whether the files at and below the paths have the copies that their rules ask
// for. It lists the destinations, reads no copy, and marks no file. The worker may be nil on a
// read-only mount.
func (m *Tasks) Census(ctx context.Context, paths []string, report func(*Exception) error) (*Census, error) {
	if _, err := m.findTops(paths); err != nil { // a typing error must not wait for the listings
		return nil, err
	}
	c := &census{Tasks: m, report: report}
	c.Time, c.Exceptions, c.Independent = m.env.Now(), make(map[inode.Shortfall]int64), []Sum{}
	for _, name := range m.dir.Policy().Names() {
		s := &stock{name: name, shared: m.censusSpace(), Destination: name}
		defer s.shared.Close()
		c.stocks, c.Destinations = append(c.stocks, s), append(c.Destinations, &s.GoodCopies)
	}
	if err := c.catchUp(ctx); err != nil {
		return nil, err
	}
	env.SideBySide(len(c.stocks), c.stocks, func(_ int, s *stock) { s.err = c.list(ctx, s) })
	var failure error
	err := m.scanTops(ctx, paths, func(path string, f *inode.File) error { return c.judge(ctx, path, f) },
		func(first, last format.Ino) {
			c.Exceptions[inode.Unexamined]++
			e := &Exception{Reason: inode.Unexamined, Ino: first, Detail: fmt.Sprint("inode ", first)}
			if last > first {
				e.Detail += " and later ones"
			}
			failure = env.First(failure, report(e))
		})
	if err := cmp.Or(err, failure, ctx.Err()); err != nil {
		return nil, err
	}
	c.IsGood = len(c.Exceptions) == 0
	return &c.Census, c.reportStocks()
}

// catchUp brings into the view what programs of any mount have changed so far.
func (c *census) catchUp(ctx context.Context) error {
	if c.worker == nil {
		c.env.Log.Warn("the audit of a read-only mount may miss the changes of the last 10 seconds: " +
			"use a writable mount to include them")
		return nil
	}
	if err := c.env.FlushPages(); err != nil { // stores to a mapping make a new version
		return err
	}
	return c.settle(ctx)
}

func (m *Tasks) censusSpace() *spill.Space {
	o := m.env.Spill
	o.Memory = cmp.Or(o.Memory, censusMemory)
	return spill.New(o).OrMemory()
}

// list fails unless the volume can rely on a destination.
func (c *census) list(ctx context.Context, s *stock) (err error) {
	s.store, s.audit, err = c.askAudited(ctx, s.name, s.shared, destination.Question{IsDry: true})
	if err != nil {
		return err
	}
	s.covered, s.medium = s.audit.Objects, c.destinations.Medium(s.name)
	s.TrustsUploads = s.store.Traits().TrustsUploads && !s.medium.VerifiesLater
	s.segments, err = s.store.CountSegments(ctx, s.covered)
	return err
}

// judge counts a file, and reports its exceptions.
func (c *census) judge(ctx context.Context, path string, f *inode.File) error {
	c.add(f.Size)
	if !f.HasData() {
		c.Empty.add(f.Size)
		return nil
	}
	var found, spare findings // spare are about the copies that the rule does not ask for
	var apart, needed []*stock
	for _, s := range c.stocks {
		why := s.judge(ctx, f)
		switch isNeeded := f.Rule.Rank(s.name) >= 0; {
		case why != "" && isNeeded:
			found.add(why, s)
		case why != "":
			spare.add(why, s)
		case isNeeded:
			if twin := s.twinAmong(needed); twin != nil {
				found.add(inode.SameMedium, s)
				s.noteTwin(twin.name)
			}
			needed = append(needed, s)
		}
		if why == "" && s.twinAmong(apart) == nil {
			apart = append(apart, s)
		}
	}
	isExcluded := f.Rule != nil && f.Rule.NoArchive
	if isExcluded && f.Offline == 0 {
		c.Excluded.add(f.Size)
	} else {
		for len(c.Independent) <= len(apart) {
			c.Independent = append(c.Independent, Sum{})
		}
		c.Independent[len(apart)].add(f.Size)
		if len(apart) == 0 && len(found) == 0 { // offline data needs a copy, whatever its rule says
			found = spare
		}
	}
	if f.Differs() {
		found = append(found, finding{reason: inode.BadData})
	}
	return c.reportFile(path, f.Ino, found)
}

// finding is one reason, with the destinations for which a file has it.
type finding struct {
	reason inode.Shortfall
	stocks []*stock
}

type findings []finding

func (list *findings) add(why inode.Shortfall, s *stock) {
	i := slices.IndexFunc(*list, func(x finding) bool { return x.reason == why })
	if i < 0 {
		i, *list = len(*list), append(*list, finding{reason: why})
	}
	(*list)[i].stocks = append((*list)[i].stocks, s)
}

// reportFile leaves the faults of whole destinations to reportStocks.
func (c *census) reportFile(path string, ino format.Ino, found findings) error {
	for _, x := range found {
		c.Exceptions[x.reason]++
		e := &Exception{Reason: x.reason, Ino: ino}
		for _, s := range x.stocks {
			e.Destinations = append(e.Destinations, s.name)
			s.isNeeded = s.isNeeded || x.reason == inode.Unavailable
		}
		if x.reason == inode.Unavailable || x.reason == inode.SameMedium {
			continue
		}
		e.Path = filepath.Join(c.env.Volume.Dir(), path)
		e.RawPath = activity.Raw(e.Path)
		if err := c.report(e); err != nil {
			return err
		}
	}
	return nil
}

func (c *census) reportStocks() (err error) {
	for _, s := range c.stocks {
		if s.isNeeded {
			e := &Exception{Reason: inode.Unavailable, Destinations: []string{s.name}, Detail: s.err.Error()}
			err = env.First(err, c.report(e))
		}
		for _, twin := range s.twins {
			err = env.First(err, c.report(&Exception{Reason: inode.SameMedium, Destinations: []string{twin, s.name}}))
		}
		err = cmp.Or(err, s.shared.Err())
	}
	return err
}

// twinAmong returns a destination that is not known to fail independently of s, or nil.
func (s *stock) twinAmong(others []*stock) *stock {
	for _, other := range others {
		if !s.medium.IsApartFrom(other.medium) {
			return other
		}
	}
	return nil
}

func (s *stock) noteTwin(name string) {
	if !slices.Contains(s.twins, name) {
		s.twins = append(s.twins, name)
	}
}

// judge counts the good copy of a file, or says why there is none. After a failure it asks the
// store no more, since each further question might take minutes.
func (s *stock) judge(ctx context.Context, f *inode.File) inode.Shortfall {
	c, why := f.ShortfallAt(s.name)
	if why == "" && s.err == nil {
		why, s.err = s.confirm(ctx, f, c)
	}
	switch {
	case c != nil && s.err != nil:
		return inode.Unavailable
	case why != "":
		return why
	}
	s.add(f.Size)
	if at := time.Unix(c.Verified, 0); s.Oldest.IsZero() || at.Before(s.Oldest) {
		s.Oldest = at
	}
	return ""
}

// confirm looks for the object of a copy as a dump does, and for its read-back as a release does.
func (s *stock) confirm(ctx context.Context, f *inode.File, c *container.Copy) (_ inode.Shortfall, err error) {
	if s.sizes == nil || len(s.sizes)+len(s.readBacks) > maxAnswers {
		s.sizes, s.readBacks = make(map[string]int64), destination.ReadBacks{}
	}
	end := neededSize(f, c)
	if isWhole, hasShrunk := s.looksWhole(c.Object, end, s.segments); !isWhole { // it may be new
		if _, isKnown := s.sizes[c.Object]; !isKnown {
			s.sizes[c.Object], err = s.sizeLeft(ctx, c.Object, hasShrunk)
		}
		if s.sizes[c.Object] < end || err != nil {
			return inode.LostObject, err
		}
	}
	if !s.medium.VerifiesLater {
		return "", nil
	}
	switch isRead, err := s.readBacks.Of(ctx, s.store, c); {
	case env.IsGone(err): // the read-back has failed
		return inode.BadCopy, nil
	case !isRead:
		return inode.NotReadBack, err
	}
	return "", nil
}
