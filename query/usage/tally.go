// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package usage

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"slices"
)

const (
	tallyMemory = 16 << 20
	entryMemory = 140 // bytes of a sum in the map, without its key
	fanIn       = 16  // runs that are merged into one
	runBuffer   = 32 << 10
)

// tally has a sum for each of any number of keys. Those that do not fit into its memory are in
// temporary files, as sorted runs. A map of package spill cannot add to a value, and a second map
// in front of it makes du slower.
type tally struct {
	ctx      context.Context
	limit    int // bytes
	tempFile func() (*os.File, error)

	sums   map[string]*Usage
	memory int
	runs   []run // sorted by descending level
}

// run has records in the order of their keys. A record has the length that its key shares with the
// one before, the length of the rest, that rest, and the sums.
type run struct {
	file  *os.File
	level int // how often its records were merged
}

// close leaves the tally empty.
func (t *tally) close() {
	closeRuns(t.runs)
	*t = tally{ctx: t.ctx, limit: t.limit, tempFile: t.tempFile}
}

func closeRuns(runs []run) {
	for _, r := range runs {
		_ = r.file.Close() // the contents are not needed any more
	}
}

func (t *tally) add(key []byte, u *Usage) error {
	if sum := t.sums[string(key)]; sum != nil {
		sum.add(u)
		return nil
	}
	if t.sums == nil {
		t.sums = map[string]*Usage{}
	}
	sum := *u
	t.sums[string(key)] = &sum
	if t.memory += len(key) + entryMemory; t.memory <= t.limit {
		return nil
	}
	return t.spill()
}

// visitor gets a key and its sum, which are valid until it returns.
type visitor func(key []byte, u *Usage) error

// each visits all sums in the order of their keys.
func (t *tally) each(fn visitor) error {
	if len(t.runs) == 0 {
		return t.eachInMemory(fn)
	}
	if err := t.spill(); err != nil {
		return err
	}
	return t.merge(t.runs, fn)
}

func (t *tally) eachInMemory(fn visitor) error {
	var buf []byte
	for _, key := range slices.Sorted(maps.Keys(t.sums)) {
		buf = append(buf[:0], key...)
		if err := fn(buf, t.sums[key]); err != nil {
			return err
		}
	}
	return nil
}

// spill moves the sums in memory to a run. It merges runs of one level, so that few files are open.
func (t *tally) spill() error {
	if err := t.writeRun(0, t.eachInMemory); err != nil {
		return err
	}
	clear(t.sums)
	t.memory = 0
	for n := len(t.runs); n >= fanIn && t.runs[n-fanIn].level == t.runs[n-1].level; n = len(t.runs) {
		inputs := slices.Clone(t.runs[n-fanIn:])
		t.runs = t.runs[:n-fanIn]
		err := t.writeRun(inputs[0].level+1, func(fn visitor) error { return t.merge(inputs, fn) })
		closeRuns(inputs)
		if err != nil {
			return err
		}
	}
	return nil
}

func (t *tally) writeRun(level int, source func(visitor) error) error {
	f, err := t.tempFile()
	if err != nil {
		return err
	}
	t.runs = append(t.runs, run{f, level})
	w := bufio.NewWriterSize(f, runBuffer)
	var last, b []byte
	err = source(func(key []byte, u *Usage) error {
		same := 0
		for same < min(len(key), len(last)) && key[same] == last[same] {
			same++
		}
		b = binary.AppendUvarint(binary.AppendUvarint(b[:0], uint64(same)), uint64(len(key)-same))
		b, last = append(b, key[same:]...), append(last[:same], key[same:]...)
		for _, word := range u.words() {
			b = binary.AppendUvarint(b, *word)
		}
		_, err := w.Write(b)
		return tempError(err)
	})
	if err != nil {
		return err
	}
	return tempError(w.Flush())
}

func tempError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot keep the sums in a temporary file: %w: set TMPDIR to a directory with free space "+
		"outside of the volume", err)
}

// merge visits the sums of runs in the order of their keys, and adds up those of one key.
func (t *tally) merge(runs []run, fn visitor) error {
	var heads []*runReader // sorted by key
	advance := func(r *runReader) error {
		if more, err := r.next(); !more {
			return tempError(err)
		}
		at, _ := slices.BinarySearchFunc(heads, r, func(a, b *runReader) int { return bytes.Compare(a.key, b.key) })
		heads = slices.Insert(heads, at, r)
		return nil
	}
	for _, r := range runs {
		fromStart := io.NewSectionReader(r.file, 0, math.MaxInt64)
		if err := advance(&runReader{r: bufio.NewReaderSize(fromStart, runBuffer)}); err != nil {
			return err
		}
	}
	var key []byte
	var sum Usage
	for len(heads) > 0 && t.ctx.Err() == nil {
		key, sum = append(key[:0], heads[0].key...), Usage{}
		for len(heads) > 0 && bytes.Equal(heads[0].key, key) {
			first := heads[0]
			sum.add(&first.sum)
			heads = slices.Delete(heads, 0, 1)
			if err := advance(first); err != nil {
				return err
			}
		}
		if err := fn(key, &sum); err != nil {
			return err
		}
	}
	return context.Cause(t.ctx)
}

// runReader has one record of a run.
type runReader struct {
	r   *bufio.Reader
	key []byte
	sum Usage
}

// next reads a record, and reports whether there was one.
func (r *runReader) next() (bool, error) {
	same, err := binary.ReadUvarint(r.r)
	if err == io.EOF {
		return false, nil
	}
	var rest uint64
	if err == nil {
		rest, err = binary.ReadUvarint(r.r)
	}
	if err == nil {
		r.key = slices.Grow(r.key[:same], int(rest))[:same+rest]
		_, err = io.ReadFull(r.r, r.key[same:])
	}
	for _, word := range r.sum.words() {
		if err == nil {
			*word, err = binary.ReadUvarint(r.r)
		}
	}
	return err == nil, err
}
