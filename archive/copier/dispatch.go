// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/client"
	"scoutfs/format"
)

// dispatch finds out which destinations some inodes need. It calls no destination.
type dispatch struct {
	*Copier
	report *env.Report
	group  string  // the group of the jobs that the dispatch makes
	backup *backup // nil in an agent

	now    map[string][]format.Ino // keyed by destination; "" has the entries of directories that have moved
	later  agenda
	held   []*state.Job
	places map[format.Ino]string // the known places of directories, see followMove
	moved  []format.Ino

	requests map[string][]format.Ino // the recalls that gateways ask for, keyed by the destination to try first
}

// run returns the jobs that are due now, which the worker holds. It queues the others.
func (d *dispatch) run(ctx context.Context, inos []format.Ino) ([]*state.Job, error) {
	if err := d.dir.LoadPolicy(); err != nil { // see fullpass.go
		return nil, err
	}
	d.now, d.later, d.places = make(map[string][]format.Ino), agenda{}, map[format.Ino]string{format.RootIno: ""}
	var seen []*inode.File
	weight := 0
	for f, err := range d.inodes.Each(inos, inode.Planning) {
		if ctx.Err() != nil {
			return d.held, ctx.Err()
		}
		if err == nil {
			err = d.followMove(f)
		}
		if err != nil {
			d.inodes.Report(d.report, f.Ino, err)
			d.later.postpone(d.dir.Policy(), "", d.env.Now().Add(retryFile), f.Ino)
			continue
		}
		d.noteRequest(f)
		if d.backup == nil { // a command has not watched the file, which may have been changing for days
			d.inodes.MarkOutdated(f)
		}
		// A backup does the work at once, and its rounds mark the file afterwards.
		if hasWork := d.plan(f); !hasWork || d.backup == nil {
			seen, weight = append(seen, f), weight+f.Weight()
		}
		if len(seen) >= minBatch || weight > roundMemory {
			d.update(seen, d.report)
			seen, weight = nil, 0
		}
	}
	d.update(seen, d.report)
	for to := range d.now {
		if err := d.hold(to); err != nil {
			return d.held, err
		}
	}
	if err := d.later.publish(d.worker); err != nil {
		return d.held, err
	}
	if err := d.queueRequests(); err != nil {
		return d.held, err
	}
	return d.held, d.markPlaces()
}

func (c *Copier) update(files []*inode.File, r *env.Report) {
	inode.Together(c.inodes, files, func(t *inode.Table, _ int, f *inode.File) { c.marked(f, t.Update(f), r) })
}

func (c *Copier) settle(files []*inode.File, r *env.Report) {
	c.inodes.SettleAll(files, func(f *inode.File, err error) { c.marked(f, err, r) })
}

func (c *Copier) marked(f *inode.File, err error, r *env.Report) {
	if err != nil {
		c.env.Fail(r, "cannot record the state of a file: the next dump tries again", f.Path(), err)
	}
}

// plan reports whether a destination has work to do now.
func (d *dispatch) plan(f *inode.File) (hasWork bool) {
	p, anyAge := d.dir.Policy(), d.backup != nil && d.backup.anyAge
	if d.awaitsDrain(f) && (d.backup == nil || !d.backup.isDrained) {
		return false
	}
	for _, want := range WantedCopies(p, f) {
		switch action, until := actionFor(d.env, f, want, anyAge); action {
		case noAction:
		case awaitAge:
			d.later.postpone(p, want.To, until, f.Ino)
		default:
			d.now[want.To], hasWork = append(d.now[want.To], f.Ino), true
			if action == writeData && d.backup != nil {
				d.env.Meter.Expect(want.To, f.Ino, f.DataBytes())
			}
		}
	}
	if at, ok := nextRule(d.env, p, f); ok {
		d.later.postpone(p, "", at, f.Ino)
	}
	if anyAge && f.Differs() && !hasWork {
		d.env.Fail(d.report, "a file is damaged", f.Path(), f.DamageError())
	}
	return hasWork
}

func (d *dispatch) hold(to string) error {
	jobs, err := d.worker.Hold(state.JobSpec{Kind: state.CopyJob, Group: d.group, Due: d.env.Now(), Destination: to},
		d.now[to])
	d.held, d.now[to] = append(d.held, jobs...), nil
	return err
}

// followMove queues the entries of a directory that has moved, since rules with a path may treat
// them differently now. The index has only the directory itself.
//
// The place of a directory is a checksum of its entry and of its parent's place, so it changes with
// each rename of the directory or of one above. The mark has the place, and the stable sequence
// number at a moment after the entries were put into a job.
func (d *dispatch) followMove(f *inode.File) error {
	if f.Type() != unix.S_IFDIR || len(f.Links) == 0 || !hasPathRule(d.dir.Policy()) {
		return nil
	}
	parent := f.Links[0].Dir
	if _, ok := d.places[parent]; !ok {
		mark, err := d.env.Volume.GetXattr(parent, inode.PlaceMark)
		if env.Ignore(err, unix.ENODATA, unix.ESTALE) != nil {
			return err
		}
		if d.places[parent] = ""; !strings.HasSuffix(string(mark), firstPlace) {
			d.places[parent], _, _ = strings.Cut(string(mark), " ")
		}
	}
	place := placeOf(f, d.places[parent])
	marked, seqText, _ := strings.Cut(f.Place, " ")
	seq, _ := strconv.ParseUint(seqText, 10, 64)
	if marked == place && (d.backup == nil || !d.backup.mayMiss(f.Ino, seq)) {
		return nil
	}
	err := d.env.Volume.ReadDir(f.Ino, func(e client.DirEntry) error {
		if d.now[""] = append(d.now[""], e.Ino); len(d.now[""]) >= d.batch() {
			return d.hold("")
		}
		return nil
	})
	if err != nil {
		return env.IgnoreGone(err)
	}
	if d.places[f.Ino] = place; marked != place {
		d.moved = append(d.moved, f.Ino)
	}
	if d.backup != nil {
		d.backup.listed[f.Ino] = true
	}
	return nil
}

func placeOf(dir *inode.File, parentPlace string) string {
	return fmt.Sprintf("%016x", xxhash.Sum64String(fmt.Sprintln(parentPlace, dir.Links[0].Dir, dir.Pos)))
}

// firstPlace stands for the sequence number in a mark from a full pass. The pass meets directories
// in any order, so for its subdirectories a directory with such a mark has the empty place.
const firstPlace = " first"

// placeFirst marks a directory whose entries a full pass examines, so that no agent queues them
// all. A directory that has changed since the sequence number stable may have moved during the
// pass.
func (c *Copier) placeFirst(dir *inode.File, stable uint64) error {
	if len(dir.Links) == 0 || dir.Place != "" || dir.MetaSeq > stable {
		return nil
	}
	err := c.env.Volume.SetHidden(dir.Ino, inode.PlaceMark, placeOf(dir, "")+firstPlace, unix.XATTR_CREATE)
	// Without the mark, the next change of the directory queues its entries.
	return env.Wrap(env.Ignore(env.IgnoreGone(err), unix.EEXIST, unix.EIO), "mark directory %d", dir.Ino)
}

func (d *dispatch) markPlaces() error {
	if len(d.moved) == 0 {
		return nil
	}
	seq, err := d.env.Volume.StableSeq()
	if err != nil {
		return err
	}
	for _, ino := range d.moved {
		mark := fmt.Sprint(d.places[ino], " ", seq)
		if err := env.IgnoreGone(d.env.Volume.SetHidden(ino, inode.PlaceMark, mark, 0)); err != nil {
			// Its next change queues its entries again.
			d.env.Fail(d.report, "cannot record the place of a directory", fmt.Sprint("inode ", ino), err)
		}
	}
	return nil
}
