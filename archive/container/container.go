// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package container is the format of an archive's objects: a POSIX tar file that ends with its own
// index.
//
//	files, directories, links ...      sorted by path
//	.scoutfs-archive/inodes/...        a hard link to each file with data, see [Writer.SetTree]
//	.scoutfs-archive/ID.pieces         a checksum for each piece of the large files, if there are any
//	.scoutfs-archive/ID.xxh64          a checksum for each file, for xxhsum -c
//	.scoutfs-archive/ID.index          an [Entry] in JSON on each line
//	.scoutfs-archive/ID.end            512 bytes of JSON: the volume, and place and checksum of the index
//	1024 zeros
//
// So tar gets the files back, and two short reads from the end tell what an object holds. The index
// also has entries without a member: files of which only names or attributes have changed. See
// doc/design/archive.md#objects.
//
// The package also says where the bytes of a file lie in its copy: the [Map] of its data and holes,
// the checksums of its [Pieces], and the names of its segments.
package container

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"syscall"

	"github.com/cespare/xxhash/v2"
	fastjson "github.com/goccy/go-json"
)

// Dir is the directory of the members that describe an object.
const Dir = ".scoutfs-archive"

const (
	blockSize     = 512
	tailSize      = 3 * blockSize // the trailer and tar's end
	formatVersion = 1
	maxIndexSize  = 1 << 30 // a reader keeps the index in memory
)

// ErrDamaged says that stored bytes are not those that were written.
var ErrDamaged = fmt.Errorf("the checksum is wrong: %w", syscall.EIO)

type trailer struct {
	Format int   `json:"format"`
	Fsid   Sum   `json:"fsid"`
	Offset int64 `json:"index_offset"`
	Size   int64 `json:"index_size"`
	Sum    Sum   `json:"index_xxh64"`
}

// Writer writes an object. After an error the object is of no use.
type Writer struct {
	out             counter
	fsid            uint64
	destination, id string
	files           []addedFile
	pieceSize       int64
	cut             *cut // nil unless the object is a head
	mayMix          bool // see [Writer.AllowMixed]

	tree         Tree
	open         []openDir              // the outermost directory comes first
	anchors      map[string]*tar.Header // the unwritten anchors, keyed by the name of the data member
	hasAnchorDir bool
	dirBytes     int64 // the bytes of the directories written for the present inode
}

// addedFile is what a writer keeps of an inode until it writes the index.
type addedFile struct {
	entry *Entry
	copy  *Copy  // nil without data
	name  string // the name of the tar member with the data

	isListed bool // the list of checksums for xxhsum has the file
	plain    Sum  // the checksum of all bytes, as that list has it
	table    pieceTable
}

// counter keeps the position and the first error.
type counter struct {
	w   io.Writer
	n   int64
	err error
}

func (c *counter) Write(b []byte) (n int, _ error) {
	if c.err == nil {
		n, c.err = c.w.Write(b)
		c.n += int64(n)
	}
	return n, c.err
}

// NewWriter starts the object id of a destination, with inodes of the volume fsid.
func NewWriter(w io.Writer, fsid uint64, destination, id string) *Writer {
	return &Writer{out: counter{w: w}, fsid: fsid, destination: destination, id: id, pieceSize: DefaultPieceSize}
}

// Size returns how many bytes were written.
func (w *Writer) Size() int64 { return w.out.n }

// AllowMixed gives the object the same size whether or not its copies turn out to be mixed.
func (w *Writer) AllowMixed() { w.mayMix = true }

// mixedRoom pads the line of an exact copy in the index.
var mixedRoom = strings.Repeat(" ", len(`,"mixed":true`))

// Reserve is [Writer.Add] for a writer that only finds the size of an object: it writes no data.
func (w *Writer) Reserve(e *Entry) (*Copy, error) {
	return w.Add(e, func(io.Writer) error { w.out.n += e.Size; return nil })
}

// Add adds an inode; e must not change until Close. data writes its e.Size bytes, and Add returns
// their copy, which Close completes and puts into the index. If data is nil there is no copy, and
// the inode gets the members of [Writer.AddNames].
func (w *Writer) Add(e *Entry, data func(io.Writer) error) (*Copy, error) {
	if data == nil {
		w.files = append(w.files, addedFile{entry: e})
		return nil, w.AddNames(e)
	}
	h, err := w.start(e)
	if err != nil {
		return nil, err
	}
	h.Size = e.Size
	table := w.newPieceTable(nil, e.Size)
	off, sum, err := w.writeMember(h, func(out io.Writer) error { return data(table.tee(out)) })
	if err != nil {
		return nil, err
	}
	c := w.copyOf(e, off, sum)
	return c, w.finish(addedFile{entry: e, copy: c, isListed: true, plain: sum, table: table}, h.Name)
}

func (w *Writer) copyOf(e *Entry, off int64, sum Sum) *Copy {
	return &Copy{Destination: w.destination, Object: w.id, Version: e.Version, Offset: off, Size: e.Size, Sum: sum,
		Mtime: e.Mtime}
}

// writeMember writes a header and its data, and returns their place and checksum.
func (w *Writer) writeMember(h *tar.Header, data func(io.Writer) error) (off int64, _ Sum, err error) {
	if err := writeHeader(&w.out, h); err != nil {
		return 0, 0, err
	}
	return w.contents(h, data)
}

// contents writes what follows a header.
func (w *Writer) contents(h *tar.Header, data func(io.Writer) error) (off int64, _ Sum, err error) {
	defer w.beginData()()
	off, sum := w.out.n, xxhash.New()
	if err := data(io.MultiWriter(sum, &w.out)); err != nil {
		return 0, 0, err
	}
	if n := w.out.n - off; n != h.Size {
		return 0, 0, fmt.Errorf("%s has %d bytes instead of %d: %w", h.Name, n, h.Size, syscall.ESTALE)
	}
	_, err = w.out.Write(zeros[:-h.Size&(blockSize-1)])
	return off, Sum(sum.Sum64()), err
}

// describe writes a member about the object. It calls data twice, for the size first, so as not to
// keep it in memory.
func (w *Writer) describe(suffix string, data func(io.Writer) error) (t trailer, err error) {
	size := counter{w: io.Discard}
	if err := data(&size); err != nil {
		return t, err
	}
	t = trailer{Format: formatVersion, Fsid: Sum(w.fsid), Size: size.n}
	t.Offset, t.Sum, err = w.writeMember(&tar.Header{Name: Dir + "/" + w.id + suffix, Mode: 0o600, Size: size.n}, data)
	return t, err
}

// Close writes the index and the end.
func (w *Writer) Close() error {
	if err := w.writeAnchors(); err != nil {
		return err
	}
	if err := w.writeCutHeader(); err != nil {
		return err
	}
	if err := w.writePieces(); err != nil {
		return err
	}
	if _, err := w.describe(".xxh64", w.writeSums); err != nil {
		return err
	}
	t, err := w.describe(".index", w.writeIndex)
	if err != nil {
		return err
	}
	text, _ := json.Marshal(t)
	_, err = w.describe(".end", func(out io.Writer) error {
		_, err := fmt.Fprintf(out, "%-*s\n", blockSize-1, text)
		return err
	})
	if err == nil {
		_, err = w.out.Write(zeros[:2*blockSize])
	}
	return err
}

var sumEscapes = strings.NewReplacer(`\`, `\\`, "\n", `\n`, "\r", `\r`)

func (w *Writer) writeSums(out io.Writer) error {
	for _, m := range w.files {
		if !m.isListed {
			continue
		}
		mark, name := "", sumEscapes.Replace(m.name)
		if name != m.name {
			mark = `\`
		}
		if _, err := fmt.Fprintf(out, "%s%016x  %s\n", mark, uint64(m.plain), name); err != nil {
			return err
		}
	}
	return nil
}

func (w *Writer) writeIndex(out io.Writer) error {
	var line bytes.Buffer
	lines := fastjson.NewEncoder(&line)
	var e Entry
	var copies []Copy
	for _, m := range w.files {
		e = *m.entry
		if m.copy != nil {
			copies = append(append(copies[:0], e.Copies...), *m.copy)
			e.Copies = copies
		}
		line.Reset()
		if err := lines.Encode(&e); err != nil {
			return err
		}
		if w.mayMix && m.copy != nil && !m.copy.IsMixed {
			line.Truncate(line.Len() - 1)
			line.WriteString(mixedRoom + "\n")
		}
		if _, err := out.Write(line.Bytes()); err != nil {
			return err
		}
	}
	return nil
}

// ReadIndex calls fn for the entries of an object of the given size, with the volume that they are
// from. read returns a range of the object. fn is called only if the whole index is right.
func ReadIndex(size int64, read func(off, n int64) ([]byte, error), fn func(fsid uint64, e *Entry) error) error {
	b, err := read(max(size-tailSize, 0), blockSize)
	if err != nil {
		return err
	}
	var t trailer
	if json.Unmarshal(b, &t) != nil || t.Offset < 0 || t.Size < 0 || t.Size > size-t.Offset {
		return fmt.Errorf("end of the object: %w", ErrDamaged)
	}
	if t.Format != formatVersion {
		return fmt.Errorf("the object has format %d, which needs a newer scoutfs: %w", t.Format, syscall.EOPNOTSUPP)
	}
	if t.Size > maxIndexSize {
		return fmt.Errorf("the index has %d bytes, and the limit is %d: %w", t.Size, maxIndexSize, syscall.EFBIG)
	}
	if b, err = read(t.Offset, t.Size); err != nil {
		return err
	}
	if Sum(xxhash.Sum64(b)) != t.Sum {
		return fmt.Errorf("index: %w", ErrDamaged)
	}
	for line := range bytes.Lines(b) {
		e := new(Entry)
		if err := DecodeLine(line, e); err != nil {
			return fmt.Errorf("index: %w", err)
		}
		if err := fn(uint64(t.Fsid), e); err != nil {
			return err
		}
	}
	return nil
}
