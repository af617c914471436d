// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/traits"
)

// An object has its files in the order of their paths, so the next file is usually close by.
const (
	smallRead = 512 << 10 // bytes
	blockSize = 2 << 20
	maxBlocks = 12
)

// blockCache has the parts of objects that were used last, the newest first.
type blockCache struct {
	mu     sync.Mutex
	blocks []*block // guarded by mu
}

type blockID struct {
	store, key string
	offset     int64
}

type block struct {
	blockID
	data []byte
}

func (c *blockCache) get(id blockID) *block {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.IndexFunc(c.blocks, func(b *block) bool { return b.blockID == id })
	if i < 0 {
		return nil
	}
	b := c.blocks[i]
	c.blocks = slices.Insert(slices.Delete(c.blocks, i, i+1), 0, b)
	return b
}

func (c *blockCache) add(b *block) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.blocks = slices.Insert(c.blocks[:min(len(c.blocks), maxBlocks-1)], 0, b)
}

func (c *blockCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.blocks = nil
}

// readingAhead is the store for the data. It fetches a whole block for a small read.
type readingAhead struct {
	readOnly
	cache *blockCache
}

func (s readingAhead) Open(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if off < 0 || n <= 0 || n > smallRead || !strings.HasPrefix(key, destination.ObjectsPrefix) {
		return s.reading.Open(ctx, key, off, n)
	}
	var parts []io.Reader
	for start := off - off%blockSize; start < off+n; start += blockSize {
		data, err := s.block(ctx, blockID{s.String(), key, start})
		if errors.Is(err, unix.EIO) { // a bad sector may be in another file
			return s.reading.Open(ctx, key, off, n)
		}
		if err != nil {
			return nil, err
		}
		parts = append(parts, bytes.NewReader(data[min(max(off-start, 0), int64(len(data))):]))
	}
	return io.NopCloser(io.LimitReader(io.MultiReader(parts...), n)), nil
}

func (s readingAhead) block(ctx context.Context, id blockID) ([]byte, error) {
	if b := s.cache.get(id); b != nil {
		return b.data, nil
	}
	body, err := s.reading.Open(ctx, id.key, id.offset, blockSize)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	data := make([]byte, 0, blockSize)
	for err == nil && len(data) < blockSize {
		var n int
		n, err = body.Read(data[len(data):blockSize])
		data = data[:len(data)+n]
		traits.ReportProgress(ctx)
	}
	if err != nil && err != io.EOF {
		return nil, err
	}
	s.cache.add(&block{id, data})
	return data, nil
}
