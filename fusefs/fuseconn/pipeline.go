// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"io"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/iouring"
)

const (
	pipelineEntries = 256 // most entries of a pipeline; each has one operation on its ring

	// pipelineStreak is how many READs and WRITEs in a row a queue must have had before entries
	// move to its pipeline. A move there and back costs as much as a few requests.
	pipelineStreak = 64
)

// pipeline is one thread that serves many entries of a queue while their requests are transfers.
// One system call submits replies and device operations, and waits for requests and completions.
//
// The thread never blocks elsewhere, since the kernel needs it to deliver requests to its entries.
// An entry whose request needs anything more leaves for a worker. The worker that brings the first
// entry runs the pipeline until the last one has left.
type pipeline struct {
	streak atomic.Int32 // up to pipelineStreak, about

	mu      sync.Mutex
	ring    *iouring.Commands // set once, under mu
	free    []uint64          // unused indexes of entries; guarded by mu
	entries []atomic.Pointer[entry]
}

// The identity of a result is one of these and the index of its entry.
const (
	requested = iota * pipelineEntries // the entry has a request
	joined                             // a worker has left it, with a transfer to submit
	completed                          // the entry's device operation has completed
)

// joinPipeline moves the worker's entry to the pipeline, if its request is a transfer and the queue
// has had many. Then the worker has to end.
func (w *worker) joinPipeline() bool {
	q, e, p := w.q, w.e, &w.q.pipeline
	switch {
	case q.u.transfers == nil || q.u.pools != nil || e.transfer != nil || e.passing || w.back == nil:
		return false
	case !e.hasData():
		p.streak.Store(0)
		return false
	case p.streak.Load() < pipelineStreak:
		p.streak.Add(1)
		return false
	}
	index, first, ok := p.add(e, q.u.transfers)
	if !ok {
		p.streak.Store(0)
		return false
	}
	q.take()
	for w.ring.Post(p.ring, joined+index) != nil {
		time.Sleep(time.Millisecond) // the kernel lacks memory
	}
	if first {
		p.run(q, w.a)
	}
	return true
}

// add starts the transfer of e, and gives e an index.
func (p *pipeline) add(e *entry, h Transferrer) (index uint64, first, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ring == nil {
		ring, err := iouring.NewCommands(pipelineEntries)
		if err != nil {
			return 0, false, false // workers serve the requests
		}
		p.ring, p.entries = ring, make([]atomic.Pointer[entry], pipelineEntries)
		for i := range uint64(pipelineEntries) {
			p.free = append(p.free, i)
		}
	}
	n := len(p.free)
	if n == 0 || !e.startTransfer(h) {
		return 0, false, false
	}
	index, p.free = p.free[n-1], p.free[:n-1]
	p.entries[index].Store(e)
	return index, n == pipelineEntries, true
}

// remove frees an index. After the last one the ring belongs to the next worker that joins.
func (p *pipeline) remove(index uint64) (last bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free = append(p.free, index)
	return len(p.free) == pipelineEntries
}

// run serves entries until none is left. a shows the newest transfer, so that watchLoop sends
// tokens while the device hangs.
func (p *pipeline) run(q *queue, a *activity) {
	a.thread.Store(0)
	a.page.Store(0)
	for transfers := 0; ; {
		id, res := p.ring.Wait()
		index := id % pipelineEntries
		e := p.entries[index].Load()
		switch kind := id - index; {
		case kind == completed:
			if transfers--; transfers == 0 {
				a.end()
			}
			if p.reply(e, index, res) {
				continue
			}
			e.startWorker()
		case res < 0:
			q.u.ended(unix.Errno(-res))
			e.free(q.u.memory)
		case kind == joined || e.startTransfer(q.u.transfers):
			if kind == requested {
				q.take()
			}
			transfers++
			a.unique.Store(e.unique())
			p.submit(e, index)
			continue
		default:
			p.streak.Store(0)
			e.startWorker()
		}
		if p.remove(index) {
			return
		}
	}
}

// submit queues the device operation of a transfer. This is the only place that says which memory
// has the data.
func (p *pipeline) submit(e *entry, index uint64) {
	fd, off := e.transfer.Target()
	p.ring.PushOp(fd, &iouring.Op{Write: e.opcode() == opWrite, Off: off, Buf: e.data}, completed+index)
}

// reply queues the reply to a transfer whose operation has returned res, unless a worker has to
// finish it.
func (p *pipeline) reply(e *entry, index uint64, res int) bool {
	var err error
	if res < 0 {
		err = unix.Errno(-res)
	} else if res != len(e.data) {
		err = io.ErrUnexpectedEOF
	}
	e.queue.idle.Add(1) // a worker takes it again
	if !e.transfer.TryFinish(err) {
		return false
	}
	e.transfer = nil
	e.replyTransfer()
	e.next.ID = requested + index
	p.ring.Push(&e.next)
	return true
}

func (p *pipeline) close() {
	if p.ring != nil {
		p.ring.Close()
	}
}
