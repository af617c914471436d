// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package filelock

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/format"
)

// The limits count locked ranges, and calls that have not returned. A user also gets no more than
// remains free, so that a few users cannot fill the mount.
const (
	UserLimit  = 1 << 16 // applies to one user on one mount
	MountLimit = 1 << 18 // applies to all users of one mount together
)

// Link is the connection to the leader. Its methods must not block.
type Link interface {
	// Send sends a request after all earlier ones. It calls reply later, on another goroutine and
	// in the order of the answers, unless the mount ends. An error is an empty answer.
	Send(request []byte, reply func(answer []byte))
	// Withdraw drops all requests that have no answer, so that no other leader gets them.
	Withdraw()
	// HasLease reports whether the mount has heard from a leader lately. Otherwise it may have been
	// fenced, and its delegations may belong to other mounts.
	HasLease() bool
}

// Client has the file locks of one mount. Its methods may be called from any goroutine.
type Client struct {
	link  Link
	inUse atomic.Int32 // len(files), so that a close needs no mutex while there are no locks

	mu       sync.Mutex
	files    map[format.Ino]holders // guarded by mu
	recent   map[fileKey]Mode       // files with earlier requests, and their delegations; guarded by mu
	calls    map[uint64]*Call       // the unanswered calls, keyed by ticket; guarded by mu
	ticket   uint64                 // the last one; guarded by mu
	used     map[uint32]int         // what the limits count, by user; guarded by mu
	total    int                    // the sum of used; guarded by mu
	isShared bool                   // the leader has file locks; guarded by mu
	era      int                    // counts servers; guarded by mu
	grants   uint64                 // counts the grants of the present server; guarded by mu
	paused   bool                   // guarded by mu
	closed   bool                   // guarded by mu
}

// holders has the locks of a mount in one file.
type holders map[Owner]*holder

// holder has the locks of one owner in one file.
type holder struct {
	Spans    spans
	PID, UID uint32 // identify the process that took the first lock
	Closed   bool   // that process has closed a descriptor through which a lock was taken

	lastClose time.Time // when the owner was last closing
}

// NewClient returns the client of a mount that knows no leader yet. While the leader has no file
// locks, the client refuses new locks with ENOLCK.
func NewClient(link Link) *Client {
	return &Client{
		link: link, recent: map[fileKey]Mode{},
		files: map[format.Ino]holders{}, calls: map[uint64]*Call{}, used: map[uint32]int{},
	}
}

// send sends a request to the present server. then runs under the mutex, unless that server was
// replaced meanwhile. A leader without file locks gets nothing, and then runs at once.
func (c *Client) send(m message, then func(message)) {
	if then == nil {
		then = func(message) {}
	}
	if !c.isShared {
		then(message{verb: refused})
		return
	}
	era := c.era
	m.grants = c.grants
	c.link.Send(m.encode(), func(b []byte) {
		answer, err := decode(b)
		if err != nil {
			answer = message{verb: refused}
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if era == c.era {
			then(answer)
		}
	})
}

// report has the server record locks. then runs when it has recorded all; it may be nil.
func (c *Client) report(locks []Lock, then func(message)) { c.sendLocks(set, locks, then) }

// sendLocks sends as many requests as the locks need. then takes the last answer.
func (c *Client) sendLocks(v verb, locks []Lock, then func(message)) {
	for ; len(locks) > maxBatch; locks = locks[maxBatch:] {
		c.send(message{verb: v, locks: locks[:maxBatch]}, nil)
	}
	if len(locks) > 0 {
		c.send(message{verb: v, locks: locks}, then)
	}
}

// NewLeader reports all locks to a new leader, and repeats the calls that wait. It must be called
// before that leader gets any message of the mount. offers says whether it has file locks.
func (c *Client) NewLeader(offers bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.link.Withdraw()
	c.era++
	clear(c.recent)
	c.isShared, c.grants = offers, 0
	c.report(c.locks(), nil)
	for _, k := range c.callsInOrder() {
		k.sent = false
		if k.ended || k.settling {
			k.finish(k.err) // the new server knows nothing that the call has given up
		} else {
			k.submit()
		}
	}
}

// locks returns all locks of the mount.
func (c *Client) locks() (locks []Lock) {
	for ino, f := range c.files {
		for owner, h := range f {
			locks = h.appendLocks(locks, ino, owner)
		}
	}
	return locks
}

func (h *holder) appendLocks(locks []Lock, ino format.Ino, owner Owner) []Lock {
	for _, x := range h.Spans {
		locks = append(locks, Lock{Ino: ino, Owner: owner, Range: x.Range, Mode: x.Mode, PID: h.PID})
	}
	return locks
}

func (c *Client) callsInOrder() []*Call {
	calls := make([]*Call, 0, len(c.calls))
	for _, ticket := range slices.Sorted(maps.Keys(c.calls)) {
		calls = append(calls, c.calls[ticket])
	}
	return calls
}

// IsClusterWide reports whether the last leader that the mount met has file locks.
func (c *Client) IsClusterWide() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.isShared
}

// Close ends all calls with ENOLCK. It sends nothing: the server releases the locks when the mount
// has left or is fenced.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.era++
	for _, k := range c.calls {
		k.finish(syscall.ENOLCK)
	}
	clear(c.files)
	clear(c.recent)
}

// held returns the locks of an owner in a file.
func (c *Client) held(ino format.Ino, owner Owner) spans {
	if h := c.files[ino][owner]; h != nil {
		return h.Spans
	}
	return nil
}

// change records the lock of a request in the mount's table.
func (c *Client) change(r *Request) {
	h := c.files[r.Ino][r.Owner]
	if h == nil {
		h = &holder{PID: r.PID, UID: r.UID}
	}
	c.replace(r.Ino, r.Owner, h, func(s spans) spans { return s.with(span{r.Range, r.Mode, r.Handle}) })
}

// replace changes the spans of a holder, and counts them.
func (c *Client) replace(ino format.Ino, owner Owner, h *holder, edit func(spans) spans) {
	before := len(h.Spans)
	h.Spans = edit(h.Spans)
	c.charge(h.UID, len(h.Spans)-before)
	if c.files[ino] == nil {
		c.files[ino] = holders{}
	}
	c.files[ino][owner] = h
	if len(h.Spans) == 0 {
		delete(c.files[ino], owner)
	}
	if len(c.files[ino]) == 0 {
		delete(c.files, ino)
	}
	c.inUse.Store(int32(len(c.files))) // stored before the call ends, as its program may close the file at once
}

func (c *Client) charge(uid uint32, n int) {
	c.total += n
	if c.used[uid] += n; c.used[uid] == 0 {
		delete(c.used, uid)
	}
}

// isFull reports whether a request may not add ranges. Those of a holder count for its first user.
func (c *Client) isFull(r *Request) bool {
	if h := c.files[r.Ino][r.Owner]; h != nil {
		r.UID = h.UID
	}
	return c.used[r.UID] >= min(UserLimit, MountLimit-c.total)
}

// excess returns the reports that reduce the server's record of an owner in r to that of the mount.
func (c *Client) excess(ino format.Ino, owner Owner, r Range) (locks []Lock) {
	if c.isDelegated(fileKey{ino, owner.Flock}) {
		return nil
	}
	for _, x := range c.held(ino, owner).weaker(r, Exclusive) {
		locks = append(locks, Lock{Ino: ino, Owner: owner, Range: x.Range, Mode: x.Mode})
	}
	return locks
}
