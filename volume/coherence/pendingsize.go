// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"math"
	"slices"
	"sync"

	"scoutfs/format"
)

// A size that was read before a truncation must not reach the kernel after the truncation's reply.
// The file would be longer there, and would show zeros behind its end. The truncation cannot wait
// for such a size: its sender may wait for the page of a READ, and that READ for the truncation. So
// the truncation lowers the size, and waits only for a notification that has begun.

// PendingSize is the size of a file from just before it is read until the kernel has it.
type PendingSize struct {
	Ino format.Ino

	all  *pendingSizes
	size uint64        // all.mu guards it and sent
	sent chan struct{} // nil until the notification begins; closed by end
}

type pendingSizes struct {
	mu     sync.Mutex
	byFile map[format.Ino][]*PendingSize // guarded by mu
}

// begin precedes the read of a size. The caller passes that size to lower, and calls end at last.
func (a *pendingSizes) begin(ino format.Ino) *PendingSize {
	p := &PendingSize{Ino: ino, all: a, size: math.MaxInt64}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byFile == nil {
		a.byFile = make(map[format.Ino][]*PendingSize)
	}
	a.byFile[ino] = append(a.byFile[ino], p)
	return p
}

func (p *PendingSize) lower(size uint64) *PendingSize {
	p.all.mu.Lock()
	defer p.all.mu.Unlock()
	p.size = min(p.size, size)
	return p
}

func (p *PendingSize) current() uint64 {
	p.all.mu.Lock()
	defer p.all.mu.Unlock()
	return p.size
}

// Take returns the size for the notification. From now on a truncation waits for the caller, which
// therefore must not wait for a READ. Take is called at most once.
func (p *PendingSize) Take() uint64 {
	p.all.mu.Lock()
	defer p.all.mu.Unlock()
	p.sent = make(chan struct{})
	return p.size
}

func (p *PendingSize) end() {
	a := p.all
	a.mu.Lock()
	defer a.mu.Unlock()
	a.byFile[p.Ino] = slices.DeleteFunc(a.byFile[p.Ino], func(x *PendingSize) bool { return x == p })
	if len(a.byFile[p.Ino]) == 0 {
		delete(a.byFile, p.Ino)
	}
	if p.sent != nil {
		close(p.sent)
	}
}

// truncated returns when no pending size can raise the kernel's size of a file above size.
func (a *pendingSizes) truncated(tasks Tasks, ino format.Ino, size uint64) {
	a.lower(ino, size)
	a.awaitSent(tasks, ino)
}

// lower limits the sizes of a file whose notifications have not begun.
func (a *pendingSizes) lower(ino format.Ino, size uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, p := range a.byFile[ino] {
		if p.sent == nil {
			p.size = min(p.size, size)
		}
	}
}

// awaitSent waits for the notifications that have begun.
func (a *pendingSizes) awaitSent(tasks Tasks, ino format.Ino) {
	var underWay []chan struct{}
	a.mu.Lock()
	for _, p := range a.byFile[ino] {
		if p.sent != nil {
			underWay = append(underWay, p.sent)
		}
	}
	a.mu.Unlock()
	for _, sent := range underWay {
		correctWait.await(tasks, sent)
	}
}
