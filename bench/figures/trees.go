// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"scoutfs/bench"
)

// treeRows are the rows of the part trees. The row in is a part of the row small.
var treeRows = []string{"in", "small", "large", "array"}

// treePlace is a file system that trees are moved to and from.
type treePlace struct {
	name    string
	dir     string
	program string    // precedes cp, rm and tar
	daemons []*daemon // the first one serves dir
}

// treeLoad has scripts for sh. $S is the program and $P the place. $T has the originals, and $O
// gets what is copied out. Both are on another ext4. The user runs the measured script.
type treeLoad struct {
	what                string
	goal                float64 // the greatest multiple of the time of ext4
	isCold              bool
	prepare, run, check string // only run is measured
}

// $N differs in each round: ext4 is slow to make files where it has just removed some.
var smallTreeLoads = []treeLoad{
	{"copy a tree in", 0.6, false, `tar -c -C "$T" src | wc -c`, `$S cp -a "$T/src" "$P/in$N"`, `diff -r "$T/src" "$P/in$N"`},
	{"copy a cold tree out", 0.7, true, "", `$S cp -a "$P/in$N" "$O/$N"`, `diff -r "$T/src" "$O/$N"`},
	{"extract a tar file", noGoal, false, `mkdir "$P/x$N"; chown --reference="$P" "$P/x$N"; cksum "$T/tar"`,
		`$S tar -xf "$T/tar" -C "$P/x$N"`, `diff -r "$T/src" "$P/x$N/src"`},
	{"pack a cold tree", noGoal, true, `rm -f "$O/tar"`, `$S tar -cf "$O/tar" -C "$P/x$N" src`, `tar -df "$O/tar" -C "$P/x$N"`},
	{"remove a cold tree", 1, true, "", `$S rm -r "$P/in$N"`, `test ! -e "$P/in$N"`},
}

// treeRun is the state of the part.
type treeRun struct {
	*figures
	isGate  bool // a row that misses its limit fails a build, so it gets more rounds
	outside string
	places  []treePlace // ext4, the only mount of a volume, and others
}

// trees compares scoutfs cp, rm and tar with the ordinary programs on ext4 and MooseFS.
func (f *figures) trees(ctx context.Context) (err error) {
	if f.wantsRow("small") {
		err = f.smallTrees(ctx, smallTreeLoads)
	} else if f.wantsRow("in") {
		err = f.smallTrees(ctx, smallTreeLoads[:1])
	}
	if err == nil && f.wantsRow("large") {
		err = f.largeFile(ctx)
	}
	if err == nil && f.wantsRow("array") {
		err = f.coldTreeOnArray(ctx)
	}
	return err
}

func (f *figures) newTreeRun(ctx context.Context, undo *cleanups) (*treeRun, error) {
	if err := f.openToUser(undo); err != nil {
		return nil, err
	}
	program := f.dir + "/scoutfs" // for the user
	if err := runCommand(ctx, "install", f.Scoutfs, program); err != nil {
		return nil, err
	}
	d, ext4, err := f.mountPair(ctx, undo, sparseData)
	if err != nil {
		return nil, err
	}
	outside, err := f.mountExt4(ctx, undo, sparseData)
	places := []treePlace{{name: "ext4", dir: ext4}, {"one mount", d.dir, program, []*daemon{d}}}
	return &treeRun{figures: f, outside: outside, places: places}, err
}

func (f *figures) smallTrees(ctx context.Context, loads []treeLoad) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	r, err := f.newTreeRun(ctx, &undo)
	if err != nil {
		return err
	}
	r.isGate = f.Short && len(loads) == 1
	leader, err := f.mountOnLoops(ctx, &undo, "")
	if err != nil {
		return err
	}
	member, err := leader.join(ctx, &undo)
	if err != nil {
		return err
	}
	r.places = append(r.places,
		treePlace{"a mount that does not lead", member.dir, r.places[1].program, []*daemon{member, leader}})
	if len(loads) > 1 && f.hasMooseFS() {
		dir, _, err := f.mountMooseFS(ctx, &undo)
		if err != nil {
			return err
		}
		r.places = append(r.places, treePlace{name: "MooseFS", dir: dir})
	}
	files, err := copyGoTree(ctx, r.outside+"/src", f.size(12_000, 3000))
	if err == nil {
		err = errors.Join(giveToUser(ctx, r.outside+"/src"),
			runCommand(ctx, "tar", "-cf", r.outside+"/tar", "-C", r.outside, "src"))
	}
	f.sizes("%s files of the source tree of Go", files)
	for i := 0; i < len(loads) && err == nil; i++ {
		err = r.compare(ctx, loads[i])
	}
	return err
}

func (f *figures) largeFile(ctx context.Context) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	r, err := f.newTreeRun(ctx, &undo)
	if err != nil {
		return err
	}
	mib := f.size(4096, 64)
	f.sizes("a file of %s MiB", mib)
	// After fstrim, each side writes to blocks that the image has yet to allocate.
	return r.compare(ctx, treeLoad{"copy a large file out", 1, true,
		fmt.Sprintf(`[ $N != 1 ] || seq inf | dd of="$P/large" bs=1M count=%d iflag=fullblock
			rm -f "$T"/*/large; sync -f "$T"; fstrim "$T"`, mib),
		`$S cp "$P/large" "$O/large"`, `cmp "$P/large" "$O/large"`})
}

// coldTreeOnArray runs GNU tar in all places, on devices with latency.
func (f *figures) coldTreeOnArray(ctx context.Context) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	r, err := f.newTreeRun(ctx, &undo)
	if err != nil {
		return err
	}
	program := r.places[1].program
	ext4, ext4Err := f.slowExt4(ctx, &undo, arrayDelay)
	alone, aloneErr := f.slowCluster(ctx, &undo, 1, arrayDelay)
	pair, pairErr := f.slowCluster(ctx, &undo, 2, arrayDelay)
	files, err := copyGoTree(ctx, r.outside+"/src", f.size(3000, 300))
	if err := errors.Join(ext4Err, aloneErr, pairErr, err, giveToUser(ctx, r.outside+"/src")); err != nil {
		return err
	}
	r.places = []treePlace{
		{name: "ext4", dir: ext4}, {"one mount", alone[0].dir, program, alone},
		{"a mount that does not lead", pair[1].dir, program, []*daemon{pair[1], pair[0]}},
	}
	f.sizes("%s files of the source tree of Go, on devices with 1 ms of latency", files)
	return r.compare(ctx, treeLoad{"GNU tar packs a cold tree", 1.0 / 3, true,
		`[ $N != 1 ] || cp -a "$T/src" "$P"; rm -f "$O/tar"`, `tar -cf "$O/tar" -C "$P" src`, `tar -df "$O/tar" -C "$T"`})
}

// compare adds a row for each place except ext4.
func (r *treeRun) compare(ctx context.Context, l treeLoad) error {
	if r.isGate {
		l.goal *= slowdownLimit
	}
	var sides []side
	for _, p := range r.places {
		round := 0
		sides = append(sides, func(ctx context.Context) (sample, error) {
			round++
			return r.measure(ctx, l, p, round)
		})
	}
	ms := func(s sample) float64 { return 1e3 / s.rate }
	s := make([][]sample, len(sides))
	isShort := func(ours []sample) bool { return middle(ratios(each(ours, ms), each(s[0], ms))) > l.goal }
	for series := 0; series == 0 || r.isGate && series < maxSeries && slices.ContainsFunc(s[1:], isShort); series++ {
		more, err := r.interleave(ctx, l.what, 1, sides...)
		if err != nil {
			return err
		}
		for i := range s {
			s[i] = append(s[i], more[i]...)
		}
	}
	times := func(s []sample) string {
		return bench.Number(median(s, ms)) + " ms, CPU " + bench.Number(median(s, cpuOf)/1e3) + " ms"
	}
	for i := 1; i < len(s); i++ {
		what, ours, theirs := l.what+", "+r.places[i].name, each(s[i], ms), each(s[0], ms)
		row := r.most("trees, "+what+", against ext4", times(s[i]), times(s[0]),
			middle(ratios(ours, theirs)), l.goal, "")
		row.ratio(what, "the time of ext4", " ms", ours, theirs)
		if l.goal == noGoal || r.places[i].program == "" {
			row.json.AtLeast = true
			row.json.Goal = noGoal
		}
	}
	return nil
}

// measure runs a load until all of it is durable. The CPU time is that of the command, and that of
// our daemons until their background work is done.
func (r *treeRun) measure(ctx context.Context, l treeLoad, p treePlace, round int) (s sample, _ error) {
	home, err := makeHome(p.dir, "home")
	out, outErr := makeHome(r.outside, p.name)
	sh := func(script string) []string {
		return []string{"env", "-C", "/", "S=" + p.program, "P=" + home, "T=" + r.outside, "O=" + out,
			fmt.Sprint("N=", round), "sh", "-ec", script}
	}
	commit := func() error { return errors.Join(syncAll(p.dir), syncAll(r.outside)) }
	err = errors.Join(err, outErr, runCommand(ctx, sh(l.prepare)...), commit())
	if err == nil && l.isCold {
		err = p.dropCaches(ctx)
	}
	before, timeErr := p.quietTime(ctx)
	if err := errors.Join(err, timeErr); err != nil {
		return s, err
	}
	start := time.Now()
	cpu, err := cpuOfCommands(ctx, nil, asUser(sh(l.run)...))
	err = errors.Join(err, commit())
	s.rate = 1 / time.Since(start).Seconds()
	after, timeErr := p.quietTime(ctx)
	s.cpu = float64((cpu + after - before).Microseconds())
	if err == nil && round == r.Rounds {
		err = runCommand(ctx, sh(l.check)...)
	}
	return s, errors.Join(err, timeErr)
}

// dropCaches empties the caches of the kernel and of our daemon, and loads the programs again.
func (p treePlace) dropCaches(ctx context.Context) (err error) {
	if len(p.daemons) > 0 {
		err = errors.Join(p.daemons[0].umount(), p.daemons[0].mount(ctx, 0))
	}
	return errors.Join(err, runCommand(ctx, "env", "S="+p.program, "sh", "-ec",
		`echo 3 >/proc/sys/vm/drop_caches; for c in cp rm tar; do $S $c --help; done`))
}

func (p treePlace) quietTime(ctx context.Context) (sum time.Duration, err error) {
	for _, d := range p.daemons {
		waitErr := d.waitQuiet(ctx)
		used, timeErr := d.cpuTime()
		err = errors.Join(err, waitErr, timeErr)
		sum += used
	}
	return sum, err
}
