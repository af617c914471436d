// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"bytes"
	"io"

	"github.com/klauspost/compress/zstd"
)

// FrameBytes is about how many bytes of lines one zstd frame of a dump has. Each frame has only
// whole lines, so a search can fetch and decode a single one.
const FrameBytes = 256 << 10

// FrameWriter compresses the lines of a dump.
type FrameWriter struct {
	out           io.Writer
	encoder       *zstd.Encoder
	lines, packed []byte
	hasFrame      bool
}

// NewFrameWriter returns a writer that passes each frame to out in one call.
func NewFrameWriter(out io.Writer) (*FrameWriter, error) {
	z, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20),
		zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithZeroFrames(true))
	return &FrameWriter{out: out, encoder: z}, err
}

// Write implements [io.Writer].
func (w *FrameWriter) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		least := min(max(FrameBytes-len(w.lines), 1), len(rest)) - 1
		end := bytes.IndexByte(rest[least:], '\n')
		if end < 0 {
			w.lines = append(w.lines, rest...)
			break
		}
		w.lines, rest = append(w.lines, rest[:least+end+1]...), rest[least+end+1:]
		if len(w.lines) < FrameBytes {
			continue
		}
		if err := w.flush(); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

func (w *FrameWriter) flush() error {
	w.packed = w.encoder.EncodeAll(w.lines, w.packed[:0])
	w.lines, w.hasFrame = w.lines[:0], true
	_, err := w.out.Write(w.packed)
	return err
}

// Close writes the last frame.
func (w *FrameWriter) Close() error {
	if len(w.lines) == 0 && w.hasFrame {
		return nil
	}
	return w.flush()
}
