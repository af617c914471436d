// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package jobs

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/syncs"
	"scoutfs/host/procfs"
)

// A lost job has a record whose session is negated, so that it stays lost in an upgrade. Its group
// is 0 if the whole session is lost. Only in the session of the mount command do groups count,
// so that the shell of an administrator goes on, and a job in its background does not.

// forgetInterval is how often the table forgets the lost jobs that have ended. Their numbers may
// return.
const forgetInterval = 10 * time.Second

// addLost takes a record of the last daemon.
func (t *Table) addLost(job Job, o Options) {
	switch {
	case job.Session < 0:
		job.Session = -job.Session
	case o.IsUpgrade || job == o.Mounter:
		return
	case job.Session != o.Mounter.Session:
		job.Group = 0
	}
	if t.lost[job] == nil {
		t.lost[job] = t.newEntryLocked(Job{Session: -job.Session, Group: job.Group})
		t.lost[job].stored = held
		t.hasLost.Store(true)
	}
}

// IsFileServer reports whether a thread belongs to a server for SMB or S3. Such a server has one
// session for all its clients, and these outlive it. So it cannot be refused, and the daemon
// commits its changes before a client takes them for stored.
func IsFileServer(thread int32) bool {
	program, _ := procfs.Process(thread).Program() // a thread of the kernel has none
	name := filepath.Base(program)
	return name == "smbd" || name == "versitygw"
}

// HasLost reports whether any job is refused.
func (t *Table) HasLost() bool { return t != nil && t.hasLost.Load() }

// Refuses reports whether a thread belongs to a job that has lost something.
func (t *Table) Refuses(thread int32) bool {
	if !t.HasLost() {
		return false
	}
	_, isLost := t.lostKey(thread)
	return isLost
}

// lostKey returns the lost job of a thread.
func (t *Table) lostKey(thread int32) (key Job, isLost bool) {
	key = t.jobOf(thread)
	t.mu.Lock()
	if whole := (Job{Session: key.Session}); t.lost[whole] != nil {
		key = whole
	}
	isLost = t.lost[key] != nil
	t.mu.Unlock()
	return key, isLost && !IsFileServer(thread)
}

// members returns the processes of each lost job that has any.
func (t *Table) members() (map[Job][]procfs.Process, error) {
	members := map[Job][]procfs.Process{}
	if !t.HasLost() {
		return members, nil
	}
	all, err := procfs.All()
	for _, p := range all {
		if key, isLost := t.lostKey(int32(p)); isLost && !p.HasLeftProgram() {
			members[key] = append(members[key], p)
		}
	}
	return members, err
}

// IsLostInSyncfs reports whether a lost job waits in syncfs(2). It is for a request that does not
// say which thread has caused it.
func (t *Table) IsLostInSyncfs() bool {
	members, _ := t.members()
	for _, p := range slices.Concat(slices.Collect(maps.Values(members))...) {
		threads, _ := p.Threads()
		for _, thread := range threads {
			if call, err := procfs.AwaitCall(int32(thread)); err == nil && call.Nr == unix.SYS_SYNCFS {
				return true
			}
		}
	}
	return false
}

// Lost is a job that has lost something. Scripts read its JSON, so its names must not change.
type Lost struct {
	Session   int32     `json:"session"`
	Processes []Process `json:"processes"`
}

// Process is a member of a job.
type Process struct {
	PID  int32  `json:"pid"`
	Name string `json:"name"`
}

// namedProcesses is how many processes of a job a message names.
const namedProcesses = 4

// String names the session and its first processes.
func (l Lost) String() string {
	var names []string
	for _, p := range l.Processes[:min(len(l.Processes), namedProcesses)] {
		names = append(names, fmt.Sprint(p.Name, " ", p.PID))
	}
	if more := len(l.Processes) - len(names); more > 0 {
		names = append(names, fmt.Sprint(more, " more"))
	}
	return fmt.Sprintf("session %d (%s)", l.Session, strings.Join(names, ", "))
}

// Lost returns the lost jobs that still run, in the order of their sessions.
func (t *Table) Lost() []Lost {
	members, _ := t.members()
	list := []Lost{}
	for key, processes := range members {
		l := Lost{Session: key.Session}
		for _, p := range processes {
			name, _ := p.Name() // it may have exited
			l.Processes = append(l.Processes, Process{PID: int32(p), Name: name})
		}
		list = append(list, l)
	}
	slices.SortFunc(list, func(a, b Lost) int {
		return cmp.Or(cmp.Compare(a.Session, b.Session), cmp.Compare(a.Processes[0].PID, b.Processes[0].PID))
	})
	return list
}

// Resume lets the lost jobs of a session go on, or all of them for 0. It reports whether there
// were any.
func (t *Table) Resume(session int32) bool {
	return t.forget(func(key Job) bool { return session == 0 || key.Session == session })
}

func (t *Table) forget(matches func(key Job) bool) (hasMatched bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for key, e := range t.lost {
		if matches(key) {
			hasMatched = true
			t.storeLocked(e)
			t.free = append(t.free, e.slot)
			delete(t.lost, key)
		}
	}
	t.hasLost.Store(len(t.lost) > 0)
	return hasMatched
}

// ForgetEnded forgets the lost jobs that have no process any more, until none is left.
func (t *Table) ForgetEnded(ctx context.Context) {
	for t.HasLost() && syncs.Sleep(ctx, forgetInterval) {
		if members, err := t.members(); err == nil {
			t.forget(func(key Job) bool { return members[key] == nil })
		}
	}
}
