// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
)

// CompareOptions say what runs against what. A and B are each a directory, where the job then runs,
// a program, which then runs the job, or a revision of the git repository in the working directory,
// whose program is built and runs it.
type CompareOptions struct {
	A, B     string
	Self     string   // the program that runs jobs on directories
	Job      []string // the job's arguments, in fio's syntax
	Rounds   int      // how often both sides run in turn; at least 6
	Profiles string   // directory for CPU profiles of both sides, "" for none
	Progress func(string)

	// Together runs both sides at the same time on one CPU. The scheduler then alternates them
	// every few milliseconds, so a change of the machine's speed affects both. Rates are not
	// compared.
	Together bool

	// Limit is the percentage of CPU time that B may take more than A; 0 for none. With a limit the
	// rounds end as soon as B is within it, and a second series must confirm that B exceeds it.
	Limit float64
}

// Comparison is how one figure of B relates to that of A. With a confidence of 95 % the true ratio
// lies from Low to High.
type Comparison struct {
	What   string  `json:"what"`
	A      float64 `json:"a"` // median
	B      float64 `json:"b"`
	Ratio  float64 `json:"ratio"` // median of the ratios of each round, B to A
	Low    float64 `json:"low"`
	High   float64 `json:"high"`
	Rounds int     `json:"rounds"`
}

// Exceeds reports whether the whole interval lies above a limit in percent.
func (c Comparison) Exceeds(limit float64) bool { return c.Low > 1+limit/100 }

// MinRounds is how many rounds an interval of 95 % takes.
const MinRounds = 6

// Compare runs a job on two sides in turn, and compares the CPU time of an operation and the rate.
func Compare(ctx context.Context, o CompareOptions) (all []Comparison, err error) {
	if o.Rounds < MinRounds {
		return nil, fmt.Errorf("bench: %d rounds are too few to be sure of anything: it takes %d", o.Rounds, MinRounds)
	}
	tmp, err := os.MkdirTemp("", "scoutfs-compare-")
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(tmp)) }()
	if o.Progress == nil {
		o.Progress = func(string) {}
	}
	var contenders [2]*contender
	var sides [2]side
	for i, name := range []string{o.A, o.B} {
		if contenders[i], err = o.contender(ctx, name, filepath.Join(tmp, "ab"[i:i+1])); err != nil {
			return nil, err
		}
		sides[i] = func(ctx context.Context) (sample, error) { return contenders[i].run(ctx) }
	}
	if all, err = o.confirmedSeries(ctx, sides); err != nil {
		return nil, err
	}
	return all, o.profile(ctx, contenders)
}

// confirmedSeries replaces a series that exceeds the limit by a second one.
func (o *CompareOptions) confirmedSeries(ctx context.Context, sides [2]side) ([]Comparison, error) {
	all, err := o.series(ctx, sides)
	if err == nil && o.Limit > 0 && all[0].Exceeds(o.Limit) {
		return o.series(ctx, sides)
	}
	return all, err
}

// series runs the rounds. It ends early only in favour of B: a test for an alarm after every
// round would multiply the chance of a false one.
func (o *CompareOptions) series(ctx context.Context, sides [2]side) ([]Comparison, error) {
	var samples [2][]sample
	var cpu Comparison
	for n := 1; n <= o.Rounds; n++ {
		o.Progress(fmt.Sprintf("round %d of %d", n, o.Rounds))
		pair, err := o.round(ctx, sides, n%2)
		if err != nil {
			return nil, err
		}
		samples[0], samples[1] = append(samples[0], pair[0]), append(samples[1], pair[1])
		cpu = compare("CPU us an operation", samples, cpuOf)
		if o.Limit > 0 && n >= MinRounds && cpu.High < 1+o.Limit/100 {
			break
		}
	}
	if o.Together {
		return []Comparison{cpu}, nil
	}
	return []Comparison{cpu, compare("operations a second", samples, rateOf)}, nil
}

// round runs each side once, beginning with side first.
func (o *CompareOptions) round(ctx context.Context, sides [2]side, first int) (pair [2]sample, err error) {
	var errs [2]error
	var wg sync.WaitGroup
	for _, i := range []int{first, 1 - first} {
		wg.Go(func() { pair[i], errs[i] = sides[i](ctx) })
		if !o.Together {
			wg.Wait()
		}
	}
	wg.Wait()
	return pair, cmp.Or(errs[0], errs[1])
}

// profile runs both sides once more, with a CPU profile of each.
func (o *CompareOptions) profile(ctx context.Context, contenders [2]*contender) error {
	if o.Profiles == "" {
		return nil
	}
	if err := os.MkdirAll(o.Profiles, 0o755); err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	for i, c := range contenders {
		if _, err := c.run(ctx,
			"env", "SCOUTFS_CPUPROFILE="+filepath.Join(o.Profiles, "ab"[i:i+1]+".pprof")); err != nil {
			return err
		}
	}
	return nil
}

// compare takes the median of the ratios of all rounds. Its interval comes from the order of the
// ratios alone, so bursts of other work on the machine cannot widen or shift it as they do a mean.
func compare(what string, samples [2][]sample, of func(sample) float64) Comparison {
	ratios := make([]float64, len(samples[0]))
	for i := range ratios {
		ratios[i] = of(samples[1][i]) / of(samples[0][i])
	}
	slices.Sort(ratios)
	n := len(ratios)
	skip := orderBound(n)
	return Comparison{
		What: what, A: median(samples[0], of), B: median(samples[1], of),
		Ratio: (ratios[(n-1)/2] + ratios[n/2]) / 2, Low: ratios[skip], High: ratios[n-1-skip], Rounds: n,
	}
}

// orderBound is how many of n sorted values lie outside on each side of an interval that holds the
// true median with 95 %: each value is above that with a probability of one half.
func orderBound(n int) (skip int) {
	logP := -float64(n) * math.Ln2 // the probability itself underflows for large n
	for sum := math.Exp(logP); sum <= 0.025; skip++ {
		logP += math.Log(float64(n-skip) / float64(skip+1))
		sum += math.Exp(logP)
	}
	return max(skip-1, 0)
}
