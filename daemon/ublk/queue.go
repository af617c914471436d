// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package ublk

import (
	"errors"
	"io"
	"runtime"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"scoutfs/block"
	"scoutfs/iouring"
	"scoutfs/volume"
)

// ring is one queue of the driver. Only the queue's thread uses it, except for copy and wake.
type ring interface {
	// fetch gives a tag to the driver, with cmdCommit also the result of its request. Wait returns
	// the tag with the next one.
	fetch(cmd uint32, tag int, result int32, buf []byte)
	request(tag int) request
	transfer(tag, fd int, op *iouring.Op) // starts op with the data of a request; Wait returns idTransfer+tag
	// copy moves the data of a request, unless the driver copies to and from the tag's buffer
	// itself.
	copy(tag int, buf []byte, toDriver bool) error
	Wait() (id uint64, res int)
	listen() // makes Wait return idWake once, after a call of wake
	wake()
	close()
}

// Ids of results, besides the tags themselves.
const (
	idTransfer = 1 << 16 // plus a tag
	idWake     = 1 << 17
)

// slot is the state of a tag.
type slot struct {
	request
	buf      []byte
	transfer volume.Transfer
	result   int32
}

// queue serves one ring. The driver takes commands only from the thread that gave the first ones,
// and that thread must not wait for anything else, since its transfers hold locks. So it does
// itself only what is one operation of the data device, and starts a goroutine for any other
// request.
type queue struct {
	d     *device
	ring  ring
	slots []slot

	mu       sync.Mutex
	answered []int // tags whose goroutines have ended; guarded by mu
}

// run serves requests until the driver has taken all tags away. buffers has maxRequest bytes for
// each.
func (q *queue) run(buffers []byte) {
	runtime.LockOSThread()                             // the thread ends with the queue
	_ = unix.Prctl(unix.PR_SET_IO_FLUSHER, 1, 0, 0, 0) // the thread's allocations must not wait for the device
	q.slots = make([]slot, len(buffers)/maxRequest)
	for tag := range q.slots {
		q.slots[tag].buf = buffers[tag*maxRequest:][:maxRequest:maxRequest]
		q.ring.fetch(cmdFetch, tag, 0, q.slots[tag].buf)
	}
	q.ring.listen()
	for tags := len(q.slots); tags > 0; {
		switch id, res := q.ring.Wait(); {
		case id == idWake:
			q.ring.listen()
			q.commitAnswered()
		case id >= idTransfer:
			q.finish(int(id-idTransfer), res)
		case res < 0:
			if tags--; res != -int(syscall.ENODEV) {
				q.d.complain(syscall.Errno(-res))
			}
		default:
			q.begin(int(id))
		}
	}
	q.ring.wake() // the read of listen must end before its buffer is freed
	q.ring.Wait()
	q.ring.close()
}

func (q *queue) begin(tag int) {
	s := &q.slots[tag]
	s.request = q.ring.request(tag)
	if !q.d.requests.TryEnter() {
		go q.serveAfterPause(tag)
		return
	}
	plain := s.op == opRead || s.op == opWrite && s.flags&flagFUA == 0
	if plain && q.d.check(&s.request) == nil && q.d.file.Start(&s.transfer, s.off, s.buf[:s.n], s.op == opWrite) {
		q.ring.transfer(tag, s.transfer.FD, &s.transfer.Op)
		return
	}
	go func() { q.answer(tag, q.serve(tag)) }()
}

// serveAfterPause keeps a request during a pause. If that ends with an exec, the driver gives the
// request to the new program.
func (q *queue) serveAfterPause(tag int) {
	q.d.requests.Enter(q.d.stopping)
	q.answer(tag, q.serve(tag))
}

// serve performs a request by way of the tag's buffer, and may wait.
func (q *queue) serve(tag int) error {
	s := &q.slots[tag]
	err := q.d.check(&s.request)
	if err == nil && s.op == opWrite {
		err = q.ring.copy(tag, s.buf[:s.n], false)
	}
	if err == nil {
		err = q.d.serve(&s.request, s.buf)
	}
	if err == nil && s.op == opRead {
		err = q.ring.copy(tag, s.buf[:s.n], true)
	}
	return err
}

// finish ends a transfer whose operation had the result res. One that failed is repeated in the
// usual way, which knows the reason.
func (q *queue) finish(tag, res int) {
	s := &q.slots[tag]
	if res < 0 {
		s.transfer.Op.Err = syscall.Errno(-res)
	} else if int64(res) != s.n {
		s.transfer.Op.Err = io.ErrUnexpectedEOF
	}
	done, ended := s.transfer.TryFinish()
	if done && (s.op == opRead || !q.d.file.HasPages()) {
		q.d.requests.Leave()
		q.ring.fetch(cmdCommit, tag, int32(s.n), s.buf)
		return
	}
	go q.finishSlowly(tag, done, ended)
}

func (q *queue) finishSlowly(tag int, done, ended bool) {
	s := &q.slots[tag]
	if err := s.transfer.Op.Err; err != nil && !q.d.repeated.Swap(true) {
		q.d.log.Warn("the data device refused a request of a block device, which is repeated with a copy: "+
			"check the device (dmesg)", "err", err)
	}
	if !ended {
		done = s.transfer.Finish()
	}
	if !done {
		q.answer(tag, q.serve(tag))
		return
	}
	q.d.file.DropPages()
	q.answer(tag, nil)
}

// answer passes the result of a request to the queue's thread.
func (q *queue) answer(tag int, err error) {
	s := &q.slots[tag]
	q.d.requests.Leave()
	switch {
	case errors.Is(err, volume.ErrRestart): // it was waiting for offline data when a pause began
		go q.serveAfterPause(tag)
		return
	case errors.Is(err, syscall.ENOLINK), errors.Is(err, block.ErrShut):
		// the mount was aborted, and the driver gives the request to the next daemon
		<-q.d.stopping
		s.result = -int32(syscall.EIO)
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		q.d.complain(err)
		s.result = -int32(syscall.ENOSPC)
	case err != nil:
		q.d.complain(err)
		s.result = -int32(syscall.EIO)
	case s.op == opRead || s.op == opWrite:
		s.result = int32(s.n)
	default:
		s.result = 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.answered = append(q.answered, tag); len(q.answered) == 1 {
		q.ring.wake()
	}
}

func (q *queue) commitAnswered() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, tag := range q.answered {
		q.ring.fetch(cmdCommit, tag, q.slots[tag].result, q.slots[tag].buf)
	}
	q.answered = q.answered[:0]
}
