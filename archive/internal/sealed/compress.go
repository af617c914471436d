// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sealed

import (
	"encoding/binary"
	"io"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/zstd"
)

// A compressed object has a label before each frame, and a table at its end. Both are skippable
// frames of zstd, and their numbers are little-endian.
const (
	maxFrame = 4 << 20 // plain bytes

	labelMagic = 0x184d2a53
	labelSize  = 16 // the magic, 8, and the stored and the plain length of the frame

	tableMagic = 0x184d2a54 // the length of the rest follows, and the stored length of each frame
	footerSize = 24         // the plain size of a frame, their number, the size of the object, XXH64
)

var le = binary.LittleEndian

// compressor returns the compressed form of what it reads.
type compressor struct {
	body      io.Reader
	encoder   *zstd.Encoder
	frameSize int

	in, out []byte
	data    []byte // the part of out that was not returned yet
	lengths []byte // the stored length of each frame, for the table
	size    int64
	err     error // follows data
}

func newCompressor(body io.Reader, frameSize int64) (*compressor, error) {
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(maxFrame),
		zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithLowerEncoderMem(true))
	return &compressor{body: body, encoder: encoder, frameSize: int(frameSize)}, err
}

func (c *compressor) Read(b []byte) (int, error) {
	for len(c.data) == 0 {
		if c.err != nil {
			return 0, c.err
		}
		c.err = c.next()
	}
	n := copy(b, c.data)
	c.data = c.data[n:]
	return n, nil
}

// next compresses a frame. With the last one it adds the table, and returns io.EOF.
func (c *compressor) next() (err error) {
	for c.in = c.in[:0]; len(c.in) < c.frameSize && err == nil; { // a small object needs little memory
		c.in = slices.Grow(c.in, min(max(3*len(c.in), 64<<10), c.frameSize-len(c.in)))
		var n int
		n, err = fill(c.body, c.in[len(c.in):min(cap(c.in), c.frameSize)])
		c.in = c.in[:len(c.in)+n]
	}
	if err != nil && err != io.EOF {
		return err
	}
	if c.out = c.out[:0]; len(c.in) > 0 {
		c.out = c.encoder.EncodeAll(c.in, append(c.out, make([]byte, labelSize)...))
		stored := uint32(len(c.out) - labelSize)
		for i, n := range []uint32{labelMagic, labelSize - 8, stored, uint32(len(c.in))} {
			le.PutUint32(c.out[4*i:], n)
		}
		c.lengths, c.size = le.AppendUint32(c.lengths, stored), c.size+int64(len(c.in))
	}
	if err == io.EOF {
		c.out = c.appendTable(c.out)
	}
	c.data = c.out
	return err
}

func (c *compressor) appendTable(b []byte) []byte {
	start := len(b)
	b = le.AppendUint32(le.AppendUint32(b, tableMagic), uint32(len(c.lengths)+footerSize))
	b = le.AppendUint32(append(b, c.lengths...), uint32(c.frameSize))
	b = le.AppendUint64(le.AppendUint32(b, uint32(len(c.lengths)/4)), uint64(c.size))
	return le.AppendUint64(b, xxhash.Sum64(b[start:]))
}
