// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package farspare

import (
	"time"

	"scoutfs/block"
	"scoutfs/format"
)

// closeWait limits how long a data device that hangs delays the end of a leadership.
const closeWait = time.Second

// Writer writes the copies of a server in the background, so that no commit waits for the data
// device. While that is slow, the writer skips all copies but the newest. Calls of its methods must
// not overlap.
type Writer struct {
	isKeyed func() bool
	newest  chan Copy // holds at most one copy, which waits to be written
	done    chan struct{}
}

// StartWriter returns a writer, which the caller must close. The next copy makes up for one that
// has failed.
func StartWriter(data block.Device, isKeyed func() bool, onError func(error)) *Writer {
	w := &Writer{isKeyed: isKeyed, newest: make(chan Copy, 1), done: make(chan struct{})}
	go func() {
		defer close(w.done)
		k := keeper{data: data}
		for c := range w.newest {
			if err := k.put(&c); err != nil {
				onError(err)
			}
		}
	}()
	return w
}

// Offer has a super block copied whose metadata blocks are durable. finished says that it is
// durable itself. Offer does not block.
func (w *Writer) Offer(s *format.Super, finished bool) {
	select {
	case <-w.newest:
	default:
	}
	w.newest <- Copy{Super: *s, Time: time.Now(), Finished: finished, Keyed: w.isKeyed()}
}

// Close waits a moment for the last copy. A copy that has not begun by then is dropped, since it
// could replace one of the next leader.
func (w *Writer) Close() {
	close(w.newest)
	select {
	case <-w.done:
	case <-time.After(closeWait):
		<-w.newest
	}
}
