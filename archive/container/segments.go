// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package container

import (
	"bytes"
	"io"
)

// SetSegments makes the object the head of a segmented copy. It must precede the only file, whose
// data and padding then go to segments. What would precede the data becomes the member ID.header.
// So that member, the segments and the object together are an ordinary tar file.
func (w *Writer) SetSegments(segments io.Writer) {
	w.cut = &cut{segments: segments, object: w.out.w}
	w.out.w = &w.cut.header
}

// cut has the three parts of a segmented copy.
type cut struct {
	header           bytes.Buffer
	segments, object io.Writer // segments is nil once the data has begun
}

// beginData switches to the segments if these are due, and returns what switches to the object.
func (w *Writer) beginData() (end func()) {
	c := w.cut
	if c == nil || c.segments == nil {
		return func() {}
	}
	w.out, c.segments = counter{w: c.segments}, nil
	return func() { w.out.w, w.out.n = c.object, 0 }
}

func (w *Writer) writeCutHeader() error {
	if w.cut == nil {
		return nil
	}
	_, err := w.describe(".header", func(out io.Writer) error {
		_, err := out.Write(w.cut.header.Bytes())
		return err
	})
	return err
}
