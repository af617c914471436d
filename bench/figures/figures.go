// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package figures measures the figures of doc/reference/performance.md, and compares two programs.
// It serves `scoutfs-bench figures` and `scoutfs-bench compare`.
package figures

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"scoutfs/bench"
	"scoutfs/bench/measure"
)

// Options control the measurements. Directory, Self and Scoutfs are required.
type Options struct {
	Directory string // holds scratch files; must be on ext4, with some ten GiB free
	Self      string // the program that runs jobs, with fio's command line
	Scoutfs   string // the scoutfs program
	Rounds    int    // how often each figure is measured; default 5
	Only      string // comma separated, of [Names]; default all
	Short     bool   // smaller jobs, to test the measurement itself
	Progress  func(string)
	Scale     float64   // multiplies the numbers of files and the sizes of data; default 1
	JSON      io.Writer // gets the results of the finished parts, also after a failure; may be nil
}

// Run measures the ratios that the project promises. It measures the two sides of a ratio
// alternately, and writes a table of medians. It needs root, fio and a loop device. It is no
// test: a figure below its limit is a line of the table, not an error.
func Run(ctx context.Context, w io.Writer, o Options) (err error) {
	if o.Rounds <= 0 {
		o.Rounds = 5
	}
	if o.Progress == nil {
		o.Progress = func(string) {}
	}
	for name := range strings.SplitSeq(o.Only, ",") {
		if name != "" && !slices.Contains(Names(), name) {
			o.Progress(fmt.Sprintf("skipping unknown figure %q: there are %s", name, strings.Join(Names(), ", ")))
		}
	}
	f := &figures{Options: o, sheet: &measure.Sheet{Scale: cmp.Or(o.Scale, 1)}}
	if o.JSON != nil {
		encoder := json.NewEncoder(o.JSON)
		encoder.SetIndent("", "  ")
		defer func() { err = errors.Join(err, encoder.Encode(f.sheet)) }()
	}
	if _, err := exec.LookPath("fio"); err != nil {
		return fmt.Errorf("bench: figures compare with fio: %w", err)
	}
	m := bench.ThisMachine()
	f.sheet.Machine, f.sheet.Load = measure.Machine{CPU: m.CPU, Cores: m.Cores, Kernel: m.Kernel}, m.Load
	dir, err := os.MkdirTemp(o.Directory, "figures-")
	if err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if f.dir, err = filepath.Abs(dir); err != nil { // daemons are found by their whole paths
		return fmt.Errorf("bench: %w", err)
	}
	if _, err := fmt.Fprintf(w, "%s, %s\n\n", time.Now().Format("2006-01-02 15:04"), m); err != nil {
		return err
	}
	for _, s := range figureParts {
		if !f.wants(s.name, "") {
			continue
		}
		o.Progress(s.name)
		if err := f.runPart(ctx, s.name, s.run); err != nil {
			return errors.Join(fmt.Errorf("bench: figures of %s: %w", s.name, err), f.print(w))
		}
	}
	return f.print(w)
}

// runPart measures a part, and adds it to the sheet if it runs to its end.
func (f *figures) runPart(ctx context.Context, name string, run func(*figures, context.Context) error) error {
	first := len(f.rows)
	f.part = newPart(name, f.Rounds)
	if err := run(f, ctx); err != nil {
		return err
	}
	for _, r := range f.rows[first:] {
		f.part.Rows = append(f.part.Rows, r.json)
	}
	f.sheet.Parts = append(f.sheet.Parts, f.part)
	return nil
}

// newPart returns the empty results of a part. Two parts always count as partial, because they
// repeat some of the calls of posix.
func newPart(name string, rounds int) measure.Part {
	return measure.Part{Name: name, Rounds: rounds, Partial: name == "fuse" || name == "data"}
}

var figureParts = []struct {
	name string
	run  func(*figures, context.Context) error
}{
	{"ring", (*figures).ring}, {"engine", (*figures).engine}, {"fuse", (*figures).fuse}, {"data", (*figures).data},
	{"memory", (*figures).memory}, {"cluster", (*figures).cluster}, {"failover", (*figures).failover},
	{"merge", (*figures).merge}, {"syncs", (*figures).syncs},
	{"space", (*figures).space}, {"archive", (*figures).archive}, {"posix", (*figures).posix},
	{"requests", (*figures).requests},
	{"zerocopy", (*figures).zeroCopy}, {"exact", (*figures).exact}, {"checksums", (*figures).checksums},
	{"growth", (*figures).growth}, {"cold", (*figures).cold},
	{"archiver", (*figures).archiver}, {"archiver-memory", (*figures).archiverMemory},
	{"archiver-scan", (*figures).archiverScan}, {"recall", (*figures).recall}, {"restic", (*figures).restic},
	{"contention", (*figures).contention}, {"views", (*figures).views}, {"programs", (*figures).programs},
	{"trees", (*figures).trees}, {"mover", (*figures).mover},
	{largePart, (*figures).large},
}

// Names returns the parts and single rows that [Options.Only] can select.
func Names() (names []string) {
	for _, p := range figureParts {
		names = append(names, p.name)
	}
	for _, row := range posixRowNames() {
		names = append(names, "posix/"+row)
	}
	for _, row := range contentionRows {
		names = append(names, "contention/"+row.name)
	}
	for _, row := range programRows {
		names = append(names, "programs/"+row)
	}
	for _, row := range treeRows {
		names = append(names, "trees/"+row)
	}
	return names
}

// wants reports whether a row of a part is selected; row "" stands for any.
func (f *figures) wants(part, row string) bool {
	for name := range strings.SplitSeq(f.Only, ",") {
		if p, r, _ := strings.Cut(name, "/"); p == part && (r == "" || row == "" || r == row) {
			return true
		}
	}
	return f.Only == "" && part != largePart
}

// wantsRow is wants for a row of the current part, which is partial without that row.
func (f *figures) wantsRow(row string) bool {
	wanted := f.wants(f.part.Name, row)
	f.part.Partial = f.part.Partial || !wanted
	return wanted
}

// figures is the state of a run.
type figures struct {
	Options
	dir   string
	rows  []*figureRow
	sheet *measure.Sheet
	part  measure.Part // the one that is being measured
}

// size is the size of a job in this run: a multiple of its short size, so that it still divides
// into whole directories and batches.
func (f *figures) size(full, short int) int {
	if f.Short {
		return short
	}
	return short * max(1, int(math.Round(float64(full)*f.sheet.Scale/float64(short))))
}

// sizes adds a phrase to the sizes of the current part. The format has %s for each number.
func (f *figures) sizes(format string, numbers ...int) {
	var args []any
	for _, n := range numbers {
		args = append(args, measure.Grouped(n))
	}
	if f.part.Sizes != "" {
		f.part.Sizes += "; "
	}
	f.part.Sizes += fmt.Sprintf(format, args...)
}

// figureRow is a line of the text table, and the same figure for the JSON file.
type figureRow struct {
	what         string
	ours, theirs string
	unit         string
	json         measure.Row
}

// plain names a figure for the JSON file. rounds has its value in each round.
func (r *figureRow) plain(what, unit string, rounds ...float64) {
	r.json.What, r.json.Unit, r.json.Rounds = what, unit, rounds
}

// ratio names a ratio for the JSON file. ours and theirs have its two sides in each round.
func (r *figureRow) ratio(what, of, unit string, ours, theirs []float64) {
	r.plain(what, "times "+of, ratios(ours, theirs)...)
	r.json.Detail = measure.Rounded(middle(ours)) + unit + " against " + measure.Rounded(middle(theirs)) + unit
}

func ratios(ours, theirs []float64) []float64 {
	rounds := make([]float64, len(ours))
	for i := range ours {
		rounds[i] = ours[i] / theirs[i]
	}
	return rounds
}

func (f *figures) print(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	_, err := fmt.Fprintln(t, "figure\tours\tother\tvalue\tmust be\t")
	for _, r := range f.rows {
		verdict, sign := "", "<="
		if !r.json.Met() {
			verdict = "SHORT"
		}
		if r.json.AtLeast {
			sign = ">="
		}
		_, e := fmt.Fprintf(t, "%s\t%s\t%s\t%s%s\t%s %s%s\t%s\n", r.what, r.ours, r.theirs, bench.Number(r.json.Value),
			r.unit, sign, bench.Number(r.json.Goal), r.unit, verdict)
		err = errors.Join(err, e)
	}
	return errors.Join(err, t.Flush())
}

// least adds a row whose value must not be less than limit.
func (f *figures) least(what, ours, theirs string, value, limit float64, unit string) *figureRow {
	r := f.most(what, ours, theirs, value, limit, unit)
	r.json.AtLeast = true
	return r
}

// most adds a row whose value must not be greater than limit.
func (f *figures) most(what, ours, theirs string, value, limit float64, unit string) *figureRow {
	r := &figureRow{what, ours, theirs, unit, measure.Row{Value: value, Goal: limit}}
	f.rows = append(f.rows, r)
	return r
}

// rates adds a row for the ratio of two rates, which must not be less than goal.
func (f *figures) rates(what, against, unit string, goal float64, ours, theirs []sample) {
	a, b := median(ours, rateOf), median(theirs, rateOf)
	f.least(f.part.Name+", "+what+", against "+against, bench.Number(a)+unit, bench.Number(b)+unit, a/b, goal, "").
		ratio(what, "the rate of "+against, unit, each(ours, rateOf), each(theirs, rateOf))
}

// release returns a copy of f that runs the program of the last release. If there is no such
// program, it marks the current part as skipped and returns nil.
func (f *figures) release() *figures {
	old := *f
	if old.Scoutfs = os.Getenv("SCOUTFS_RELEASE"); old.Scoutfs == "" {
		f.Progress("  skipped: SCOUTFS_RELEASE does not name the program of the last release")
		f.part.Partial = true
		return nil
	}
	return &old
}

// sample is one measurement of one side.
type sample struct {
	rate   float64 // operations a second
	cpu    float64 // microseconds of an operation
	lat    float64 // microseconds of an operation, mean
	p50    float64 // the same, median
	allocs float64 // heap allocations of an operation
	reads  float64 // metadata blocks that an operation reads
	growth float64 // how the rate of creates changes from the second tenth of the files to the last

	commits float64 // commits per 1000 operations
	longest float64 // microseconds of the longest operation
}

// side measures once.
type side func(context.Context) (sample, error)

// interleave measures sides alternately and returns the samples of each, one for each round. A
// sample is the mean of several slices, between which the sides alternate too, in reverse order
// every second time: other load of the machine comes in bursts, and should affect all sides.
func (f *figures) interleave(ctx context.Context, what string, slices int, sides ...side) ([][]sample, error) {
	f.Progress("  " + what)
	all := make([][]sample, len(sides))
	for round := range f.Rounds {
		sums := make([]sample, len(sides))
		for slice := range slices {
			for i := range sides {
				if (round+slice)%2 == 1 {
					i = len(sides) - 1 - i
				}
				s, err := sides[i](ctx)
				if err != nil {
					return nil, fmt.Errorf("%s: %w", what, err)
				}
				sums[i].add(s, float64(slices))
			}
		}
		for i := range sides {
			sums[i].rate = 1 / sums[i].rate
			all[i] = append(all[i], sums[i])
		}
	}
	return all, nil
}

// add adds one n-th of x. For rates it adds the inverse.
func (s *sample) add(x sample, n float64) {
	s.rate += 1 / x.rate / n
	s.cpu += x.cpu / n
	s.lat += x.lat / n
	s.p50 += x.p50 / n
	s.allocs += x.allocs / n
	s.reads += x.reads / n
	s.growth += x.growth / n
	s.commits += x.commits / n
	s.longest = max(s.longest, x.longest)
}

// each is one figure of each sample.
func each(s []sample, of func(sample) float64) []float64 {
	v := make([]float64, len(s))
	for i := range s {
		v[i] = of(s[i])
	}
	return v
}

// added is the sum of one figure of two sides, for each round. The second side counts n times.
func added(a, b []sample, n float64, of func(sample) float64) []float64 {
	v := each(a, of)
	for i := range v {
		v[i] += n * of(b[i])
	}
	return v
}

func median(s []sample, of func(sample) float64) float64 { return middle(each(s, of)) }

// middle is the median.
func middle(values []float64) float64 {
	v := slices.Sorted(slices.Values(values))
	if len(v)%2 == 1 {
		return v[len(v)/2]
	}
	return (v[len(v)/2-1] + v[len(v)/2]) / 2
}

func best(s []sample, of func(sample) float64) float64 {
	m := math.Inf(-1)
	for i := range s {
		m = max(m, of(s[i]))
	}
	return m
}

func rateOf(s sample) float64 { return s.rate }
func cpuOf(s sample) float64  { return s.cpu }
func latOf(s sample) float64  { return s.lat }
func p50Of(s sample) float64  { return s.p50 }

// strayAllocs is how many allocations for each operation count as none: the count includes the
// start of a job and the runtime's own work.
const strayAllocs = 0.05

func allocsOf(s sample) float64 { return s.allocs }
func growthOf(s sample) float64 { return s.growth }

// self is a side that runs a job by this program; before is a command that starts it, such as
// taskset.
func (f *figures) self(before []string, args ...string) side {
	return func(ctx context.Context) (sample, error) {
		argv := slices.Concat(before, []string{f.Self}, args, []string{"--output-format=json", "--group_reporting"})
		return runForJSON(ctx, argv)
	}
}

// describeIO puts fio's options rw and bs into words.
func describeIO(rw, bs string) string {
	order := "sequential "
	if strings.HasPrefix(rw, "rand") {
		order = "random "
	}
	return order + strings.TrimPrefix(rw, "rand") + "s of " + strings.NewReplacer("k", " KiB", "m", " MiB").Replace(bs)
}

// engine measures the file system without FUSE on one core. Its bounds are for a core at 2 GHz.
func (f *figures) engine(ctx context.Context) error {
	one := []string{"env", "GOMAXPROCS=1", "taskset", "-c", "0"}
	files := f.size(1_000_000, 20_000)
	f.sizes("%s files are created, and 10,000 are looked up", files)
	create := f.self(one, "--name=create", "--ioengine=volume", "--op=create", "--directory="+f.dir,
		fmt.Sprint("--nrfiles=", files))
	s, err := f.interleave(ctx, "engine, create", 1, create)
	if err != nil {
		return err
	}
	top := best(s[0], rateOf)
	f.least(fmt.Sprintf("engine, create %d files, one core, commits included, best", files), bench.Number(top)+"/s",
		"", top, 70000, "/s").
		plain("create, commits included, in the best round", "files a second", each(s[0], rateOf)...)
	used := 1e6 / median(s[0], cpuOf)
	f.least(fmt.Sprintf("engine, create %d files, by CPU time", files), bench.Number(used)+"/s", "", used, 85000, "/s").
		plain("create, commits included", "files for each second of CPU time",
			each(s[0], func(s sample) float64 { return 1e6 / s.cpu })...)
	growth := median(s[0], growthOf) // log trees are merged at both times
	f.least(fmt.Sprintf("engine, rate of creates at %d files against that at %d", files, files/10),
		"", "", growth, 0.8, "").
		plain("create, the last tenth of the files", "times the rate of the second tenth", each(s[0], growthOf)...)
	hit := f.self(one, "--name=hit", "--ioengine=volume", "--op=lookupgetattr", "--directory="+f.dir,
		"--nrfiles=10000", "--runtime=1", "--time_based")
	if s, err = f.interleave(ctx, "engine, lookup+getattr", 1, hit); err != nil {
		return err
	}
	lat := 1e3 * median(s[0], p50Of)
	f.most("engine, lookup+getattr hit", bench.Number(lat)+" ns", "", lat, 1500, " ns").
		plain("lookup and getattr of a cached file", "ns", each(s[0], func(s sample) float64 { return 1e3 * s.p50 })...)
	f.most("engine, lookup+getattr hit: allocations", bench.Number(median(s[0], allocsOf)), "", median(s[0], allocsOf),
		strayAllocs, "").
		plain("lookup and getattr of a cached file", "allocations", each(s[0], allocsOf)...)
	return nil
}
