// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/iotest"
)

// content returns size bytes that differ by seed.
func content(seed uint64, size int) []byte {
	b := make([]byte, size)
	rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(b)
	return b
}

func put(t *testing.T, s Store, key string, b []byte) {
	t.Helper()
	if err := s.Put(t.Context(), key, bytes.NewReader(b), int64(len(b))); err != nil {
		t.Fatal(err)
	}
}

func get(t *testing.T, s Store, key string, off, n int64) []byte {
	t.Helper()
	r, err := s.Open(t.Context(), key, off, n)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	b, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func listed(t *testing.T, s Store, prefix string) (list []string) {
	t.Helper()
	for info, err := range s.List(t.Context(), prefix) {
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, info.Key)
	}
	return list
}

func wantError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got the error %v, want %v", err, want)
	}
}

// conformance are the tests that each kind of store passes. Each gets a store of its own, with the
// marker.
var conformance = []struct {
	name string
	test func(*testing.T, Store)
}{
	{"sizes", testSizes},
	{"ranges", testRanges},
	{"exists", testExists},
	{"race", testRace},
	{"missing", testMissing},
	{"list", testList},
	{"body", testBody},
	{"keys", testKeys},
	{"canceled", testCanceled},
	{"closed", testClosed},
}

// testStore runs the conformance tests on stores without marker that open makes.
func testStore(t *testing.T, open func(*testing.T) Store) {
	for _, c := range conformance {
		t.Run(c.name, func(t *testing.T) {
			s := open(t)
			put(t, s, Marker, []byte("test"))
			c.test(t, s)
		})
	}
	t.Run("marker", func(t *testing.T) { testMarker(t, open(t)) })
}

func testSizes(t *testing.T, s Store) {
	for i, size := range []int{0, 1, chunkSize - 1, chunkSize, chunkSize + 1, 3*chunkSize + 5} {
		for _, known := range []bool{true, false} {
			key, b, n := "objects/a.tar", content(uint64(i), size), int64(-1)
			if known {
				n = int64(size)
			}
			if err := s.Put(t.Context(), key, iotest.HalfReader(bytes.NewReader(b)), n); err != nil {
				t.Fatal(err)
			}
			if got := get(t, s, key, 0, -1); !bytes.Equal(got, b) {
				t.Errorf("%d bytes: %d others came back", size, len(got))
			}
			info, err := s.Stat(t.Context(), key)
			if err != nil || info.Key != key || info.Size != int64(size) || info.Modified.IsZero() || info.Cold {
				t.Errorf("%d bytes: %+v, %v", size, info, err)
			}
			if err := s.Delete(t.Context(), key); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func testRanges(t *testing.T, s Store) {
	size := int64(2*chunkSize + 100)
	b := content(1, int(size))
	put(t, s, "a", b)
	for _, r := range [][2]int64{
		{0, 0}, {0, 1}, {5, 10}, {5, -1}, {chunkSize - 1, 2}, {chunkSize, chunkSize}, {size - 1, 1}, {size - 1, 5},
		{size, -1}, {size, 1}, {size + 1, -1}, {0, size + 1},
	} {
		off, end := min(r[0], size), size
		if r[1] >= 0 {
			end = min(off+r[1], size)
		}
		if got := get(t, s, "a", r[0], r[1]); !bytes.Equal(got, b[off:end]) {
			t.Errorf("%v: %d bytes, want %d", r, len(got), end-off)
		}
	}
	for _, r := range [][2]int64{{-1, 1}, {0, -2}} {
		_, err := s.Open(t.Context(), "a", r[0], r[1])
		wantError(t, err, syscall.EINVAL)
	}
}

func testExists(t *testing.T, s Store) {
	put(t, s, "a/b", []byte("first"))
	err := s.Put(t.Context(), "a/b", strings.NewReader("second"), 6)
	wantError(t, err, syscall.EEXIST)
	wantError(t, err, fs.ErrExist)
	// The other one comes while the body is read.
	body := io.MultiReader(strings.NewReader("se"), readerFunc(func([]byte) (int, error) {
		put(t, s, "a/c", []byte("first"))
		return 0, io.EOF
	}))
	wantError(t, s.Put(t.Context(), "a/c", body, -1), syscall.EEXIST)
	for _, key := range []string{"a/b", "a/c"} {
		if got := get(t, s, key, 0, -1); string(got) != "first" {
			t.Errorf("%s is %q", key, got)
		}
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

// testRace: of several writers of one key, one succeeds.
func testRace(t *testing.T, s Store) {
	errs := make([]error, 8)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() { errs[i] = s.Put(t.Context(), "a/b", bytes.NewReader(content(uint64(i), 100_000)), 100_000) })
	}
	wg.Wait()
	winner := slices.Index(errs, nil)
	if winner < 0 {
		t.Fatal(errs)
	}
	for i, err := range errs {
		if i != winner {
			wantError(t, err, syscall.EEXIST)
		}
	}
	if !bytes.Equal(get(t, s, "a/b", 0, -1), content(uint64(winner), 100_000)) {
		t.Error("the object is not that of the writer that succeeded")
	}
}

func testMissing(t *testing.T, s Store) {
	put(t, s, "a/b", nil)
	for _, key := range []string{"b", "a", "a/b/c", "a/c"} {
		_, err := s.Stat(t.Context(), key)
		wantError(t, err, syscall.ENOENT)
		_, err = s.Open(t.Context(), key, 0, -1)
		wantError(t, err, syscall.ENOENT)
		_, err = s.Open(t.Context(), key, 0, 0)
		wantError(t, err, syscall.ENOENT)
		wantError(t, s.Warm(t.Context(), key), syscall.ENOENT)
		if err := s.Delete(t.Context(), key); err != nil {
			t.Error(err)
		}
	}
	if err := s.Warm(t.Context(), "a/b"); err != nil {
		t.Error(err)
	}
}

func testList(t *testing.T, s Store) {
	all := []string{"a-b", "a.tar", "a/b", "a/c/d", "a/c1", "aé", "b/a"}
	for _, key := range all {
		put(t, s, key, []byte(key))
	}
	for _, prefix := range []string{"", "a", "a/", "a/c", "a/c/d", "a/c/d/e", "b", "c", "x/y"} {
		var want []string
		for _, key := range append(all, Marker) {
			if strings.HasPrefix(key, prefix) {
				want = append(want, key)
			}
		}
		slices.Sort(want)
		if got := listed(t, s, prefix); !slices.Equal(got, want) {
			t.Errorf("%q: %q, want %q", prefix, got, want)
		}
	}
	for info, err := range s.List(t.Context(), "a") { // and stops
		if err != nil || info.Key != all[0] || info.Size != 3 || info.Modified.IsZero() {
			t.Errorf("%+v, %v", info, err)
		}
		break
	}
}

func testBody(t *testing.T, s Store) {
	broken := errors.New("broken")
	cut := io.MultiReader(bytes.NewReader(content(1, chunkSize+5)), iotest.ErrReader(io.ErrUnexpectedEOF))
	for _, c := range []struct {
		body io.Reader
		size int64
		want error
	}{
		{strings.NewReader("short"), 6, io.ErrUnexpectedEOF},
		{strings.NewReader("longer"), 5, nil},
		{cut, -1, io.ErrUnexpectedEOF},
		{io.MultiReader(strings.NewReader("half"), iotest.ErrReader(broken)), 8, broken},
	} {
		err := s.Put(t.Context(), "a", c.body, c.size)
		if err == nil {
			t.Errorf("no error for a bad body of size %d", c.size)
		}
		if c.want != nil {
			wantError(t, err, c.want)
		}
		_, err = s.Stat(t.Context(), "a")
		wantError(t, err, syscall.ENOENT)
	}
}

func testKeys(t *testing.T, s Store) {
	for _, key := range []string{
		"", ".", "/a", "a/", "a//b", "../a", "a/../b", ".a", "a/.b", "a\nb", "a\xff", strings.Repeat("a", 256),
		strings.Repeat("a/", 451) + "a",
	} {
		wantError(t, s.Put(t.Context(), key, strings.NewReader(""), 0), syscall.EINVAL)
		wantError(t, s.Delete(t.Context(), key), syscall.EINVAL)
		wantError(t, s.Warm(t.Context(), key), syscall.EINVAL)
		_, err := s.Stat(t.Context(), key)
		wantError(t, err, syscall.EINVAL)
		_, err = s.Open(t.Context(), key, 0, -1)
		wantError(t, err, syscall.EINVAL)
	}
	for _, key := range []string{
		strings.Repeat("a", 255), strings.Repeat(strings.Repeat("a", 200)+"/", 4) + "a", "ä b+c%20&=?#*\\\"'<>",
	} {
		put(t, s, key, []byte("x"))
		if got := listed(t, s, key); !slices.Equal(got, []string{key}) || len(get(t, s, key, 0, -1)) != 1 {
			t.Errorf("%q, want %q", got, key)
		}
	}
}

func testCanceled(t *testing.T, s Store) {
	put(t, s, "a", content(1, 3*chunkSize))
	ctx, cancel := context.WithCancel(t.Context())
	r, err := s.Open(ctx, "a", 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	body := io.MultiReader(bytes.NewReader(content(1, chunkSize+1)),
		readerFunc(func([]byte) (int, error) { cancel(); return 0, io.EOF }))
	wantError(t, s.Put(ctx, "b", body, -1), context.Canceled)
	_, err = io.Copy(io.Discard, r)
	wantError(t, err, context.Canceled)
	for _, err := range s.List(ctx, "") {
		wantError(t, err, context.Canceled)
	}
	wantError(t, s.Delete(ctx, "a"), context.Canceled)
	if got := listed(t, s, ""); !slices.Equal(got, []string{"a", Marker}) {
		t.Errorf("%q are there", got)
	}
}

func testClosed(t *testing.T, s Store) {
	put(t, s, "a", []byte("content"))
	r, err := s.Open(t.Context(), "a", 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	r.Close()
	if _, err := r.Read(make([]byte, 1)); err == nil || err == io.EOF {
		t.Errorf("read after close: %v", err)
	}
	r.Close()
}

func testMarker(t *testing.T, s Store) {
	_, err := s.Stat(t.Context(), Marker)
	wantError(t, err, syscall.ENOENT)
	wantError(t, s.Put(t.Context(), "a", strings.NewReader("a"), 1), ErrNoMarker)
	_, err = s.Stat(t.Context(), "a")
	wantError(t, err, ErrNoMarker)
	_, err = s.Open(t.Context(), "a", 0, -1)
	wantError(t, err, ErrNoMarker)
	wantError(t, s.Delete(t.Context(), "a"), ErrNoMarker)
	n := 0
	for _, err := range s.List(t.Context(), "") {
		wantError(t, err, ErrNoMarker)
		n++
	}
	if n != 1 {
		t.Errorf("%d results of a listing", n)
	}
	put(t, s, Marker, nil)
	put(t, s, "a", nil)
}
