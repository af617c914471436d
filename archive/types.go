// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"time"

	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
)

// The types of the API. The parts have their own, which convert to these.

// Report is the outcome of a task.
type Report struct {
	Time    time.Time `json:"time"` // when the task finished
	Files   int64     `json:"files"`
	Bytes   int64     `json:"bytes"`
	Objects int64     `json:"objects"`
	Failed  int64     `json:"failed"`          // files or objects; the log names each
	Error   string    `json:"error,omitempty"` // the first failure
}

// TaskOptions are the settings of [Archive.Task]. The zero value is the default.
type TaskOptions struct {
	Paths     []string      // verify, scrub: only these files and trees
	OlderThan time.Duration // verify: leave out copies that were verified since
	Rate      int64         // verify, scrub: bytes a second; default: the policy's
	Sample    int           // drill: files; default 100
	Dir       string        // drill: where files are restored; default: the temporary directory
	Rekey     bool          // repack: also move the files of objects that are encrypted with an older key
	Fetch     bool          // drill, repack: ask the stores for cold objects, which may cost money
	AfterLoss bool          // scrub: mark the files that cannot be checked as damaged
	Purge     bool          // repack: rewrite each object with old data, and count those that stay as failures
}

// Member describes a worker, which is a process that works on the archive. It has nothing to do
// with the members of the quorum.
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

// Request is what is left of a bulk recall.
type Request struct {
	ID       string    `json:"id"`
	Files    int64     `json:"files"`
	Position int       `json:"position"` // the place of the request's first object in the queue, from 1
	Due      time.Time `json:"due"`
}

// Verifications counts the copies that were read back or verified.
type Verifications struct {
	Destination string `json:"destination"`
	Result      string `json:"result"` // ok, damaged or unreadable
	Copies      uint64 `json:"copies"`
}

// State is what the archive has done with a file that has data.
type State int

// States of files. See doc/guide/archive.md#see-what-is-archived.
const (
	Pending    = State(inode.Pending)
	Releasable = State(inode.Releasable)
	Pinned     = State(inode.Pinned)
	Released   = State(inode.Released)
	NoArchive  = State(inode.NoArchive)
	Unmatched  = State(inode.Unmatched)
	Damaged    = State(inode.Damaged)
)

// String returns the name that commands print.
func (s State) String() string { return inode.State(s).String() }

// reported converts the result of a part.
func reported(r env.Report, err error) (Report, error) { return Report(r), err }

// counts returns the report as the parts fill it.
func (r *Report) counts() *env.Report { return (*env.Report)(r) }
