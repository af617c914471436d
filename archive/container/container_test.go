// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package container

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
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
	if size, err := SizeOf("tape", "id", e); size != int64(len(b)) {
		t.Errorf("announced %d bytes (%v), wrote %d", size, err, len(b))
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
