// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sealed

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"

	"scoutfs/archive/container"
	"scoutfs/archive/objects"
)

const (
	tailGuess = 4 << 10 // bytes; has the table of an object of 3 GiB
	maxFrames = 1 << 24 // the frames of one object; bounds the memory of a reader
)

// table says where the frames of an object are.
type table struct {
	stored    int64   // the size of the object in the store
	size      int64   // plain bytes
	frameSize int64   // plain bytes of each frame but the last
	starts    []int64 // the offset of each label, and the end of the last frame
	cut       error   // why the frames after these cannot be found; nil if there are none
}

func (t *table) count() int64 { return int64(len(t.starts) - 1) }

// add adds a frame if it can have that stored length.
func (t *table) add(length uint32) bool {
	if length > maxFrame+maxFrame/128 || t.count() == maxFrames {
		return false
	}
	t.starts = append(t.starts, t.starts[t.count()]+labelSize+int64(length))
	return true
}

// Size returns the plain size of a compressed object, or that of its part before any damage that
// hides the rest. It reads the end of the object.
func (s *Store) Size(ctx context.Context, key string, opts objects.Options) (int64, error) {
	info, err := s.raw.Stat(ctx, s.Name(key), opts)
	if err != nil {
		return 0, err
	}
	t, ok := s.tables.get(key, opts.Epoch)
	if !ok || t.stored != info.Size {
		t, err = s.loadTable(ctx, key, info.Size, opts)
		if err != nil {
			return 0, err
		}
	}
	if t.cut != nil && !errors.Is(t.cut, container.ErrDamaged) {
		return 0, t.cut
	}
	return t.size, nil
}

func (s *Store) tableOf(ctx context.Context, key string, opts objects.Options) (*table, error) {
	if t, ok := s.tables.get(key, opts.Epoch); ok {
		return t, nil
	}
	info, err := s.raw.Stat(ctx, s.Name(key), opts)
	if err != nil {
		return nil, err
	}
	return s.loadTable(ctx, key, info.Size, opts)
}

func (s *Store) loadTable(ctx context.Context, key string, stored int64, opts objects.Options) (*table, error) {
	began, end := epoch.Load(), stored
	if s.encrypts(key) {
		end = decryptedSize(stored)
	}
	t, err := s.readTable(ctx, key, end, opts)
	if isUnreadable(err) {
		t, err = s.scanLabels(ctx, key, opts)
	}
	if err != nil {
		return nil, err
	}
	t.stored = stored
	s.tables.put(key, t, 8*len(t.starts)+1<<10, began)
	return t, nil
}

// readTail returns the last n bytes before end, after decryption.
func (s *Store) readTail(ctx context.Context, key string, end, n int64, opts objects.Options) ([]byte, error) {
	body, err := s.decrypt(ctx, key, end-n, n, opts)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	b := make([]byte, n)
	return b, s.readFull(key, body, b)
}

func (s *Store) readTable(ctx context.Context, key string, end int64, opts objects.Options) (*table, error) {
	bad := s.damaged(key, "its table of frames is wrong")
	if end < 8+footerSize {
		return nil, bad
	}
	b, err := s.readTail(ctx, key, end, min(end, tailGuess), opts)
	if err != nil {
		return nil, err
	}
	count := int64(le.Uint32(b[len(b)-footerSize+4:]))
	n := 8 + 4*count + footerSize
	if count > maxFrames || n+count*labelSize > end {
		return nil, bad
	}
	if n > int64(len(b)) {
		b, err = s.readTail(ctx, key, end, n, opts)
		if err != nil {
			return nil, err
		}
	}
	b, footer := b[int64(len(b))-n:], b[len(b)-footerSize:]
	t := &table{
		frameSize: int64(le.Uint32(footer)), size: int64(le.Uint64(footer[8:])), starts: make([]int64, 1, count+1),
	}
	ok := le.Uint32(b) == tableMagic && xxhash.Sum64(b[:n-8]) == le.Uint64(footer[16:]) &&
		t.frameSize > 0 && t.frameSize <= maxFrame && t.size >= 0 && t.size <= maxSize &&
		(t.size+t.frameSize-1)/t.frameSize == count
	for i := int64(0); ok && i < count; i++ {
		ok = t.add(le.Uint32(b[8+4*i:]))
	}
	if !ok || t.starts[count] != end-n {
		return nil, bad
	}
	return t, nil
}

// scanLabels makes the table from the labels of the frames, so that damage at the end of an object
// does not spoil all of its files. It reads the whole object.
func (s *Store) scanLabels(ctx context.Context, key string, opts objects.Options) (*table, error) {
	body, err := s.decrypt(ctx, key, 0, -1, opts)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	t := &table{frameSize: 1, starts: []int64{0}}
	for label := make([]byte, labelSize); ; {
		if err = s.readFull(key, body, label); err != nil {
			break
		}
		stored, plain := le.Uint32(label[8:]), int64(le.Uint32(label[12:]))
		if t.count() == 0 && plain > 0 && plain <= maxFrame {
			t.frameSize = plain
		}
		if le.Uint32(label) != labelMagic || plain == 0 || plain > t.frameSize || t.size%t.frameSize != 0 {
			if le.Uint32(label) == tableMagic {
				return t, nil
			}
			break
		}
		if _, err = io.CopyN(io.Discard, body, int64(stored)); err != nil || !t.add(stored) {
			break
		}
		t.size += plain
	}
	if err == nil || err == io.EOF {
		err = s.damaged(key, fmt.Sprintf("its frames from %d on cannot be found", t.count()))
	}
	if t.cut = err; !isUnreadable(err) {
		return nil, err
	}
	return t, nil
}
