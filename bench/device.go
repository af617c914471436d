// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/block"
)

// Unless it can stream, a device job of depth N has one or two callers, each of which submits one
// batch of N / callers operations after the other: that is how commits and scans use the ring. The
// second caller keeps the device busy while the first reaps its results; it pays if batches are
// long or operations large. Otherwise the second thread costs more in wake-ups than it gains.
const (
	manyDeep     = 64
	manyBytes    = 64 << 10
	deviceLayout = 1 << 20 // bytes of one write that lays out a file
)

// deviceJob is shared by the callers of one of a job's numjobs.
type deviceJob struct {
	j     *Job
	f     *block.File
	size  int64 // the length of the range of offsets, a multiple of the block size
	limit int64 // bytes to transfer; 0: no limit
	next  atomic.Int64
	taken atomic.Int64
}

// deviceWorker is one caller.
type deviceWorker struct {
	*deviceJob
	rng *rand.Rand
	ops []block.Op

	written  written
	unsynced int // writes since the last flush
}

func openDevice(_ context.Context, j *Job) (*engine, error) {
	if err := Layout(j); err != nil {
		return nil, err
	}
	f, err := block.Open(j.Filename, block.OpenOptions{NoRing: j.NoRing, ReadOnly: j.readsOnly()})
	if err != nil {
		return nil, err
	}
	e := &engine{close: f.Close}
	size := f.Size()
	if j.Size > 0 {
		size = min(size, j.Size)
	}
	if size -= size % int64(j.BlockSize); size == 0 {
		return nil, errors.Join(fmt.Errorf("%s is smaller than one block", j.Filename), f.Close())
	}
	batch, callers := deviceBatch(j)
	streams := canStream(j, f)
	if streams {
		callers = 1
	}
	for n := range j.NumJobs {
		d := &deviceJob{j: j, f: f, size: size, limit: size}
		if j.TimeBased {
			d.limit = 0
		}
		for c := range callers {
			w := &deviceWorker{
				deviceJob: d, written: written{}, rng: rand.New(rand.NewPCG(j.Seed, uint64(n*callers+c))),
			}
			if streams {
				e.workers = append(e.workers, newStreamWorker(w))
				continue
			}
			for range batch {
				w.ops = append(w.ops, block.Op{Buf: deviceBuf(j)})
			}
			fill(w)
			e.workers = append(e.workers, w)
		}
	}
	return e, nil
}

// deviceBatch splits a depth into callers and the operations of each.
func deviceBatch(j *Job) (batch, callers int) {
	batch = j.Batch
	if batch == 0 {
		batch = j.Depth
		if j.Depth >= manyDeep || j.BlockSize >= manyBytes {
			batch = max(1, j.Depth/2)
		}
	}
	batch = min(batch, j.Depth)
	return batch, max(1, j.Depth/batch)
}

// deviceBuf is memory that is registered with the ring, or not.
func deviceBuf(j *Job) []byte {
	b := block.AlignedBuf(max(j.BlockSize, 1))
	if j.FixedBufs {
		return b
	}
	block.FreeBuf(b)
	return unregistered(j.BlockSize)
}

// fill gives written blocks contents that no device detects as zeros.
func fill(w *deviceWorker) {
	for i := range w.ops {
		for at := range w.ops[i].Buf {
			w.ops[i].Buf[at] = byte(w.rng.Uint32())
		}
	}
}

func (w *deviceWorker) step() (step, error) {
	ops := w.prepare(w.ops)
	if len(ops) == 0 {
		return step{}, io.EOF
	}
	return w.perform(ops)
}

// prepare chooses the next offsets, and returns as many of the operations as the job has left.
func (w *deviceWorker) prepare(ops []block.Op) []block.Op {
	bs := int64(w.j.BlockSize)
	n := int64(len(ops)) * bs
	if w.limit > 0 {
		if n -= max(w.taken.Add(n)-w.limit, 0); n <= 0 {
			return nil
		}
		ops = ops[:n/bs]
	}
	dir := w.j.nextDirection(w.rng)
	random := w.j.random()
	at := int64(0)
	if !random {
		at = w.next.Add(n) - n
	}
	for i := range ops {
		op := &ops[i]
		op.Write = dir == Write
		if random {
			op.Off = w.rng.Int64N(w.size/int64(w.j.BlockSize)) * int64(w.j.BlockSize)
		} else {
			op.Off = (at + int64(i*w.j.BlockSize)) % w.size
		}
		if op.Write {
			w.written.add(w.j, op.Buf, op.Off)
			w.unsynced++
		}
	}
	return ops
}

// perform does one batch.
func (w *deviceWorker) perform(ops []block.Op) (step, error) {
	start := time.Now()
	err := w.f.Do(ops)
	if err == nil && w.j.Fsync > 0 && w.unsynced >= w.j.Fsync {
		w.unsynced %= w.j.Fsync
		err = w.f.Flush()
	}
	if err != nil {
		return step{}, err
	}
	return w.finish(ops, start)
}

// finish describes and verifies operations that have just succeeded.
func (w *deviceWorker) finish(ops []block.Op, start time.Time) (s step, err error) {
	s = step{dir: Read, ops: len(ops), bytes: len(ops) * w.j.BlockSize, took: time.Since(start)}
	if ops[0].Write {
		s.dir = Write
	}
	for i := 0; i < len(ops) && err == nil && s.dir == Read; i++ {
		err = w.j.verify(ops[i].Buf, ops[i].Off)
	}
	return s, err
}

func (w *deviceWorker) readBack() error {
	buf := w.ops[0].Buf
	return w.written.readBack(w.j, buf, func(off int64) error { return w.f.Do([]block.Op{{Off: off, Buf: buf}}) })
}

// Layout writes a plain file in full if it is missing or too short, so that reads find data.
func Layout(j *Job) (err error) {
	st, err := os.Stat(j.Filename)
	switch {
	case errors.Is(err, fs.ErrNotExist) && j.Size == 0:
		return fmt.Errorf("%w (give --size to make it)", err)
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	case err == nil && (!st.Mode().IsRegular() || st.Size() >= j.Size && st.Size() > 0):
		return nil
	}
	mode := uint32(0o600) // the image of a device is private
	if j.Engine == "path" {
		mode = 0o644
	}
	// os.OpenFile would poll the file without releasing its P, which can deadlock with a FUSE
	// server in this process.
	fd, err := unix.Open(j.Filename, unix.O_RDWR|unix.O_CREAT|unix.O_CLOEXEC, mode)
	if err != nil {
		return &os.PathError{Op: "open", Path: j.Filename, Err: err}
	}
	f := os.NewFile(uintptr(fd), j.Filename)
	defer func() { err = errors.Join(err, f.Close()) }()
	buf := make([]byte, deviceLayout)
	rng := rand.NewChaCha8([32]byte{1})
	_, _ = rng.Read(buf) // cannot fail
	for at := int64(0); at < j.Size; at += int64(len(buf)) {
		j.mark(buf, at)
		if _, err := f.WriteAt(buf[:min(int64(len(buf)), j.Size-at)], at); err != nil {
			return err
		}
	}
	return f.Sync()
}
