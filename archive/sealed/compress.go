// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sealed

import (
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"sync"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/zstd"

	"scoutfs/archive/objects"
	"scoutfs/archive/pipeline"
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

// compressor returns the compressed form of what it reads. It compresses several frames at once.
type compressor struct {
	ctx       context.Context
	body      io.Reader
	frameSize int
	encoders  *sync.Pool
	queue     *pipeline.Queue
	bodyErr   error // io.EOF when the queue has the last frame

	data    []byte // the bytes that were not returned yet
	lengths []byte // the stored length of each frame, for the table
	size    int64
	err     error // follows data
}

// newCompressor returns a compressor, whose queue the caller must close.
func (s *Store) newCompressor(ctx context.Context, body io.Reader, opts objects.Options) *compressor {
	streams := cmp.Or(opts.Compressors, new(pipeline.Host).NewStreams(1, 0))
	return &compressor{
		ctx: ctx, body: body, frameSize: int(s.FrameSize), encoders: &s.encoders, queue: streams.NewQueue(),
	}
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

// next waits for a frame. After the last one it adds the table, and returns io.EOF.
func (c *compressor) next() (err error) {
	c.startFrames()
	if c.bodyErr != nil && c.bodyErr != io.EOF {
		return c.bodyErr
	}
	if c.queue.Len() == 0 {
		c.data = c.appendTable(nil)
		return io.EOF
	}
	if c.data, err = c.queue.Next(); len(c.data) > 0 {
		c.lengths = le.AppendUint32(c.lengths, uint32(len(c.data)-labelSize))
	}
	return err
}

// startFrames reads as many frames as the queue takes.
func (c *compressor) startFrames() {
	for c.bodyErr == nil {
		// The buffer has the plain frame, and then room for one that does not shrink.
		step := c.queue.Add(c.ctx, 2*c.frameSize+c.frameSize/128+labelSize)
		if step == nil {
			return
		}
		var n int
		n, c.bodyErr = fill(c.body, step.Buffer[:c.frameSize])
		c.size += int64(n)
		step.Go(func() ([]byte, error) { return c.compressFrame(step.Buffer[:n], step.Buffer[c.frameSize:]) })
	}
}

// compressFrame returns a frame with its label, in the memory of room. No bytes have no frame.
func (c *compressor) compressFrame(plain, room []byte) (_ []byte, err error) {
	if len(plain) == 0 {
		return nil, nil
	}
	encoder, ok := c.encoders.Get().(*zstd.Encoder)
	if !ok {
		encoder, err = zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(maxFrame),
			zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithLowerEncoderMem(true))
		if err != nil {
			return nil, err
		}
	}
	defer c.encoders.Put(encoder)
	out := encoder.EncodeAll(plain, room[:labelSize])
	for i, n := range []uint32{labelMagic, labelSize - 8, uint32(len(out) - labelSize), uint32(len(plain))} {
		le.PutUint32(out[4*i:], n)
	}
	return out, nil
}

func (c *compressor) appendTable(b []byte) []byte {
	start := len(b)
	b = le.AppendUint32(le.AppendUint32(b, tableMagic), uint32(len(c.lengths)+footerSize))
	b = le.AppendUint32(append(b, c.lengths...), uint32(c.frameSize))
	b = le.AppendUint64(le.AppendUint32(b, uint32(len(c.lengths)/4)), uint64(c.size))
	return le.AppendUint64(b, xxhash.Sum64(b[start:]))
}
