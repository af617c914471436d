// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/internal/host/procfs"
)

// threads implements [coherence.Threads] with the files of /proc.
type threads struct {
	sizes     [sizeShards]sizeShard // by inode number
	continued continuedThreads
	isOlder   func(minor uint32) bool // see [Cache.IsOlder]
}

// relookupMinor is the first version of FUSE whose kernels all look a page up again after they have
// waited for its lock. In older ones a reader keeps the page, even if it is dropped meanwhile. So a
// thread that slept a moment ago may still have to continue.
const relookupMinor = 34

const (
	// blindWait is how long a thread may take to continue after the kernel was sent the size of a
	// file, if its state cannot be read.
	blindWait = 2 * time.Millisecond
	// maxCPUWait is how long a thread may wait for a CPU.
	maxCPUWait = 100 * time.Millisecond
	// maxPageWait replaces it for a thread that may first have slept with a page.
	maxPageWait = time.Second
	// cpuStep is how long a thread that got a CPU needs at most to take the size over.
	cpuStep = 100 * time.Microsecond
)

const (
	sizeShards = 64
	// sizeReaders limits the threads of a shard, and so the states that one invalidation reads.
	sizeReaders = 64
)

// sizeShard has the last threads that were sent the size of an open file, for the inodes of a
// shard.
type sizeShard struct {
	mu      sync.Mutex
	readers []sizeReader // +checklocks:mu
}

type sizeReader struct {
	tid  int32
	ino  format.Ino
	sent time.Time
}

// add puts a reader last. If the shard is full, the first one goes: it had the most time.
func (s *sizeShard) add(r sizeReader) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.readers, func(old sizeReader) bool { return old.tid == r.tid }); i >= 0 {
		s.readers = slices.Delete(s.readers, i, i+1)
	} else if len(s.readers) == sizeReaders {
		s.readers = slices.Delete(s.readers, 0, 1)
	}
	s.readers = append(s.readers, r)
}

// appendRecent appends the readers that may still have to continue to list, and forgets the others.
func (s *sizeShard) appendRecent(list []sizeReader, now time.Time) []sizeReader {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readers = slices.DeleteFunc(s.readers, func(r sizeReader) bool { return now.Sub(r.sent) >= maxPageWait })
	return append(list, s.readers...)
}

// noteSize records that the kernel was just sent the size of an open file, for a thread that reads
// up to the end. If the attributes are invalidated before the thread has continued, the kernel
// ignores them, and the read ends at the old end of the file. If pages are dropped, the thread may
// already have one that ends there too.
func (k *threads) noteSize(ino format.Ino, tid uint32) {
	k.sizes[ino%sizeShards].add(sizeReader{tid: int32(tid), ino: ino, sent: time.Now()})
}

// AwaitReaders waits until the threads that were sent the size of a file have continued: they sleep
// in another place, or have had a CPU since. It looks at a thread again even if it has continued
// before: it may take the next size from the reply to another thread.
func (k *threads) AwaitReaders(ino format.Ino) {
	const usual = 8 // so many need no allocation
	waiting := make([]runState, 0, usual)
	for _, t := range k.sizes[ino%sizeShards].appendRecent(make([]sizeReader, 0, usual), time.Now()) {
		r := runState{tid: t.tid, same: t.ino == ino, sent: t.sent}
		r.keepsPage = r.same && k.isOlder(relookupMinor)
		if k.continued.look(&r) {
			waiting = append(waiting, r)
		}
	}
	for n := len(waiting); n > 0; {
		time.Sleep(cpuStep)
		still := 0
		for _, r := range waiting[:n] {
			if k.continued.lookAgain(&r) {
				waiting[still] = r
				still++
			}
		}
		n = still
	}
}

// runState is a thread that has to continue.
type runState struct {
	tid     int32
	sent    time.Time // when it was last sent a size
	same    bool      // that of the file that is invalidated, not of another one
	seen    time.Time // when first was read
	first   string    // see [procfs.RunStats]
	changed bool      // it has had a CPU since

	keepsPage bool // see relookupMinor
}

// isOverdue reports whether the thread is no longer waited for.
func (r *runState) isOverdue(now time.Time) bool {
	if r.keepsPage {
		return now.Sub(r.sent) >= maxPageWait
	}
	return now.Sub(r.sent) >= maxCPUWait
}

// continuedTime is how long a thread that has continued counts as running. A revocation of many
// files waits once for the threads that read them, not once for each file.
const continuedTime = 5 * time.Millisecond

// continuedThreads are the last threads that have continued, by thread id.
type continuedThreads struct {
	mu   sync.Mutex
	last [sizeShards]struct {
		tid int32
		at  time.Time
	} // +checklocks:mu
}

// needsLook reports whether only the state of a thread can show that it has continued.
func (t *continuedThreads) needsLook(r *runState, now time.Time) bool {
	return !r.isOverdue(now) && (r.keepsPage || !t.has(r, now))
}

// look reports whether the caller has to wait for a thread, and call lookAgain.
func (t *continuedThreads) look(r *runState) bool {
	now := time.Now()
	if !t.needsLook(r, now) {
		return false
	}
	var ok bool
	r.seen = now
	if r.first, ok = procfs.RunStats(r.tid); !ok {
		time.Sleep(blindWait - time.Since(r.sent))
		return false
	}
	if r.first == "" {
		t.add(r)
	}
	return r.first != ""
}

// lookAgain does the same after cpuStep.
func (t *continuedThreads) lookAgain(r *runState) bool {
	if r.changed { // it had a CPU before the last step, not just now
		t.add(r)
		return false
	}
	now, _ := procfs.RunStats(r.tid)
	if now == "" {
		t.add(r)
		return false
	}
	r.changed = now != r.first
	return !r.isOverdue(time.Now())
}

func (t *continuedThreads) has(r *runState, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := &t.last[r.tid%sizeShards]
	return c.tid == r.tid && (!r.same || c.at.After(r.sent)) && now.Sub(c.at) < continuedTime
}

func (t *continuedThreads) add(r *runState) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := &t.last[r.tid%sizeShards]
	c.tid, c.at = r.tid, r.seen
}

// notifier is a goroutine that sends notifications, and whose state can be read.
type notifier struct{ tid atomic.Int32 }

// run calls send on a thread of its own.
func (n *notifier) run(send func()) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	n.tid.Store(int32(unix.Gettid()))
	defer n.tid.Store(0)
	send()
}

// isBlocked reports whether the notifier sleeps in the kernel, and does not just lack a CPU.
func (n *notifier) isBlocked() bool {
	tid := n.tid.Load()
	if tid == 0 {
		return false
	}
	call, err := procfs.CurrentCall(tid)
	return err == nil && call.Nr == unix.SYS_WRITEV
}

// notifierPoll is the pause between two looks at a notifier.
const notifierPoll = time.Millisecond

// Notify implements [coherence.Threads].
func (*threads) Notify(limit time.Duration, send func(), mayLeave func() bool) {
	var n notifier
	done := make(chan struct{})
	go n.run(func() {
		defer close(done)
		send()
	})
	for began := time.Now(); limit < 0 || time.Since(began) < limit; {
		select {
		case <-done:
			return
		case <-time.After(notifierPoll):
		}
		if mayLeave() && n.isBlocked() {
			return
		}
	}
}
