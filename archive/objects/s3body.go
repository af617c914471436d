// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"io/fs"
	"sync"
)

// lentBody is the body of a request, in a buffer that is used again afterwards. A connection that
// was cut may still read the body when the request has returned, and must not get other data.
type lentBody struct {
	mu     sync.Mutex
	reader *bytes.Reader // nil after end; guarded by mu
}

func lend(b []byte) *lentBody { return &lentBody{reader: bytes.NewReader(b)} }

func (l *lentBody) Read(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.reader == nil {
		return 0, fs.ErrClosed
	}
	return l.reader.Read(b)
}

func (l *lentBody) Seek(offset int64, whence int) (int64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.reader == nil {
		return 0, fs.ErrClosed
	}
	return l.reader.Seek(offset, whence)
}

// end takes the buffer back.
func (l *lentBody) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reader = nil
}
