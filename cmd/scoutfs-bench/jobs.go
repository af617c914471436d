// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/term"

	"scoutfs/bench"
)

// parse reads job files, which come first, and options.
func parse(args []string) (groups [][]bench.Job, out bench.Output, err error) {
	n := 0
	for n < len(args) && !strings.HasPrefix(args[n], "-") {
		jobs, err := bench.ParseJobFile(args[n])
		if err != nil {
			return nil, out, err
		}
		groups = append(groups, bench.Groups(jobs)...)
		n++
	}
	if n > 0 {
		out, err = bench.ParseOutput(args[n:])
		return groups, out, err
	}
	jobs, out, err := bench.ParseArgs(args)
	for i := range jobs { // one after the other
		groups = append(groups, jobs[i:i+1])
	}
	return groups, out, err
}

// runGroup runs jobs at the same time.
func runGroup(ctx context.Context, jobs []bench.Job) (all []*bench.Result, err error) {
	line := newProgressLine(os.Stderr)
	defer line("")
	results, errs := make([][]*bench.Result, len(jobs)), make([]error, len(jobs))
	done := make([]atomic.Uint64, len(jobs))
	var wg sync.WaitGroup
	for i := range jobs {
		j := &jobs[i]
		show := func(ops uint64, took time.Duration) {
			done[i].Store(ops)
			line(progressText(jobs, done, took))
		}
		wg.Go(func() { results[i], errs[i] = bench.Run(ctx, j, show) })
	}
	wg.Wait()
	for _, r := range results {
		all = append(all, r...)
	}
	return all, errors.Join(errs...)
}

// progressText describes jobs that run at the same time; done has the operations of each.
func progressText(jobs []bench.Job, done []atomic.Uint64, took time.Duration) string {
	var ops uint64
	var runtime time.Duration
	for i := range jobs {
		ops, runtime = ops+done[i].Load(), max(runtime, jobs[i].Runtime)
	}
	name, of := jobs[0].Name, ""
	if len(jobs) > 1 {
		name += fmt.Sprintf(" and %d more", len(jobs)-1)
	}
	if runtime >= took {
		of = fmt.Sprintf(" of %g", runtime.Seconds())
	}
	return fmt.Sprintf("%s: %.1f%s s, %d operations, %.0f a second", name, took.Seconds(), of, ops,
		float64(ops)/took.Seconds())
}

// newProgressLine returns what shows a line in the place of the last one, on a terminal only. No
// text removes it.
func newProgressLine(w io.Writer) func(string) {
	f, ok := w.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return func(string) {}
	}
	var mu sync.Mutex
	return func(text string) {
		mu.Lock()
		defer mu.Unlock()
		fmt.Fprintf(f, "\r\x1b[K%s", text)
	}
}

// writePage writes the HTML page.
func writePage(path string, results []*bench.Result) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(bench.Page(f, results), f.Close())
}
