// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"cmp"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/internal/env"
	"scoutfs/format"
)

const (
	// Heartbeat is how often a member renews its note.
	Heartbeat   = 10 * time.Second
	memberLease = 2 * time.Minute // after its last heartbeat a member counts as dead

	// AgentRole is the role of the members that run until they are stopped.
	AgentRole = "agent"
	// UserRole is the role of an undelete that an agent does for an ordinary user.
	UserRole = "user undelete"

	// level says what this program can read. Members of release 0.2 have 0, and of 0.3 have 1.
	level = 2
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

// MemberNote is what a member says of itself.
type MemberNote struct {
	Member
	Level   int    `json:"level,omitempty"`
	MountID string `json:"mount_id,omitempty"` // release 0.2 has none
	Rid     uint64 `json:"rid,omitempty"`      // release 0.3 has none

	home format.Ino
}

// isAlive takes a heartbeat from the future for as old: a wrong clock must not keep a member
// forever.
func (q *Queue) isAlive(m *Member) bool {
	self := &q.env.Process
	return q.env.Since(m.Seen).Abs() < memberLease && (m.PIDs != self.Space || self.Exists(m.PID))
}

// IsHere reports whether a member works on the mount of this process.
func (q *Queue) IsHere(n *MemberNote) bool {
	if n.Rid != 0 {
		return n.Rid == q.env.Volume.Rid()
	}
	if n.MountID == "" {
		return n.Host == q.env.Process.Host && n.Mount == q.env.Volume.Dir()
	}
	return n.MountID == q.env.Volume.MountID()
}

// Members returns the members, the oldest first.
func (q *Queue) Members() (alive, dead []MemberNote, _ error) {
	_, list, err := q.dir.List(MembersDir)
	if err != nil {
		return nil, nil, err
	}
	for _, e := range list {
		n := MemberNote{Member: Member{Name: e.Name}, home: e.Ino}
		err := ReadNote(q.env.Volume, e.Ino, "member", &n)
		if err == nil && n.Seen.IsZero() { // it has not written its note yet
			st, statErr := q.env.Volume.Stat(e.Ino)
			n.Seen, err = st.Modified(), statErr
		}
		switch {
		case env.IsGone(err): // it has left
		case err != nil:
			return nil, nil, env.Wrap(err, "read %s", q.dir.Path(MembersDir, e.Name))
		case q.isAlive(&n.Member):
			alive = append(alive, n)
		default:
			dead = append(dead, n)
		}
	}
	slices.SortFunc(alive, func(x, y MemberNote) int { return cmp.Compare(x.Name, y.Name) })
	return alive, dead, nil
}

// Coordinator returns the name of the oldest agent, which does the work that is not shared. The
// name is empty if no agent runs.
func (q *Queue) Coordinator() string {
	alive, _, _ := q.Members()
	for _, m := range alive {
		if m.Role == AgentRole {
			return m.Name
		}
	}
	return ""
}

// Defers reports whether this member is an agent that leaves to an older one those reads from a
// destination which agents cannot share. It does not rely on an agent that the destination fails.
func (w *Worker) Defers(destination string) bool {
	if w.role != AgentRole {
		return false
	}
	alive, _, _ := w.Members()
	return slices.ContainsFunc(alive, func(m MemberNote) bool {
		return m.Role == AgentRole && m.Name < w.Name && m.Failing[destination] == ""
	})
}

// HasOldAgent reports whether an agent of release 0.2 runs, which cannot read sparse copies.
func (q *Queue) HasOldAgent() (bool, error) {
	alive, _, err := q.Members()
	return slices.ContainsFunc(alive, func(n MemberNote) bool { return n.Role == AgentRole && n.Level == 0 }), err
}

// KnowsSources reports whether a member can work with imported files.
func (n *MemberNote) KnowsSources() bool { return n.Level >= 2 }

// ReclaimDead takes back the jobs of dead members.
func (q *Queue) ReclaimDead() error {
	_, dead, err := q.Members()
	for _, m := range dead {
		q.env.Log.Info("taking over the work of a process that has exited", "host", m.Host,
			"pid", m.PID, "role", m.Role)
		err = env.First(err, q.reclaim(m.Name, m.home))
	}
	return err
}

// reclaim empties and removes the directory of a member. A member that was only paused may claim a
// job meanwhile. The directory then stays for the next time.
func (q *Queue) reclaim(name string, home format.Ino) error {
	v := q.env.Volume
	list, err := env.List(v, home)
	if err != nil {
		return env.IgnoreGone(err)
	}
	for _, e := range list {
		if j := parseJob(home, e); j != nil {
			err = q.publish(j)
		} else {
			err = env.IgnoreGone(v.Remove(home, e.Name))
		}
		if err != nil {
			return err
		}
	}
	members, err := q.dir.Sub(MembersDir)
	if err != nil {
		return err
	}
	return env.Ignore(v.Remove(members, name), unix.ENOENT, unix.ESTALE, unix.ENOTEMPTY)
}
