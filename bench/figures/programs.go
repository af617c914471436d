// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"os"

	"scoutfs/bench"
)

const (
	// slowdownLimit is the greatest multiple of the release's time that passes. It lies halfway to
	// a slowdown of two times, so that noise neither fails an equal program nor hides that
	// slowdown.
	slowdownLimit = 1.5
	// A row that exceeds this share of its limit gets more series, up to maxSeries.
	doubtfulShare = 0.85
	maxSeries     = 5
)

// programRows are the rows of the part programs. All but the last select what it compares with.
var programRows = []string{"release", "ext4", "moosefs", "moves"}

// rival is a file system that a mount of this build is compared with.
type rival struct {
	name  string
	place *workplace
}

const theRelease = "the release"

// programs runs ordinary programs on a volume's only mount, and on a mount that does not lead.
func (f *figures) programs(ctx context.Context) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	if err := f.openToUser(&undo); err != nil {
		return err
	}
	loads, err := f.programLoads(ctx)
	if err == nil {
		err = f.programsOn(ctx, loads, false)
	}
	if err == nil {
		err = f.programsOn(ctx, loads, true)
	}
	if err == nil && f.wantsRow("moves") {
		err = f.moves(ctx)
	}
	return err
}

func (f *figures) programsOn(ctx context.Context, loads []programLoad, isMember bool) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	ours, err := f.volumeWorkplace(ctx, &undo, isMember)
	if err != nil {
		return err
	}
	rivals, err := f.rivals(ctx, &undo, isMember)
	if err != nil || len(rivals) == 0 {
		return err
	}
	for _, l := range loads {
		what := l.what + ", alone"
		if isMember {
			what = l.what + ", in a cluster"
		}
		sides := []side{f.programSide(l, ours)}
		for _, r := range rivals {
			sides = append(sides, f.programSide(l, r.place))
		}
		if err := f.compareTimes(ctx, what, slowdownLimit, rivals, sides); err != nil {
			return err
		}
	}
	return nil
}

// rivals mounts the selected file systems, the release first. ext4 is the rival of a lone mount,
// and MooseFS that of a cluster.
func (f *figures) rivals(ctx context.Context, undo *cleanups, isMember bool) (all []rival, err error) {
	if old := f.release(); f.wantsRow("release") && old != nil {
		w, err := old.volumeWorkplace(ctx, undo, isMember)
		if err != nil {
			return nil, err
		}
		all = append(all, rival{theRelease, w})
	}
	var name, root, other string
	switch {
	case !isMember && f.wantsRow("ext4"):
		name = "ext4"
		root, err = f.mountExt4(ctx, undo, sparseData)
		other = root
	case isMember && f.wantsRow("moosefs") && f.hasMooseFS():
		name = "MooseFS"
		root, other, err = f.mountMooseFS(ctx, undo)
	}
	if name == "" || err != nil {
		return all, err
	}
	w, err := f.furnish(ctx, root, other)
	return append(all, rival{name, w}), err
}

func (f *figures) volumeWorkplace(ctx context.Context, undo *cleanups, isMember bool) (*workplace, error) {
	leader, err := f.mountOnLoops(ctx, undo, "")
	if err != nil {
		return nil, err
	}
	if !isMember {
		return f.furnish(ctx, leader.dir, leader.dir, leader)
	}
	member, err := leader.join(ctx, undo)
	if err != nil {
		return nil, err
	}
	return f.furnish(ctx, member.dir, leader.dir, member)
}

// join adds a mount without a quorum slot.
func (d *daemon) join(ctx context.Context, undo *cleanups) (*daemon, error) {
	member := *d
	member.dir += "-member"
	member.client = true
	if err := errors.Join(os.Mkdir(member.dir, 0o755), member.mount(ctx, 0)); err != nil {
		return nil, err
	}
	undo.add(member.umount)
	return &member, nil
}

// programSide makes a side of a load. What a load leaves to the background finishes outside of the
// measured time of any side.
func (f *figures) programSide(l programLoad, w *workplace) side {
	isWarm := false
	return func(ctx context.Context) (s sample, err error) {
		switch {
		case l.prepare != nil:
			err = errors.Join(l.prepare(ctx, w), syncAll(w.dir))
		case !isWarm:
			err = errors.Join(l.run(ctx, w), syncAll(w.dir))
			isWarm = true
		}
		if err == nil {
			s.rate, err = measureRate(func() (int, error) { return 1, l.run(ctx, w) })
		}
		if err == nil && l.prepare != nil {
			err = errors.Join(syncAll(w.elsewhere), f.newLoads(w.daemons...).quiesce(ctx, w.dir))
		}
		return s, err
	}
}

// compareTimes adds a row for each rival. The first side is ours. The value is the median of the
// ratios of single rounds, whose sides meet the same load of the machine.
func (f *figures) compareTimes(ctx context.Context, what string, limit float64, rivals []rival, sides []side) error {
	ms := make([][]float64, len(sides))
	for range maxSeries {
		s, err := f.interleave(ctx, what, 1, sides...)
		if err != nil {
			return err
		}
		for i := range s {
			ms[i] = append(ms[i], each(s[i], func(s sample) float64 { return 1e3 / s.rate })...)
		}
		if rivals[0].name != theRelease || middle(ratios(ms[0], ms[1])) <= doubtfulShare*limit {
			break
		}
	}
	for i, r := range rivals {
		row := f.most("programs, "+what+", against "+r.name, bench.Number(middle(ms[0]))+" ms",
			bench.Number(middle(ms[i+1]))+" ms", middle(ratios(ms[0], ms[i+1])), limit, "")
		row.ratio(what, "the time of "+r.name, " ms", ms[0], ms[i+1])
		if r.name != theRelease {
			row.json.AtLeast = true
			row.json.Goal = noGoal
		}
	}
	return nil
}
