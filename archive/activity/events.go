// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package activity

import (
	"cmp"
	"context"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/goccy/go-json"

	"scoutfs/format"
)

// Event is a line of the audit log.
type Event struct {
	Time        time.Time  `json:"time"`
	Kind        string     `json:"kind"`
	Host        string     `json:"host,omitempty"`
	Cause       string     `json:"cause,omitempty"`
	User        *uint32    `json:"user,omitempty"`    // the user who has asked for it
	Owner       *uint32    `json:"owner,omitempty"`   // the owner of the file
	Group       *uint32    `json:"group,omitempty"`   // the group of the file
	Project     uint64     `json:"project,omitempty"` // the project of the file
	Request     string     `json:"request,omitempty"`
	Ino         format.Ino `json:"ino,omitempty"`
	Path        string     `json:"path,omitempty"`        // the path that the file had then
	RawPath     []byte     `json:"path_base64,omitempty"` // the same, if it is not UTF-8
	Destination string     `json:"destination,omitempty"`
	Object      string     `json:"object,omitempty"`
	Files       int64      `json:"files"` // 0 for the later parts of a file's recall
	Bytes       int64      `json:"bytes"`
	Failed      int64      `json:"failed,omitempty"` // the copies that a verification could not confirm

	Until   time.Time `json:"until,omitzero"`    // the end of a pause or a hold
	Reason  string    `json:"reason,omitempty"`  // the reason for a hold
	Policy  string    `json:"policy,omitempty"`  // the SHA-256 of the policy after an edit
	Removed []string  `json:"removed,omitempty"` // the lines that an edit has taken out of the policy
	Added   []string  `json:"added,omitempty"`   // the lines that it has put in
}

// The kinds of events and of transfers.
const (
	Recall   = "recall"
	Release  = "release"
	Heal     = "heal"
	Accept   = "accept"
	Undelete = "undelete"
	Copy     = "copy"
	Verify   = "verify"
	Delete   = "delete"
	Pause    = "pause"
	Resume   = "resume"
	Hold     = "hold"
	Lift     = "lift"   // the end of a hold
	Policy   = "policy" // an edit of the policy
	Repack   = "repack" // a transfer; its event is a Copy
	Write    = "write"  // the transfer of an application that waits for space
	Lost     = "lost"   // Files is the number of events that the log lacks
)

// Raw returns the value of a field path_base64, which only a path has that JSON would change.
func Raw(path string) []byte {
	if utf8.ValidString(path) {
		return nil
	}
	return []byte(path)
}

// Cause says why the archiver does something.
type Cause struct {
	Name    string
	User    *uint32 // nil if no user is known to have asked for it
	Request string  // the name of a request of stage
	IsAside bool    // the work is no part of what the command reports
}

// Command is the cause of what a user has asked for with a command.
func Command(uid uint32) Cause { return Cause{Name: "command", User: &uid} }

type causeKey struct{}

// WithCause returns a context for the work that has a cause.
func WithCause(ctx context.Context, c Cause) context.Context {
	return context.WithValue(ctx, causeKey{}, c)
}

// CauseOf returns the cause of a context, or the zero value.
func CauseOf(ctx context.Context) Cause {
	c, _ := ctx.Value(causeKey{}).(Cause)
	return c
}

// maxPending is how many bytes of events wait for the log. That is over 100,000 lines.
const maxPending = 32 << 20

// Events are the lines that the log does not have yet. The zero value has none.
type Events struct {
	mu    sync.Mutex
	lines []byte
	since time.Time // no line is older
	lost  int64
}

// Add never waits. If too many lines are pending, it only counts the event.
func (q *Events) Add(e Event) {
	e.RawPath = Raw(e.Path)
	line, err := json.Marshal(&e)
	q.mu.Lock()
	defer q.mu.Unlock()
	if err != nil || len(q.lines) >= maxPending {
		q.lost++
		return
	}
	if len(q.lines) == 0 {
		q.since = e.Time
	}
	q.lines = append(append(q.lines, line...), '\n')
}

// Pending returns the lines, which the caller must not change, and the time of the oldest.
func (q *Events) Pending() (lines []byte, since time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.lines, q.since
}

// Discard removes the first n bytes of the pending lines.
func (q *Events) Discard(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lines = q.lines[n:]
	if len(q.lines) == 0 {
		q.lines = nil // frees the buffer
	}
}

// TakeLost returns how many events were dropped since the last call.
func (q *Events) TakeLost() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := q.lost
	q.lost = 0
	return n
}

// Account returns the user who has asked for the event, or else the owner of its file, or nil.
func (e *Event) Account() *uint32 { return cmp.Or(e.User, e.Owner) }
