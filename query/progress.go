// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package query

import (
	"fmt"
	"io"
	"time"
)

const (
	progressDelay    = time.Second // a short run shows nothing
	progressInterval = 250 * time.Millisecond
)

// progress is a line on a terminal that is overwritten.
type progress struct {
	start, next time.Time
	shownOn     io.Writer // nil while there is no line
}

func (p *progress) clear() {
	if p.shownOn != nil {
		fmt.Fprint(p.shownOn, "\r\x1b[K")
		p.shownOn = nil
	}
}

// showProgress shows how many inodes were read. total is 0 if it is unknown.
func (q *Query) showProgress(done, total uint64) {
	if q.o.Terminal == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	p, now := &q.progress, time.Now()
	if p.start.IsZero() {
		p.start, p.next = now, now.Add(progressDelay)
	}
	if now.Before(p.next) || done == 0 {
		return
	}
	p.next, p.shownOn = now.Add(progressInterval), q.o.Terminal
	text := fmt.Sprintf("%d inodes", done)
	if total >= done {
		left := time.Duration(float64(now.Sub(p.start)) * float64(total-done) / float64(done))
		text = fmt.Sprintf("%d of %d inodes, %d%%, %v left", done, total, done*100/total, left.Round(time.Second))
	}
	fmt.Fprintf(p.shownOn, "\r%s\x1b[K", text)
}

func (q *Query) hideProgress() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.progress.clear()
	q.progress = progress{}
}
