// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/base/text"
	"scoutfs/client"
	"scoutfs/format"
)

const (
	// Heartbeat is how often a worker shows that it lives.
	Heartbeat   = 10 * time.Second
	workerLease = 2 * time.Minute // after its last heartbeat a worker counts as dead

	// AgentRole is the role of the workers that run until they are stopped.
	AgentRole = "agent"
	// UserRole is the role of an undelete that an agent does for an ordinary user.
	UserRole = "user undelete"
	// HoldRole is the role of the worker that places or lifts holds.
	HoldRole = "hold"
	// RestoreRole is the role of a restore, which applies the holds of its files.
	RestoreRole = "restore"
	// UserCopyRole is the role of the copies that an agent makes at once for an ordinary user.
	UserCopyRole = "user copy"

	// level says what this program can do. Release 0.7 has oldestLevel, and earlier ones have less.
	level       = 6
	oldestLevel = 5
)

// WorkerInfo describes a process that works on the archive.
type WorkerInfo struct {
	Name    string            `json:"name"`
	Role    string            `json:"role"` // agent, or the command
	Host    string            `json:"host"`
	Mount   string            `json:"mount"`
	PID     int               `json:"pid"`
	PIDs    string            `json:"pid_namespace"`
	Seen    time.Time         `json:"seen"`
	Failing map[string]string `json:"failing,omitempty"` // the last error of each destination that fails
}

// WorkerNote is what a worker says of itself.
type WorkerNote struct {
	WorkerInfo
	Level   int    `json:"level,omitempty"`
	MountID string `json:"mount_id,omitempty"` // release 0.7 probes destinations if it is missing
	Rid     uint64 `json:"rid,omitempty"`
	// Kinds has the same keys as Failing.
	Kinds map[string]FailureKind `json:"failure_kinds,omitempty"`

	home format.Ino
}

// Failure is the last error of a destination.
type Failure struct {
	Kind FailureKind
	Text string
}

// FailureKind is empty, unless a failure has a health code of its own.
type FailureKind string

// The kinds of failures.
const (
	KeyFailure   FailureKind = "key"
	AuditFailure FailureKind = "audit"
)

// isAlive reports whether a worker's lease holds. A heartbeat far in the future counts as expired,
// since a wrong clock must not keep a worker alive forever.
func (q *Queue) isAlive(m *WorkerInfo) bool {
	self := &q.env.Process
	return q.env.Since(m.Seen).Abs() < workerLease && (m.PIDs != self.Space || self.Exists(m.PID))
}

// checkOthers fails while a process of a release before 0.7 works on the archive.
func (q *Queue) checkOthers() error {
	return q.refuseBelow(oldestLevel, "is older than release 0.7: stop it, or upgrade it to 0.7 first")
}

// CheckAllKnowHolds fails while a process works on the archive whose repack would ignore a hold.
func (q *Queue) CheckAllKnowHolds() error {
	return q.refuseBelow(level, "is too old to respect a hold: upgrade it first")
}

func (q *Queue) refuseBelow(least int, why string) error {
	alive, _, err := q.Workers()
	for _, n := range alive {
		if n.Role != "" && n.Level < least {
			return fmt.Errorf("process %d on %s %s: %w", n.PID, n.Host, why, text.Explained(unix.EBUSY))
		}
	}
	return err
}

// IsHere reports whether a worker works on the mount of this process.
func (q *Queue) IsHere(n *WorkerNote) bool { return n.Rid == q.env.Volume.Rid() }

// Workers returns the workers, the oldest first.
func (q *Queue) Workers() (alive, dead []WorkerNote, _ error) {
	_, list, err := q.dir.List(WorkersDir)
	if err != nil {
		return nil, nil, err
	}
	for _, e := range list {
		n := WorkerNote{WorkerInfo: WorkerInfo{Name: e.Name}, home: e.Ino}
		err := ReadNote(q.env.Volume, e.Ino, "member", &n)
		if err == nil && n.Seen.IsZero() { // it has not written its note yet
			st, statErr := q.env.Volume.Stat(e.Ino)
			n.Seen, err = st.Modified(), statErr
		}
		if err == nil && q.env.Since(n.Seen).Abs() > Heartbeat {
			var shown time.Time
			shown, err = q.readGauge(e.Ino)
			n.Seen = cmp.Or(shown, n.Seen)
		}
		switch {
		case env.IsGone(err): // it has left
		case err != nil:
			return nil, nil, env.Wrap(err, "read %s", q.dir.Path(WorkersDir, e.Name))
		case q.isAlive(&n.WorkerInfo):
			alive = append(alive, n)
		default:
			dead = append(dead, n)
		}
	}
	slices.SortFunc(alive, func(x, y WorkerNote) int { return cmp.Compare(x.Name, y.Name) })
	return alive, dead, nil
}

// AreOwn reports whether all inodes are the state directory, or have names only in it, in the queue
// and in the directories of workers. After an error it reports false.
func (q *Queue) AreOwn(inos []format.Ino) bool {
	v := q.env.Volume
	workers, homes, err := q.dir.List(WorkersDir)
	queue, queueErr := v.Lookup(q.dir.ino, QueueDir)
	if err != nil || queueErr != nil {
		return false
	}
	own := map[format.Ino]bool{q.dir.ino: true, workers: true, queue.Ino: true}
	for _, e := range homes {
		own[e.Ino] = true
	}
	return !slices.ContainsFunc(inos, func(ino format.Ino) bool {
		if own[ino] {
			return false
		}
		isOwn := false
		err := v.Names(ino, func(n client.Name) bool {
			isOwn = own[n.Dir]
			return isOwn
		})
		return err != nil || !isOwn
	})
}

// Coordinator returns the name of the oldest agent, which does the work that is not shared. The
// name is empty if no agent runs.
func (q *Queue) Coordinator() string {
	alive, _, _ := q.Workers()
	for _, m := range alive {
		if m.Role == AgentRole {
			return m.Name
		}
	}
	return ""
}

// Defers reports whether this worker is an agent that leaves to an older one those reads from a
// destination which agents cannot share. It does not rely on an agent that the destination fails.
func (w *Worker) Defers(destination string) bool {
	if w.role != AgentRole {
		return false
	}
	alive, _, _ := w.Workers()
	return slices.ContainsFunc(alive, func(m WorkerNote) bool {
		return m.Role == AgentRole && m.Name < w.Name && m.Failing[destination] == ""
	})
}

// ReclaimDead takes back the jobs of dead workers.
func (w *Worker) ReclaimDead() error {
	_, dead, err := w.Workers()
	for _, m := range dead {
		w.env.Log.Info("taking over the work of a process that has exited", "host", m.Host,
			"pid", m.PID, "role", m.Role)
		err = env.First(err, w.reclaim(m.Name, m.home))
	}
	return err
}

// reclaim empties and removes the directory of a worker. A worker that was only paused may claim a
// job meanwhile. The directory then stays for the next time.
func (q *Queue) reclaim(name string, home format.Ino) error {
	v := q.env.Volume
	list, err := q.list(home)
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
	workers, err := q.dir.Sub(WorkersDir)
	if err != nil {
		return err
	}
	return env.Ignore(v.Remove(workers, name), unix.ENOENT, unix.ESTALE, unix.ENOTEMPTY)
}
