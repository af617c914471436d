// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/iouring"
)

// uring is the transport over io_uring.
//
// The kernel has a queue for each possible CPU, with the requests of threads
// that run there. An entry of the queue takes one request and gets the next when
// it is answered. Each has a thread on that CPU, so that client and handler need
// not wake another CPU. A handler may block: whenever the last idle entry takes
// a request, another one is added.
//
// Requests that came while there was no idle entry wait until one of the queue
// is answered; the kernel gives none to an entry that is added. A token makes
// sure that something is answered.
//
//	idle --request--> handled --reply--> idle
//	  \--token--> answered at once, or parked if the queue has not needed it for a second
//	parked --answer--> idle
type uring struct {
	c       *Conn
	h       Handler
	queues  []queue
	memory  *arena
	headers slab
	anchor  anchor
	cpus    unix.CPUSet  // where threads of this process may run
	threads atomic.Int32 // workers
	single  ringPool     // rings of workers, for one entry
	batches ringPool     // rings for up to returnBatch entries

	hugePages atomic.Int32 // entries that have taken one: see streams.go

	hasPoolOffer bool   // the kernel has offered pools of buffers
	pools        *pools // nil without zero copy

	transfers Transferrer // h, if it is one
	adopted   []*entry    // the entries with requests of the previous program, kept until Serve
}

// queue is what belongs to one CPU.
type queue struct {
	u     *uring
	cpu   int
	idle  atomic.Int32 // entries without a request, as last seen by a worker
	low   atomic.Int32 // the fewest that were idle since the last call of trim, about
	inUse atomic.Int32 // entries that are neither parked nor hold a request that waits
	_     [64]byte     // CPUs share no cache line

	mu      sync.Mutex
	parked  []*entry // each holds a token; guarded by mu
	claimed int      // entries that are not parked, or are being made; guarded by mu
	given   int      // entries with given memory; guarded by mu

	isUnmounting bool // see unpark; guarded by mu

	answered []*entry // entries of answered deferred requests, not given back yet; guarded by mu

	pipeline pipeline

	pooled    atomic.Int32  // entries, if the queue has a pool
	returning chan struct{} // see returnAlone
}

// start has the kernel send requests over io_uring. It is called after the
// reply to INIT.
func (u *uring) start() {
	for i := range u.queues {
		q := &u.queues[i]
		q.inUse.Store(1) // the first entry
		q.claimEntry()
		if u.pools != nil {
			q.idle.Store(1)
			u.c.loops.Go(func() { q.work(q.pooledEntry(u.headers.take())) })
		}
	}
	if u.pools == nil {
		u.c.loops.Go(u.idleLoop)
	}
	u.c.loops.Go(func() { u.anchor.hold(u.h) })
}

func (u *uring) close() {
	u.anchor.close()
	u.single.close()
	u.batches.close()
	for i := range u.queues {
		u.queues[i].pipeline.close()
		for _, e := range u.queues[i].parked {
			e.free(u.memory)
		}
	}
	u.headers.free()
	if u.pools != nil {
		u.pools.close()
	}
}

// openRing makes a ring, however long that takes.
func (u *uring) openRing(entries int) *iouring.Commands {
	for tries := 0; ; tries++ {
		ring, err := iouring.NewCommands(entries)
		if err == nil && u.pools != nil {
			if err = ring.MakeBuffers(1); err != nil {
				ring.Close()
			}
		}
		if err == nil {
			return ring
		}
		if tries == 0 {
			u.c.log.Error("fuse: requests wait until there can be another ring: free memory, "+
				"or raise the limits of open files and locked memory", "dir", u.c.dir, "err", err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// ringPool keeps rings that are not in use.
type ringPool struct {
	u       *uring
	entries int
	idle    chan *iouring.Commands
}

func (p *ringPool) take() *iouring.Commands {
	select {
	case r := <-p.idle:
		return r
	default:
		return p.u.openRing(p.entries)
	}
}

// give takes a ring back that has no operation under way.
func (p *ringPool) give(r *iouring.Commands) {
	select {
	case p.idle <- r:
	default:
		r.Close()
	}
}

func (p *ringPool) close() {
	for len(p.idle) > 0 {
		(<-p.idle).Close()
	}
}

// idleLoop waits for the first request of each queue, so that CPUs on which no program
// uses the file system cost no thread.
func (u *uring) idleLoop() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	ring := u.openRing(len(u.queues))
	defer ring.Close()
	entries := make([]*entry, len(u.queues))
	for i := range u.queues {
		q := &u.queues[i]
		q.idle.Store(1)
		entries[i] = newEntry(q, growableMemory())
		entries[i].passing = true
		ring.Push(&entries[i].next)
	}
	for range entries {
		id, errno := u.result(ring)
		e := entries[id]
		if errno != 0 {
			e.free(u.memory)
			continue
		}
		e.startWorker()
	}
}

// result waits for the next result. Every error means that the connection has
// ended.
func (u *uring) result(ring *iouring.Commands) (id uint64, errno unix.Errno) {
	id, res := ring.Wait()
	if res < 0 {
		errno = unix.Errno(-res)
		u.ended(errno)
	}
	return id, errno
}

// ended handles the error of a command.
func (u *uring) ended(errno unix.Errno) {
	if errno != unix.ENOTCONN && errno != unix.ECONNABORTED {
		u.c.fail(fmt.Errorf("fuse: requests of %s over io_uring: %w", u.c.dir, errno))
		u.c.loops.Go(func() { _ = u.c.Unmount(true, true) }) // it needs this thread to go on
	}
	u.c.stop()
}

// take counts an entry that has got a request, and keeps another one idle.
func (q *queue) take() {
	idle := q.idle.Add(-1)
	if idle < 1 {
		q.grow()
	}
	if idle < q.low.Load() { // a lost update only delays trim
		q.low.Store(idle)
	}
}

// grow adds an entry to a queue that has no idle one.
func (q *queue) grow() {
	if q.u.c.ended.Load() || q.u.c.pause.frozen.Load() || !q.claimEntry() {
		return
	}
	q.addWorker(q.spare)
}

// addWorker counts one more idle entry, and starts a worker that gets it from a function.
func (q *queue) addWorker(get func() *entry) {
	q.idle.Add(1)
	q.inUse.Add(1)
	q.u.c.loops.Go(func() { q.work(get()) })
}

const (
	trimTime     = time.Second
	spareEntries = 4 // idle ones that a queue keeps
)

// trimLoop parks entries that their queues have not needed for some time. How many requests are
// under way changes all the time, and each change of the entries costs a thread, a ring and two
// tokens.
func (u *uring) trimLoop(ended <-chan struct{}) {
	tick := time.NewTicker(trimTime)
	defer tick.Stop()
	for {
		select {
		case <-ended:
			return
		case <-tick.C:
			for i := range u.queues {
				u.queues[i].trim()
			}
		}
	}
}

// trim parks entries that have been idle since the last call.
func (q *queue) trim() {
	surplus := q.low.Swap(q.idle.Load()) - spareEntries
	if surplus <= 0 {
		return
	}
	defer q.here()()
	for range surplus {
		q.send(retireToken)
	}
}

// spare is an entry that is not in use, with given memory if the queue may have
// more of that. One that was parked has a token to answer, so it gets what waits.
// A new one does not: a token has to follow.
func (q *queue) spare() *entry {
	q.mu.Lock()
	defer q.mu.Unlock()
	var m memory
	if q.given < q.u.memory.share && q.u.pools == nil {
		m, _ = q.u.memory.takeGiven()
	}
	if len(q.parked) > 0 && !m.given {
		return q.takeParkedLocked()
	}
	var e *entry
	switch {
	case q.u.pools != nil:
		e = q.pooledEntry(q.u.headers.take())
	case m.given:
		q.given++
		e = newEntry(q, m)
	default:
		e = newEntry(q, growableMemory())
	}
	e.follow = wakeToken
	return e
}

// park keeps an entry with the token that it holds, unless it is the only idle
// one of a connection that is not frozen, or an unmount has begun.
func (q *queue) park(e *entry) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.isUnmounting {
		return false
	}
	if q.idle.Add(-1) < 1 && !q.u.c.pause.frozen.Load() {
		q.idle.Add(1)
		return false
	}
	e.passing = false
	e.replyError(e.unique(), 0)
	e.discardPayload()
	q.parked = append(q.parked, e)
	q.claimed--
	q.inUse.Add(-1)
	return true
}

// unpark answers the token of a parked entry, since the kernel makes no new ones once an unmount
// has begun. DESTROY may have come while all entries were parked, and would wait for ever.
func (q *queue) unpark() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.isUnmounting = true
	if len(q.parked) > 0 && !q.u.c.ended.Load() {
		e := q.takeParkedLocked()
		q.claimed++
		q.addWorker(func() *entry { return e })
	}
}

func (q *queue) takeParkedLocked() *entry {
	e := q.parked[len(q.parked)-1]
	q.parked = q.parked[:len(q.parked)-1]
	return e
}

// here keeps this goroutine on a thread of its own, on the queue's CPU, until
// back is called.
func (q *queue) here() (back func()) {
	runtime.LockOSThread()
	q.pinThread()
	return func() {
		_ = unix.SchedSetaffinity(0, &q.u.cpus)
		runtime.UnlockOSThread()
	}
}

func (q *queue) pinThread() {
	var one unix.CPUSet
	one.Set(q.cpu)
	_ = unix.SchedSetaffinity(0, &one) // fails if the CPU was taken offline
}

// send sends a token to the queue. The caller is on its CPU. watchLoop
// repeats lost tokens.
func (q *queue) send(kind token) {
	if q.u.anchor.held.Load() {
		if err := q.u.anchor.send(kind); errors.Is(err, unix.ENOENT) && kind == wakeToken {
			q.unpark()
		}
	} else if kind == wakeToken {
		q.u.c.loops.Go(func() {
			defer q.here()()
			q.u.anchor.hold(q.u.h)
		})
	}
}

// sendFromAnywhere is send for a caller on any CPU.
func (q *queue) sendFromAnywhere(kind token) {
	defer q.here()()
	q.send(kind)
}
