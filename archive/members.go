// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	heartbeat   = 10 * time.Second
	memberLease = 2 * time.Minute // after its last heartbeat a member counts as dead
	agentRole   = "agent"
)

// Member is a process that works on the archive.
type Member struct {
	Name    string            `json:"name"`
	Role    string            `json:"role"` // agent, or the command
	Host    string            `json:"host"`
	Mount   string            `json:"mount"`
	PID     int               `json:"pid"`
	PIDs    string            `json:"pid_namespace"`
	Seen    time.Time         `json:"seen"`
	Failing map[string]string `json:"failing,omitempty"` // the last error of each destination that fails
}

// pidSpace names the processes whose numbers mean the same as this one's.
var pidSpace = sync.OnceValue(func() string {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	namespace, _ := os.Readlink("/proc/self/ns/pid")
	return strings.TrimSpace(string(boot)) + " " + namespace
})

func (m *Member) isAlive() bool {
	return time.Since(m.Seen) < memberLease && (m.PIDs != pidSpace() || unix.Kill(m.PID, 0) != unix.ESRCH)
}

// as runs fn with this process as a member. Jobs that it still has afterwards go back to the queue.
func (a *Archive) as(ctx context.Context, role string, fn func() error) error {
	host, _ := os.Hostname()
	a.self = newID()
	beat := func() error {
		if err := ignore(os.Mkdir(a.home(), 0o700), unix.EEXIST); err != nil { // again if it was taken for dead
			return err
		}
		return writeNote(a.home(), "member", &Member{
			Name: a.self, Role: role, Host: host, Mount: a.m.dir, PID: os.Getpid(), PIDs: pidSpace(), Seen: time.Now(), Failing: a.failing(),
		})
	}
	if err := beat(); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { a.repeat(ctx, "heartbeat", heartbeat, beat) })
	wg.Go(func() { a.repeat(ctx, "saving counts", heartbeat, a.saveCounts) })
	err := fn()
	stop()
	wg.Wait()
	if err := a.saveCounts(); err != nil {
		a.o.Log.Warn("the metrics lack the last verifications: see 'scoutfs health'", "err", err)
	}
	return cmp.Or(err, a.reclaim(a.self), a.m.commit())
}

// home returns a path in the directory of this member.
func (a *Archive) home(name ...string) string {
	return a.path(membersDir, a.self, filepath.Join(name...))
}

// members returns the members, the oldest first.
func (a *Archive) members() (alive, dead []Member, _ error) {
	list, err := os.ReadDir(a.path(membersDir))
	for _, e := range list {
		info, err := e.Info()
		if err != nil {
			continue // it has left
		}
		m := Member{Name: e.Name(), Seen: info.ModTime()} // until it has written its note
		if err := ignore(readNote(a.path(membersDir, m.Name), "member", &m), unix.ENOENT, unix.ESTALE); err != nil {
			return nil, nil, err
		}
		if m.isAlive() {
			alive = append(alive, m)
		} else {
			dead = append(dead, m)
		}
	}
	return alive, dead, err
}

// coordinator returns the name of the oldest agent, which does the work that is not shared; "" if none runs.
func (a *Archive) coordinator() string {
	alive, _, _ := a.members()
	for _, m := range alive {
		if m.Role == agentRole {
			return m.Name
		}
	}
	return ""
}

// reclaimDead takes back the jobs of dead members.
func (a *Archive) reclaimDead() error {
	_, dead, err := a.members()
	for _, m := range dead {
		a.o.Log.Info("taking over the work of a process that has ended", "host", m.Host, "pid", m.PID, "role", m.Role)
		err = cmp.Or(err, a.reclaim(m.Name))
	}
	return err
}

func (a *Archive) reclaim(member string) error {
	jobs, err := listJobs(a.path(membersDir, member), "")
	for _, j := range jobs {
		err = cmp.Or(err, ignore(j.move(a.path(queueDir)), unix.ENOENT))
	}
	if err != nil {
		return ignore(err, unix.ENOENT)
	}
	// A member that was only paused may have claimed a job since. The directory then stays for the next time.
	list, _ := os.ReadDir(a.path(membersDir, member))
	for _, e := range list {
		if parseJob("", e.Name()) == nil {
			err = cmp.Or(err, os.RemoveAll(a.path(membersDir, member, e.Name())))
		}
	}
	return cmp.Or(err, ignore(os.Remove(a.path(membersDir, member)), unix.ENOENT, unix.ENOTEMPTY))
}

// exclusively keeps a repack from deleting objects while an undelete gives them new owners. Each sets its flag and then
// looks for the other's, so they cannot both go on.
func (a *Archive) exclusively(fn func() error) error {
	const flag = "exclusive"
	if err := unix.Mknod(a.home(flag), unix.S_IFREG|0o600, 0); err != nil {
		return err
	}
	defer os.Remove(a.home(flag))
	alive, _, err := a.members()
	if err != nil {
		return err
	}
	for _, m := range alive {
		if m.Name != a.self && unix.Access(a.path(membersDir, m.Name, flag), 0) != unix.ENOENT {
			return fmt.Errorf("process %d on %s repacks or undeletes, try again afterwards: %w", m.PID, m.Host, unix.EBUSY)
		}
	}
	return fn()
}
