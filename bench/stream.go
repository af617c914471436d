// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	"cmp"
	"io"
	"runtime"
	"slices"
	"time"

	"scoutfs/block"
	"scoutfs/iouring"
)

// streamWorker replaces each operation as soon as it is complete, so the device never runs empty.
// It uses the same kind of ring as the pipelines of a mount do for direct I/O.
type streamWorker struct {
	*deviceWorker
	memory  []byte // holds the buffers of all operations
	isFixed bool   // the ring has registered it
	ring    *iouring.Commands
	idle    []int       // the operations that are not under way
	began   []time.Time // the start of each operation
}

// canStream reports whether a job needs no batches. A flush needs a moment without operations.
func canStream(j *Job, f *block.File) bool {
	if j.Batch > 0 || j.Depth < 2 || j.Depth > maxStream || j.Fsync > 0 || j.NoRing {
		return false
	}
	ring, err := iouring.NewCommands(1)
	if err != nil {
		return false
	}
	ring.Close()
	op := block.Op{Buf: block.AlignedBuf(j.BlockSize)}
	defer block.FreeBuf(op.Buf)
	_, ok := f.BeginOp(&op)
	if ok {
		f.EndOp(&op)
	}
	return ok
}

const maxStream = 32768 // the greatest size of a ring

func newStreamWorker(w *deviceWorker) *streamWorker {
	memory := block.AlignedBuf(w.j.Depth * w.j.BlockSize)
	for buf := range slices.Chunk(memory, w.j.BlockSize) {
		w.ops = append(w.ops, block.Op{Buf: buf})
	}
	fill(w)
	return &streamWorker{deviceWorker: w, memory: memory}
}

func (w *streamWorker) begin() (err error) {
	if w.ring, err = iouring.NewCommands(len(w.ops)); err != nil {
		return err
	}
	runtime.LockOSThread() // the kernel completes an operation on the thread that has submitted it
	w.began = make([]time.Time, len(w.ops))
	for i := range w.ops {
		w.idle = append(w.idle, i)
	}
	w.isFixed = w.j.FixedBufs && register(w.ring, w.memory)
	return nil
}

// end waits for the operations that are still under way.
func (w *streamWorker) end() (err error) {
	if w.ring == nil {
		return nil
	}
	defer runtime.UnlockOSThread()
	defer w.ring.Close()
	for len(w.idle) < len(w.ops) {
		_, failed := w.reap()
		err = cmp.Or(err, failed)
	}
	return err
}

func (w *streamWorker) step() (step, error) {
	if w.ring == nil {
		if err := w.begin(); err != nil {
			return step{}, err
		}
	}
	for len(w.idle) > 0 {
		i := w.idle[len(w.idle)-1]
		if len(w.prepare(w.ops[i:i+1])) == 0 {
			break
		}
		fd, ok := w.f.BeginOp(&w.ops[i])
		if !ok {
			return w.perform(w.ops[i : i+1])
		}
		w.idle = w.idle[:len(w.idle)-1]
		w.began[i] = time.Now()
		if w.isFixed {
			w.ring.PushPart(fd, &w.ops[i], addressOf(w.ops[i].Buf), uint64(i))
		} else {
			w.ring.PushOp(fd, &w.ops[i], uint64(i))
		}
	}
	if len(w.idle) == len(w.ops) {
		return step{}, io.EOF
	}
	// An operation that waited for others to share its system call would leave the device idle.
	_ = w.ring.Enter(0) // reap submits what the kernel does not take now
	return w.reap()
}

// reap waits for one operation.
func (w *streamWorker) reap() (step, error) {
	i, n := w.ring.Wait()
	ops := w.ops[i : i+1]
	w.f.EndOp(&ops[0])
	w.idle = append(w.idle, int(i))
	if n != len(ops[0].Buf) { // a batch knows what to repeat, and what to report
		return w.perform(ops)
	}
	return w.finish(ops, w.began[i])
}
