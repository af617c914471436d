// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strconv"
	"sync"
	"time"
)

// holdTime is how long a reader that is not read keeps a stream that others wait for. Its caller
// may be the one that waits, or may be giving way to a more urgent recall.
const holdTime = time.Second / 2

// Open asks for the size first. So a program that exits with 0 too early has failed, and the
// object does not count as too short.
func (p *program) Open(ctx context.Context, key string, off, n int64, opts Options) (io.ReadCloser, error) {
	var o placed
	err := checkRange(key, off, n)
	if err == nil {
		o, err = p.find(ctx, key, opts)
	}
	if err != nil {
		return nil, errorOf(p, "get", key, err)
	}
	return p.get(ctx, o, off, n, opts)
}

func (p *program) get(ctx context.Context, o placed, off, n int64, opts Options) (io.ReadCloser, error) {
	if o.Cold {
		return nil, p.coldError(o.Key)
	}
	r := &programReader{p: p, opts: opts, object: o, off: off, left: max(o.Size-off, 0)}
	if n >= 0 {
		r.left = min(r.left, n)
	}
	r.ctx, r.cancel = context.WithCancel(ctx)
	// The first byte shows whether get finds the object cold or missing.
	first := make([]byte, min(r.left, 1))
	if _, err := io.ReadFull(r, first); err != nil {
		r.Close()
		return nil, err
	}
	r.ahead = first
	return r, nil
}

// programReader reads a range of an object. It calls get again if it has given up its stream.
type programReader struct {
	p      *program
	ctx    context.Context
	cancel context.CancelFunc
	object placed
	opts   Options

	mu        sync.Mutex
	ahead     []byte // was read from the program, and not by the caller
	off, left int64  // the range that the program has yet to print
	get       *process
	idle      *time.Timer // runs between the reads of a process with a stream
	err       error
}

func (r *programReader) Read(b []byte) (n int, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err == nil {
		r.err = ended(r.ctx)
	}
	switch {
	case r.err != nil, len(b) == 0:
	case len(r.ahead) > 0:
		n = copy(b, r.ahead)
		r.ahead = r.ahead[n:]
	case r.left == 0:
		return 0, io.EOF
	default:
		n, r.err = r.read(b[:min(int64(len(b)), r.left)])
	}
	if r.err != nil || r.left == 0 {
		r.stop()
	}
	if r.err != nil {
		r.err = r.p.confirmed(r.ctx, r.object.Key, r.err, r.opts)
		return 0, errorOf(r.p, "get", r.object.Key, r.err)
	}
	return n, nil
}

// read returns the last bytes only after the program has succeeded.
func (r *programReader) read(b []byte) (int, error) {
	if r.get == nil {
		if err := r.start(); err != nil {
			return 0, err
		}
	}
	if r.idle != nil {
		r.idle.Stop()
		defer r.idle.Reset(holdTime)
	}
	n, err := r.get.Read(b)
	r.off, r.left = r.off+int64(n), r.left-int64(n)
	if err == io.EOF {
		return 0, fmt.Errorf("the program exited with 0 although %d bytes were missing: correct it", r.left)
	}
	if err != nil || r.left > 0 {
		return n, err
	}
	if _, err = r.get.Read(make([]byte, 1)); err == nil {
		return 0, errors.New("the program printed more bytes than were asked for: correct it")
	} else if err != io.EOF {
		return 0, err
	}
	return n, nil
}

func (r *programReader) start() (err error) {
	p, needsStream := r.p, isBulk(r.object.Key)
	var delay time.Duration
	if needsStream {
		delay = p.delay
		if err := p.medium.acquire(r.ctx, r.object.position, delay); err != nil {
			return err
		}
	}
	r.get, err = p.start(r.ctx, delay, "get", p.root+r.object.Key, strconv.FormatInt(r.off, 10),
		strconv.FormatInt(r.left, 10))
	if err == nil {
		r.get.stdin.Close()
	}
	if needsStream && err != nil {
		p.medium.release()
	} else if needsStream {
		r.idle = time.AfterFunc(holdTime, r.giveWay)
	}
	return err
}

func (r *programReader) giveWay() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.idle == nil {
		return
	}
	if r.p.medium.isWanted() || r.ctx.Err() != nil {
		r.stop()
	} else {
		r.idle.Reset(holdTime)
	}
}

// stop stops the program, and frees its stream.
func (r *programReader) stop() {
	if r.get != nil {
		r.get.close()
		r.get = nil
	}
	if r.idle != nil {
		r.idle.Stop()
		r.idle = nil
		r.p.medium.release()
	}
}

func (r *programReader) Close() error {
	r.cancel() // a read may hold the lock
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stop()
	r.err = fs.ErrClosed
	return nil
}
