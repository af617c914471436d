// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// Kinds of jobs.
const (
	copyJob   = "copy"
	recallJob = "recall"

	// Groups of copy jobs. That of a recall job is its request.
	changedGroup = "changed" // from the index: files wait until an object is full
	dueGroup     = "due"     // they have waited
)

// job is a list of inodes to work on: an empty file with the list in an xattr. A member claims it by a rename into its own
// directory, and removes it when each inode is done or in another job. A job may be done twice, but is never lost.
type job struct {
	dir, name   string
	kind, group string
	due         time.Time
	files       int64
}

const (
	jobXattr    = notePrefix + "inodes"
	maxJobBytes = 60000
)

func (j *job) path() string { return filepath.Join(j.dir, j.name) }

func (j *job) move(dir string) error {
	err := os.Rename(j.path(), filepath.Join(dir, j.name))
	if err == nil {
		j.dir = dir
	}
	return err
}

func (j *job) remove() error { return ignore(os.Remove(j.path()), unix.ENOENT) }

func (j *job) inodes() (inos []format.Ino, _ error) {
	b, err := getXattr(j.path(), jobXattr)
	for last := format.Ino(0); ; inos = append(inos, last) {
		delta, n := binary.Varint(b)
		if n <= 0 {
			return inos, ignore(err, unix.ENODATA, unix.ENOENT, unix.ESTALE)
		}
		b, last = b[n:], last+format.Ino(delta)
	}
}

// enqueue adds jobs for the inodes.
func (a *Archive) enqueue(kind, group string, due time.Time, inos []format.Ino) error {
	for len(inos) > 0 {
		var b []byte
		n := 0
		for last := format.Ino(0); n < len(inos) && len(b) < maxJobBytes; n++ {
			b, last = binary.AppendVarint(b, int64(inos[n]-last)), inos[n]
		}
		j := job{dir: a.home(), name: fmt.Sprintf("%s.%d.%s.%d.%s", kind, due.UnixMicro(), group, n, randomName())}
		err := unix.Mknod(j.path(), unix.S_IFREG|0o600, 0)
		if err == nil {
			err = unix.Setxattr(j.path(), jobXattr, b, 0)
		}
		if err == nil {
			err = j.move(a.path(queueDir))
		}
		if err != nil {
			return fmt.Errorf("add a job to %s: %w", a.path(queueDir), err)
		}
		inos = inos[n:]
	}
	return nil
}

// listJobs returns the jobs of a kind, or of all kinds, in the order in which they are due.
func listJobs(dir, kind string) (jobs []*job, _ error) {
	list, err := os.ReadDir(dir)
	for _, e := range list {
		if j := parseJob(dir, e.Name()); j != nil && cmp.Or(kind, j.kind) == j.kind {
			jobs = append(jobs, j)
		}
	}
	return jobs, err
}

// parseJob returns nil for a name that is not that of a job.
func parseJob(dir, name string) *job {
	j, due := &job{dir: dir, name: name}, int64(0)
	if _, err := fmt.Sscan(strings.ReplaceAll(name, ".", " "), &j.kind, &due, &j.group, &j.files); err != nil {
		return nil
	}
	j.due = time.UnixMicro(due)
	return j
}

// allJobs returns the jobs of a kind that members have, then those of the queue. It may miss one that moves meanwhile.
func (a *Archive) allJobs(kind string) ([]*job, error) {
	queued, err := listJobs(a.path(queueDir), kind)
	members, _ := os.ReadDir(a.path(membersDir))
	var jobs []*job
	for _, m := range members {
		claimed, _ := listJobs(a.path(membersDir, m.Name()), kind)
		jobs = append(jobs, claimed...)
	}
	return append(jobs, queued...), err
}

// work claims jobs that are wanted, with about limit inodes together, and calls fn for them. They go back to the queue if
// that fails. It reports whether there were any.
func (a *Archive) work(kind string, limit int, wanted func(*job) bool, fn func([]*job, []format.Ino) error) (bool, error) {
	jobs, err := listJobs(a.path(queueDir), kind)
	var claimed []*job
	var inos []format.Ino
	for _, j := range jobs {
		if err != nil || len(inos) >= limit || !wanted(j) {
			continue
		}
		if err = j.move(a.home()); err != nil {
			err = ignore(err, unix.ENOENT, unix.ESTALE) // another member has it
			continue
		}
		var list []format.Ino
		list, err = j.inodes()
		claimed, inos = append(claimed, j), append(inos, list...)
	}
	if err == nil && len(claimed) > 0 {
		slices.Sort(inos)
		err = fn(claimed, slices.Compact(inos))
	}
	for _, j := range claimed {
		if err == nil {
			err = j.remove()
		} else {
			_ = j.move(a.path(queueDir)) // else when this member ends
		}
	}
	return len(claimed) > 0, err
}

func isDue(j *job) bool { return !j.due.After(time.Now()) }
