// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/host/procfs"
)

// readFrame appends the next zstd frame to b. It returns [io.EOF] if there is none.
func readFrame(r *bufio.Reader, b []byte) (_ []byte, err error) {
	const blockHeader, checksum, repeated = 3, 4, 1 // RFC 8878, 3.1.1
	start, err := r.Peek(zstd.HeaderMaxSize)
	if len(start) == 0 || err != nil && err != io.EOF {
		return nil, err
	}
	var h zstd.Header
	if h.Decode(start) != nil || h.Skippable {
		return nil, container.ErrDamaged
	}
	take := func(n int) bool {
		b = slices.Grow(b, n)[:len(b)+n]
		if _, err = io.ReadFull(r, b[len(b)-n:]); err == io.EOF || len(b) > 2*maxLine {
			err = container.ErrDamaged
		}
		return err == nil
	}
	for ok := take(h.HeaderSize); ok && take(blockHeader); {
		x := b[len(b)-blockHeader:]
		bits := int(x[0]) | int(x[1])<<8 | int(x[2])<<16
		isLast, size := bits&1 != 0, bits>>3
		if bits>>1&3 == repeated {
			size = 1
		}
		if isLast && h.HasCheckSum {
			size += checksum
		}
		ok = take(size) && !isLast
	}
	return b, err
}

// frameDecoder is kept from one frame to the next.
type frameDecoder struct {
	z     *zstd.Decoder
	lines *bufio.Reader
	room  int
}

// eachLineOfFrame calls fn for the lines of a frame, as [readLine] returns them.
func (tl *Timeline) eachLineOfFrame(ctx context.Context, frame []byte, fn func(line []byte, isWhole bool) error) error {
	d := &tl.decoder
	if d.z == nil {
		z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
		if err != nil {
			return err
		}
		*d = frameDecoder{z, bufio.NewReaderSize(nil, 64<<10), int(min(procfs.Room(), maxLine))}
	}
	if err := d.z.Reset(bytes.NewReader(frame)); err != nil {
		return err
	}
	for d.lines.Reset(d.z); ; {
		line, isWhole, err := readLine(ctx, d.lines, d.room)
		if err != nil {
			return env.Ignore(err, io.EOF)
		}
		if isWhole && line[len(line)-1] != '\n' {
			return fmt.Errorf("a frame stops within a line: %w", container.ErrDamaged)
		}
		if err := fn(line, isWhole); err != nil {
			return err
		}
	}
}
