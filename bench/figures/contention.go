// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"scoutfs/bench"
)

// contention measures mounts that want the same locks.
type contention struct {
	*figures
	mounts   []*daemon
	runtime  time.Duration // how long one side runs
	hasAgent bool          // the daemons never become quiet
	dirs     int           // made so far
	longest  []float64     // call of three mounts that contend, in each round; milliseconds
}

// contentionRows are the measurements of the part, each for a number of mounts.
var contentionRows = []struct {
	name    string
	measure func(c *contention, ctx context.Context, mounts int) error
}{
	{"separate", pattern{"create files in directories that one mount made", 0.85, false, createApart}.measure},
	{"tar", (*contention).untar},
	{"shared", pattern{"create files in one directory", 0.4, true, createTogether}.measure},
	{"ls", pattern{"one creates files while the others run `ls -l` there", 0.4, true, createAndList}.measure},
	{"direct", pattern{"write directly to separate parts of one file", 0.8, false, writeParts}.measure},
	{"answers", answers{"wait for each other, one create at a time", createInOrder}.measure},
	{"polls", answers{"poll for each other's file, one create at a time", createAfterPolling}.measure},
	{"elsewhere", (*contention).elsewhere},
	{"agent", (*contention).agent},
}

func (f *figures) contention(ctx context.Context) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	c := &contention{
		figures: f, runtime: time.Duration(f.size(2000, 250)) * time.Millisecond, longest: make([]float64, f.Rounds),
	}
	f.sizes("devices with 0.2 ms of latency, and %s ms for each load", int(c.runtime.Milliseconds()))
	if c.mounts, err = f.slowCluster(ctx, &undo, 3); err != nil {
		return err
	}
	for _, row := range contentionRows {
		for mounts := 2; mounts <= 3 && f.wantsRow(row.name); mounts++ {
			if err := row.measure(c, ctx, mounts); err != nil {
				return err
			}
		}
	}
	if worst := slices.Max(c.longest); worst > 0 {
		const what = "the longest call while 3 mounts contend in the loads above"
		f.most("contention, "+what, bench.Number(worst)+" ms", "", worst, 350, " ms").plain(what,
			"ms in the slowest round", c.longest...)
	}
	return nil
}

// newDirs has the first mount make directories, and returns the path of one for each mount.
func (c *contention) newDirs(mounts int, shared bool) (paths []string, err error) {
	for i, d := range c.mounts[:mounts] {
		if i == 0 || !shared {
			c.dirs++
			if err := os.Mkdir(filepath.Join(c.mounts[0].dir, fmt.Sprint(c.dirs)), 0o755); err != nil {
				return nil, err
			}
		}
		paths = append(paths, filepath.Join(d.dir, fmt.Sprint(c.dirs)))
	}
	return paths, nil
}

// counted runs fn, which returns the number of its calls, and adds the commits to its sample.
func (c *contention) counted(ctx context.Context, fn func() (sample, int, error)) (sample, error) {
	for _, d := range c.mounts {
		if err := syncAll(d.dir); err != nil {
			return sample{}, err
		}
		if c.hasAgent {
			continue
		}
		if err := d.waitQuiet(ctx); err != nil {
			return sample{}, err
		}
	}
	before, err := commitsOf(c.mounts)
	if err != nil {
		return sample{}, err
	}
	s, calls, err := fn()
	if err != nil {
		return sample{}, err
	}
	after, err := commitsOf(c.mounts)
	s.commits = 1000 * float64(after-before) / float64(calls)
	return s, err
}

// run makes a side of the programs that prepare gives to so many mounts.
func (c *contention) run(mounts int, prepare preparation) side {
	return func(ctx context.Context) (s sample, err error) {
		var undo cleanups
		defer func() { err = errors.Join(err, undo.run()) }()
		programs, err := prepare(c, &undo, mounts)
		if err != nil {
			return s, err
		}
		return c.counted(ctx, func() (sample, int, error) { return race(c.runtime, programs) })
	}
}

// rateRow adds the ratio of the rates of two sides.
func (c *contention) rateRow(what, of string, goal float64, ours, theirs []sample) {
	a, b := median(ours, rateOf), median(theirs, rateOf)
	c.least("contention, "+what, bench.Number(a)+"/s", bench.Number(b)+"/s", a/b, goal, "").
		ratio(what, of, "/s", each(ours, rateOf), each(theirs, rateOf))
}

func (c *contention) commitsRow(what string, s []sample) {
	commits := func(s sample) float64 { return s.commits }
	c.most("contention, "+what+": commits", bench.Number(median(s, commits)), "", median(s, commits), 5, "").
		plain(what, "commits for 1,000 calls", each(s, commits)...)
}

// pattern is a load whose rate on several mounts is compared with that on one.
type pattern struct {
	what        string
	goal        float64
	withCommits bool
	prepare     preparation
}

func (p pattern) measure(c *contention, ctx context.Context, mounts int) error {
	what := fmt.Sprintf("%d mounts: %s", mounts, p.what)
	s, err := c.interleave(ctx, what, 1, c.run(mounts, p.prepare), c.run(1, p.prepare))
	if err != nil {
		return err
	}
	c.rateRow(what, "the rate of one mount", p.goal, s[0], s[1])
	if p.withCommits {
		c.commitsRow(what, s[0])
	}
	for round := range s[0] {
		if mounts == 3 {
			c.longest[round] = max(c.longest[round], s[0][round].longest/1e3)
		}
	}
	return nil
}

func (c *contention) untar(ctx context.Context, mounts int) error {
	archive, files := filepath.Join(c.dir, "contention.tar"), c.size(4000, 250)
	if err := sourceTar(archive, files); err != nil {
		return err
	}
	extract := func(mounts int) side {
		return func(ctx context.Context) (sample, error) {
			dirs, err := c.newDirs(mounts, false)
			if err != nil {
				return sample{}, err
			}
			return c.counted(ctx, func() (sample, int, error) {
				rate, err := measureRate(func() (int, error) {
					return mounts * files, atOnce(dirs, func(dir string) error {
						return errors.Join(runCommand(ctx, "tar", "-xf", archive, "-C", dir), syncAll(dir))
					})
				})
				return sample{rate: rate}, mounts * files, err
			})
		}
	}
	what := fmt.Sprintf("%d mounts: `tar -x` in directories that one mount made", mounts)
	s, err := c.interleave(ctx, what, 1, extract(mounts), extract(1))
	if err == nil {
		c.rateRow(what, "the rate of one mount", 0.85, s[0], s[1])
	}
	return err
}

// answers is a load that gains nothing by turns. Its rate is compared with that without them.
type answers struct {
	what    string
	prepare preparation
}

func (a answers) measure(c *contention, ctx context.Context, mounts int) error {
	with := c.run(mounts, a.prepare)
	without := func(ctx context.Context) (s sample, err error) {
		return s, withOption(c.mounts, "lock_turn_ms", "0", func() error {
			s, err = with(ctx)
			return err
		})
	}
	what := fmt.Sprintf("%d mounts: %s", mounts, a.what)
	s, err := c.interleave(ctx, what, 1, with, without)
	if err == nil {
		c.rateRow(what, "the rate with `lock_turn_ms=0`", 0.85, s[0], s[1])
	}
	return err
}

// elsewhere measures what a contended directory costs other work of a mount. On both sides all
// mounts create files, so that the other work has to share the processors alike.
func (c *contention) elsewhere(ctx context.Context, mounts int) error {
	what := fmt.Sprintf("%d mounts: cached `stat` elsewhere while all create files in one directory", mounts)
	s, err := c.interleave(ctx, what, 1, c.run(mounts, statBeside(createTogether)),
		c.run(mounts, statBeside(createApart)))
	if err == nil {
		c.rateRow(what, "the rate while they create files in separate directories", 0.85, s[0], s[1])
	}
	return err
}

// agent measures writers while the archive's agent copies their files on the last of the mounts. It
// has a volume of its own, so that the agent has no older files to copy.
func (c *contention) agent(ctx context.Context, mounts int) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	c = &contention{figures: c.figures, runtime: 2 * c.runtime, hasAgent: true}
	if c.mounts, err = c.slowCluster(ctx, &undo, mounts); err != nil {
		return err
	}
	target, err := os.MkdirTemp(c.dir, "archive-")
	if err != nil {
		return err
	}
	undo.add(func() error { return os.RemoveAll(target) })
	dir := c.mounts[mounts-1].dir
	if err := runCommand(ctx, c.Scoutfs, "archive", "init", "--to", target, dir); err != nil {
		return err
	}
	if err := runCommand(ctx, "sed", "-i", `s/^wait = .*/wait = "1s"/`,
		dir+"/.scoutfs-archive/policy.toml"); err != nil {
		return err
	}
	agent := exec.CommandContext(ctx, c.Scoutfs, "archive", "run", dir)
	if err := agent.Start(); err != nil {
		return err
	}
	undo.add(func() error { return errors.Join(agent.Process.Signal(os.Interrupt), agent.Wait()) })
	what := fmt.Sprintf("%d mounts: one runs an archive agent while the others write files of 4 KiB", mounts)
	s, err := c.interleave(ctx, what, 1, c.run(mounts-1, writeApart))
	if err == nil {
		c.commitsRow(what, s[0])
	}
	return err
}
