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
	"strconv"
	"strings"

	"scoutfs/bench"
)

// contender is a side of a comparison: a program that runs a job in a directory.
type contender struct {
	argv []string
	job  bench.Job
}

// prerequisites are the operations that make the files on which an operation works.
var prerequisites = map[string][]string{
	"path stat": {"create"}, "path lookup": {"create"}, "path readdir": {"create"}, "path unlink": {"create"},
	"archive release": {"write"}, "archive stage": {"write", "release"}, "archive unlink": {"write"},
}

// contender resolves a side. It builds a revision in the new directory tmp.
func (o *CompareOptions) contender(ctx context.Context, side, tmp string) (*contender, error) {
	program, args := o.Self, slices.Concat(o.Job, []string{"--output-format=json", "--group_reporting"})
	st, statErr := os.Stat(side)
	isDir := statErr == nil && st.IsDir()
	if isDir {
		args = append(args, "--directory="+side)
	}
	jobs, _, err := bench.ParseArgs(args)
	switch {
	case err != nil:
	case len(jobs) > 1:
		err = fmt.Errorf("bench: compare takes one job, not %d", len(jobs))
	case isDir && jobs[0].Filename != "":
		err = fmt.Errorf("bench: a job with --filename would not run in %s: use --ioengine=path without it", side)
	case statErr != nil:
		o.Progress("building " + side)
		program, err = buildRevision(ctx, side, tmp)
	case !isDir:
		program, err = filepath.Abs(side)
	}
	if err != nil {
		return nil, err
	}
	c := &contender{argv: append([]string{program}, args...), job: jobs[0]}
	if o.Together {
		_, cpu, err := allowedCPUs()
		if err != nil {
			return nil, err
		}
		c.argv = append([]string{"taskset", "-c", strconv.Itoa(cpu)}, c.argv...)
	}
	return c, nil
}

// buildRevision builds scoutfs-bench from an export, which leaves the repository unchanged.
func buildRevision(ctx context.Context, revision, dir string) (program string, err error) {
	top, err := exec.CommandContext(ctx, "git", "rev-parse", "--show-toplevel").Output()
	if err == nil {
		err = runCommand(ctx, "git", "-C", strings.TrimSpace(string(top)), "archive", "-o", dir+".tar", revision)
	}
	if err != nil {
		return "", fmt.Errorf("bench: %s is no directory, no program and no revision of this repository: %w",
			revision, err)
	}
	if err := errors.Join(os.Mkdir(dir, 0o755), runCommand(ctx, "tar", "-xf", dir+".tar", "-C", dir)); err != nil {
		return "", fmt.Errorf("bench: export %s: %w", revision, err)
	}
	program = filepath.Join(dir, "scoutfs-bench")
	if err := runCommand(ctx, "go", "build", "-C", dir, "-trimpath", "-buildvcs=false", "-o", program,
		"./cmd/scoutfs-bench"); err != nil {
		return "", fmt.Errorf("bench: build %s: %w", revision, err)
	}
	return program, nil
}

// run runs the job once, in a new subdirectory, so that all rounds begin alike. wrapper is a
// command that starts the program.
func (c *contender) run(ctx context.Context, wrapper ...string) (s sample, err error) {
	argv := slices.Concat(wrapper, c.argv)
	if c.job.Directory == "" {
		return runForJSON(ctx, argv)
	}
	dir, err := os.MkdirTemp(c.job.Directory, "compare-")
	if err != nil {
		return s, fmt.Errorf("bench: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	argv = append(argv, "--directory="+dir)
	for _, op := range prerequisites[c.job.Engine+" "+c.job.Op] {
		if err := runCommand(ctx, append(argv, "--op="+op, "--time_based=0", "--runtime=0")...); err != nil {
			return s, err
		}
	}
	return runForJSON(ctx, argv)
}
