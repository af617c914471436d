// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package container

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"scoutfs/format"
)

func readIndex(b []byte) (list []*Entry, err error) {
	err = ReadIndex(int64(len(b)), func(off, n int64) ([]byte, error) { return b[off:min(off+n, int64(len(b)))], nil },
		func(_ uint64, e *Entry) error { list = append(list, e); return nil })
	return list, err
}

func TestObject(t *testing.T) {
	name := Name(strings.Repeat("long/", 100) + "100%\n\xe4")
	e := &Entry{Ino: 5, Mode: syscall.S_IFREG | 0o4755, UID: 1 << 31, Size: 5, Version: 3, Mtime: Time{-5, 7},
		Links: []Link{{2, name}, {1, "second"}}, Xattrs: []Xattr{{"user.a=\xff", []byte{0, 1}}}}
	var out bytes.Buffer
	w := NewWriter(&out, 9, "tape", "id")
	c, err := w.Add(e, func(w io.Writer) error { _, err := io.WriteString(w, "hello"); return err })
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	b := out.Bytes()
	dry := NewWriter(io.Discard, 0, "tape", "id")
	_, err = dry.Reserve(e)
	if err := errors.Join(err, dry.Close()); err != nil || dry.Size() != int64(len(b)) {
		t.Errorf("announced %d bytes (%v), wrote %d", dry.Size(), err, len(b))
	}
	if got := string(b[c.Offset:][:c.Size]); got != "hello" || c.Sum != 0x26c7827d889f6da3 {
		t.Errorf("the copy is %q with the sum %x", got, c.Sum)
	}
	r := tar.NewReader(bytes.NewReader(b))
	for _, want := range []string{string(name), "second", Dir + "/id.xxh64", Dir + "/id.index", Dir + "/id.end"} {
		if h, err := r.Next(); err != nil || h.Name != want {
			t.Fatalf("member %+v, %v; want %s", h, err, want)
		}
	}
	e.Copies = []Copy{*c}
	want := []*Entry{e}
	if got, err := readIndex(b); err != nil || !cmp.Equal(got, want) {
		t.Fatal(err, cmp.Diff(want, got))
	}
	for i := 0; i < len(b); i += 3 {
		b[i] ^= 1
		for _, damaged := range [][]byte{b, b[:i]} {
			if got, err := readIndex(damaged); err == nil && !cmp.Equal(got, want) {
				t.Fatalf("damage at %d gives a wrong index", i)
			}
		}
		b[i] ^= 1
	}
}

// TestSparseMember: a standard reader gets the file back, whatever its name has in it.
func TestSparseMember(t *testing.T) {
	e := &Entry{
		Ino: 5, Mode: syscall.S_IFREG | 0o644, Size: 1 << 20, Version: 3,
		Links: []Link{{2, "d/1 GNU_sparse.x"}, {1, "second"}},
	}
	m, want := Map{{Off: 8192, End: 16384}}, make([]byte, e.Size)
	copy(want[12288:], "hello")
	var out bytes.Buffer
	w, sizer := NewWriter(&out, 9, "tape", "id"+SparseSuffix), NewWriter(io.Discard, 0, "tape", "id"+SparseSuffix)
	c, err := w.AddSparse(e, m, func(w io.WriterAt) error { _, err := w.WriteAt(want[12288:16384], 12288); return err })
	_, sizeErr := sizer.AddSparse(e, m, nil)
	if err = errors.Join(err, sizeErr, w.Close(), sizer.Close()); err != nil {
		t.Fatal(err)
	}
	if !c.IsSparse() || c.Stored != 512+8192 || sizer.Size() != int64(out.Len()) {
		t.Errorf("copy %+v; announced %d bytes, wrote %d", c, sizer.Size(), out.Len())
	}
	r := tar.NewReader(&out)
	for _, member := range [][2]string{
		{e.Path(), string(want)}, {"second", ""},
		{Dir + "/id-sparse.xxh64", fmt.Sprintf("%016x  %s\n", xxhash.Sum64(want), e.Path())},
	} {
		h, err := r.Next()
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(r); err != nil || h.Name != member[0] || string(got) != member[1] {
			t.Fatalf("member %s has %d bytes, %v; want %s", h.Name, len(got), err, member[0])
		}
	}
}

// FuzzIndex gives the reader any index with a right checksum, and any end.
func FuzzIndex(f *testing.F) {
	f.Add([]byte(`{"ino":5,"links":[{"dir":1,"path":"a%FF"}],"mode":33188,"size":5,"copies":[{"xxh64":"26c7"}]}`+"\n"),
		[]byte{})
	f.Add([]byte("null\n"), []byte(`{"format":1,"index_offset":9223372036854775807,"index_size":1}`))
	f.Fuzz(func(t *testing.T, index, end []byte) {
		if len(end) == 0 {
			end, _ = json.Marshal(trailer{
				Format: formatVersion, Size: int64(len(index)), Sum: Sum(xxhash.Sum64(index)),
			})
		}
		list, _ := readIndex(fmt.Appendf(slices.Clip(index), "%-1536s", end))
		for _, e := range list {
			text, err := json.Marshal(e)
			var again Entry
			if err = errors.Join(err, json.Unmarshal(text, &again)); err != nil ||
				!cmp.Equal(e, &again, cmpopts.EquateEmpty()) {
				t.Fatalf("%+v comes back as %+v, %v", e, again, err)
			}
		}
	})
}

// flatTree has directories without attributes.
type flatTree map[string]bool

func (t flatTree) Directory(_ format.Ino, path string) *Entry { t[path] = true; return nil }
func (t flatTree) WasDirectory(path string) bool              { return t[path] }

// TestEntriesOfDifferentMoments: names of one object contradict each other, and no member gets lost
// or lies below a symbolic link.
func TestEntriesOfDifferentMoments(t *testing.T) {
	var out bytes.Buffer
	w := NewWriter(&out, 9, "tape", "id")
	w.SetTree(flatTree{})
	for i, name := range []Name{"a", "a", "a/x", "b", "b/y", "b"} {
		e := &Entry{Ino: format.Ino(10 + i), Mode: syscall.S_IFREG, Size: 1, Version: 1, Links: []Link{{2, name}}}
		data := func(w io.Writer) error { _, err := w.Write([]byte{1}); return err }
		if name == "b" {
			e.Mode, e.Size, e.Target, data = syscall.S_IFLNK, 0, "/etc", nil
		}
		if _, err := w.Add(e, data); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	const anchor = "1 " + anchorDir + "0000000000000009/0/"
	r := tar.NewReader(&out)
	for _, want := range []string{
		"0 a", "5 " + Dir, anchor + "10", "0 a", anchor + "11", "5 a", "0 a/x", "2 b", "5 b", "0 b/y", "2 b.~15~",
		anchor + "12", anchor + "14",
	} {
		if h, err := r.Next(); err != nil || fmt.Sprintf("%c %s", h.Typeflag, h.Name) != want {
			t.Fatalf("member %+v, %v; want %s", h, err, want)
		}
	}
}

func TestLinksHaveTheAttributesOfTheirFile(t *testing.T) {
	e := &Entry{Ino: 5, Mode: syscall.S_IFREG | 0o2751, UID: 1 << 31, GID: 7, Size: 1, Mtime: Time{1e9, 7},
		Links: []Link{{1, "first"}, {1, "second"}}}
	var out bytes.Buffer
	w := NewWriter(&out, 9, "tape", "id")
	w.SetTree(flatTree{})
	_, err := w.Add(e, func(w io.Writer) error { _, err := io.WriteString(w, "a"); return err })
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	links := 0
	r := tar.NewReader(&out)
	for h, err := r.Next(); err == nil; h, err = r.Next() {
		if h.Typeflag != tar.TypeLink {
			continue
		}
		links++
		if h.Mode != 0o2751 || h.Uid != 1<<31 || h.Gid != 7 || h.ModTime.Unix() != 1e9 {
			t.Errorf("%+v", h)
		}
	}
	if links != 2 {
		t.Errorf("%d links, want the second name and the anchor", links)
	}
}

// A store is told the size of a large object before its file is read.
func TestMixedCopyKeepsTheSize(t *testing.T) {
	for length := 1; length <= blockSize; length += 7 {
		var sizes []int
		for _, isMixed := range []bool{false, true} {
			var out bytes.Buffer
			w := NewWriter(&out, 9, strings.Repeat("d", length), "id")
			w.AllowMixed()
			e := &Entry{Ino: 5, Mode: syscall.S_IFREG, Size: 5, Version: 3, Links: []Link{{1, "f"}}}
			c, err := w.Add(e, func(w io.Writer) error { _, err := io.WriteString(w, "hello"); return err })
			if err != nil {
				t.Fatal(err)
			}
			c.IsMixed = isMixed
			if err := w.Close(); err != nil {
				t.Fatal(err)
			}
			if list, err := readIndex(out.Bytes()); err != nil || list[0].Copies[0].IsMixed != isMixed {
				t.Fatalf("the index has %+v, %v", list, err)
			}
			sizes = append(sizes, out.Len())
		}
		if sizes[0] != sizes[1] {
			t.Fatalf("the sizes are %v", sizes)
		}
	}
}
