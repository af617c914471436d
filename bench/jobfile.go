// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"scoutfs/base/text"
)

// ParseJobFile parses a job file of fio: sections with options, one a line. Options of a section
// called global are for all sections behind it. Jobs run at the same time, but one with stonewall
// waits for those before it. Defaults are fio's: buffered system calls on files that are named
// after the job.
func ParseJobFile(path string) (jobs []Job, err error) {
	content, err := text.ReadFile(path, text.MaxConfig)
	if err != nil {
		return nil, fmt.Errorf("bench: %w", err)
	}
	return parseJobs(path, content)
}

// Limits of jobs.
const (
	maxJobs    = 4096 // sections of a job file, and copies of one job
	maxDepth   = 32768
	maxBuffers = 16 << 30 // bytes of one job
)

func parseJobs(path string, content []byte) (jobs []Job, err error) {
	content, err = text.Decode(content)
	if err != nil {
		return nil, fmt.Errorf("bench: %s: %w", path, err)
	}
	global, cur := DefaultJob(), (*Job)(nil)
	global.Engine, global.Buffered, global.Directory, global.ownFiles = "path", true, ".", true
	global.RW = "read"
	nr := 0
	for line := range strings.Lines(string(content)) {
		nr++
		if comment := strings.IndexAny(line, "#;"); comment >= 0 {
			line = line[:comment]
		}
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		if name, ok := strings.CutPrefix(line, "["); ok {
			name, ok = strings.CutSuffix(name, "]")
			switch {
			case !ok || name == "":
				return nil, fmt.Errorf("bench: %s, line %d: %q is not a section of the form [name]", path, nr, line)
			case name == "global":
				cur = &global
			case len(jobs) == maxJobs:
				return nil, fmt.Errorf("bench: %s has more than %d jobs: use numjobs for equal ones", path, maxJobs)
			default:
				jobs = append(jobs, global)
				cur = &jobs[len(jobs)-1]
				cur.Name = name
			}
			continue
		}
		if cur == nil {
			return nil, fmt.Errorf("bench: %s, line %d: %q stands before the first section", path, nr, line)
		}
		key, val, has := strings.Cut(line, "=")
		if !has {
			val = "1"
		}
		if err := cur.set(strings.ReplaceAll(strings.TrimSpace(key), "-", "_"),
			os.ExpandEnv(strings.TrimSpace(val))); err != nil {
			return nil, fmt.Errorf("%w (%s, line %d)", err, path, nr)
		}
	}
	if len(jobs) == 0 {
		return nil, fmt.Errorf("bench: %s has no job: a section other than [global]", path)
	}
	return jobs, completeJobs(jobs)
}

// completeJobs gives the jobs of a file their groups and file names, and checks them.
func completeJobs(jobs []Job) (err error) {
	group := 0
	for i := range jobs {
		j := &jobs[i]
		if i > 0 && j.Stonewall {
			group++
		}
		j.group = group
		if j.Filename != "" && !filepath.IsAbs(j.Filename) {
			j.Filename = filepath.Join(j.Directory, j.Filename)
		}
		if j.Engine == "device" {
			j.Filename = j.dataFile(0)
		}
		err = errors.Join(err, j.check())
	}
	return err
}

// Groups splits jobs into those that run at the same time: one with Stonewall begins a new group.
func Groups(jobs []Job) (groups [][]Job) {
	for i := range jobs {
		if i == 0 || jobs[i].Stonewall {
			groups = append(groups, nil)
		}
		last := &groups[len(groups)-1]
		*last = append(*last, jobs[i])
	}
	return groups
}
