// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simnet

import (
	"net/netip"
	"os"
	"sync"
	"time"
)

// packet is something that arrives.
type packet struct {
	data []byte
	from netip.AddrPort
	conn *Conn // a new one, for a listener
	err  error // the end of a connection
}

// box is where things arrive and are waited for.
type box struct {
	mu       sync.Mutex
	changed  sync.Cond
	queue    []packet
	err      error // the error that readers get once the queue is empty
	deadline time.Time
	timer    *time.Timer
}

func newBox() *box {
	b := &box{}
	b.changed.L = &b.mu
	return b
}

func (b *box) put(p packet) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err == nil {
		b.queue = append(b.queue, p)
		b.changed.Broadcast()
	}
}

// end lets readers fail when they have read everything, or now.
func (b *box) end(err error, now bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now {
		b.queue = nil
	}
	if b.err == nil || now {
		b.err = err
	}
	if b.timer != nil {
		b.timer.Stop()
	}
	b.changed.Broadcast()
}

// drain takes everything that has arrived.
func (b *box) drain() (q []packet) {
	b.mu.Lock()
	defer b.mu.Unlock()
	q, b.queue = b.queue, nil
	return q
}

// take waits for the first packet. Of a stream it takes what fits into buf.
func (b *box) take(buf []byte, stream bool) (p packet, n int, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.queue) == 0 || !b.deadline.IsZero() && !time.Now().Before(b.deadline) {
		if b.err != nil {
			return p, 0, b.err
		}
		if !b.deadline.IsZero() && !time.Now().Before(b.deadline) {
			return p, 0, os.ErrDeadlineExceeded
		}
		b.changed.Wait()
	}
	p = b.queue[0]
	n = copy(buf, p.data)
	if stream && n < len(p.data) {
		b.queue[0].data = p.data[n:]
	} else {
		b.queue = b.queue[1:]
	}
	return p, n, nil
}

func (b *box) setDeadline(t time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.deadline = t
	if b.timer != nil {
		b.timer.Stop()
		b.timer = nil
	}
	if d := time.Until(t); !t.IsZero() && d > 0 && b.err == nil {
		b.timer = time.AfterFunc(d, func() {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.changed.Broadcast()
		})
	}
	b.changed.Broadcast()
}
