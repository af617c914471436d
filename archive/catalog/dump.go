// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/format"
	"scoutfs/host/procfs"
)

// A dump is two objects: ID.jsonl.zst with an entry for each inode, then ID.json, the summary. It
// counts once both are there.
const (
	EntriesSuffix = ".jsonl.zst"
	SummarySuffix = destination.SummarySuffix
)

// A few compressed bytes can stand for any amount of memory, so a reader has limits. Dumps of
// release 0.2 have all xattrs of an inode, and 125 MiB of them take 167 MiB in a line.
const (
	maxWindow = 32 << 20 // bytes; writers use 1 MiB
	maxLine   = 256 << 20
	maxValues = 4 << 20 // the values in one line; an xattr or a name has two
	maxCopies = 4096    // the copies of one entry
)

var errHugeEntry = errors.New("the entry is too large")

// ReadDump calls fn for each entry, and fails if one cannot be decoded. The checksum is at the end,
// so the entries are right only if the result is nil.
func ReadDump(ctx context.Context, s destination.Store, sum *Summary, fn func(*container.Entry) error) error {
	return readDump(ctx, s, sum, nil, func(e *container.Entry, err error) error {
		if err != nil {
			return fmt.Errorf("%v: dump %s, inode %d: %w", s, sum.ID, e.Ino, err)
		}
		return fn(e)
	})
}

// readDump is [DecodeDump] for a dump in a store. It returns an error of fn as it is. Unless wants
// is nil, it may leave out the entries whose heads are not wanted, which saves decoding them.
func readDump(ctx context.Context, s destination.Store, sum *Summary, wants func(*head) bool,
	fn func(*container.Entry, error) error) error {
	r, done, err := s.Open(ctx, destination.DumpsPrefix+sum.ID+EntriesSuffix, 0, -1)
	if err != nil {
		return err
	}
	defer done()
	var stop, readErr error
	body := container.ReaderFunc(func(b []byte) (n int, _ error) {
		n, readErr = r.Read(b)
		return n, readErr
	})
	err = decodeWanted(ctx, body, sum.Entries, wants, func(e *container.Entry, err error) error {
		stop = fn(e, err)
		return stop
	})
	if env.Ignore(err, container.ErrDamaged, procfs.ErrNoRoom, ctx.Err()) != nil && env.Ignore(readErr, io.EOF) == nil {
		err = fmt.Errorf("%w: %w", err, container.ErrDamaged) // the store has answered, so zstd has refused its bytes
	}
	return cmp.Or(stop, env.Wrap(err, "%v: dump %s", s, sum.ID))
}

// DecodeDump calls fn for the entries of a dump, of which there must be count. If a line cannot be
// decoded, fn gets the reason, and an entry that has at most the number of the inode.
func DecodeDump(ctx context.Context, r io.Reader, count int64, fn func(*container.Entry, error) error) error {
	return decodeWanted(ctx, r, count, nil, fn)
}

func decodeWanted(ctx context.Context, r io.Reader, count int64, wants func(*head) bool,
	fn func(*container.Entry, error) error) error {
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
	if err != nil {
		return err
	}
	defer z.Close()
	lines, room := bufio.NewReaderSize(z, 64<<10), int(min(procfs.Room(), maxLine))
	var h head
	for n := int64(0); ; n++ {
		line, isWhole, err := readLine(ctx, lines, room)
		switch {
		case err == io.EOF && n == count:
			return nil
		case err == io.EOF, err == nil && n == count:
			return fmt.Errorf("it does not have the %d entries of its summary: %w", count, container.ErrDamaged)
		case err != nil:
			return fmt.Errorf("entry %d: %w", n+1, err)
		case wants != nil && isWhole && h.parsePlain(line) && !wants(&h):
			continue
		}
		if err := fn(decodeEntry(line, isWhole)); err != nil {
			return err
		}
	}
}

// readLine returns the next line, or only the start of one that is too long. It keeps at most room
// bytes.
func readLine(ctx context.Context, r *bufio.Reader, room int) (line []byte, isWhole bool, _ error) {
	var pieces [][]byte // appending to one slice would allocate several times the line
	for size := 0; ctx.Err() == nil; {
		piece, err := r.ReadSlice('\n')
		size += len(piece)
		switch {
		case err == bufio.ErrBufferFull:
			if size <= room {
				pieces = append(pieces, bytes.Clone(piece))
			}
		case err != nil && (err != io.EOF || size == 0):
			return nil, false, err
		case size > maxLine:
			return pieces[0], false, nil
		case size > room:
			return nil, false, procfs.ErrNoRoom
		case pieces == nil:
			return piece, true, nil
		default:
			return bytes.Join(append(pieces, piece), nil), true, nil
		}
	}
	return nil, false, ctx.Err()
}

func decodeEntry(line []byte, isWhole bool) (*container.Entry, error) {
	e, err := new(container.Entry), errHugeEntry
	if isWhole && (len(line) <= maxValues || countValues(line) <= maxValues) {
		err = container.DecodeLine(line, e)
	}
	switch {
	case err != nil:
	case len(e.Copies) > maxCopies:
		err = errHugeEntry
	case e.Ino == 0 || e.Size < 0:
		err = errors.New("the entry describes no inode")
	default:
		return unalias(e), nil
	}
	var ino uint64
	_, _ = fmt.Sscanf(string(line[:min(len(line), 32)]), `{"ino":%d,`, &ino)
	return &container.Entry{Ino: format.Ino(ino)}, err
}

// countValues counts the commas of JSON that are not in strings.
func countValues(line []byte) (n int) {
	isString := false
	for i := 0; i < len(line); i++ {
		switch c := line[i]; {
		case c == '\\':
			i++
		case c == '"':
			isString = !isString
		case c == ',' && !isString:
			n++
		}
	}
	return n
}

// unalias corrects the destinations of segmented copies in an entry of release 0.2.
func unalias(e *container.Entry) *container.Entry {
	for i := range e.Copies {
		e.Copies[i].Destination = container.Unalias(e.Copies[i].Destination)
	}
	return e
}
