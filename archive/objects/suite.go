// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing/iotest"

	"scoutfs/archive/container"
)

// suite has the checks that each kind of store passes, in the unit tests and in [Test]. Each check
// gets an empty store of its own.
var suite = []check{
	{"marker", tryMarker, false},
	{"sizes", trySizes, true},
	{"ranges", tryRanges, true},
	{"exists", tryExists, true},
	{"race", tryRace, true},
	{"missing", tryMissing, true},
	{"list", tryList, true},
	{"body", tryBody, true},
	{"keys", tryKeys, true},
	{"canceled", tryCanceled, true},
	{"closed", tryClosed, true},
	{"objects", tryObjects, true},
}

// content returns size bytes that differ by seed.
func content(seed uint64, size int) []byte {
	b := make([]byte, size)
	rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(b)
	return b
}

func trySizes(t *trial, s Store) {
	inParts := int(partSizeFor(-1)) + 5
	for i, size := range []int{0, 1, chunkSize - 1, chunkSize, chunkSize + 1, 3*chunkSize + 5, inParts} {
		for _, known := range []bool{true, false} {
			key, b, n := "meta/a.tar", content(uint64(i), size), int64(-1)
			if known {
				n = int64(size)
			}
			t.must(s.Put(t.ctx, key, iotest.HalfReader(bytes.NewReader(b)), n, Options{}))
			if got := t.get(s, key, 0, -1); !bytes.Equal(got, b) {
				t.failf("%d bytes were stored, and %d other bytes came back", size, len(got))
			}
			info, err := s.Stat(t.ctx, key, Options{})
			if err != nil || info.Key != key || info.Size != int64(size) || info.Modified.IsZero() || info.Cold {
				t.failf("an object of %d bytes is described as %+v, %v", size, info, err)
			}
			t.must(s.Delete(t.ctx, key, Options{}))
		}
	}
}

func tryRanges(t *trial, s Store) {
	size := int64(2*chunkSize + 100)
	b := content(1, int(size))
	t.put(s, "meta/a", b)
	for _, r := range [][2]int64{
		{0, 0}, {0, 1}, {5, 10}, {5, -1}, {chunkSize - 1, 2}, {chunkSize, chunkSize}, {size - 1, 1}, {size - 1, 5},
		{size, -1}, {size, 1}, {size + 1, -1}, {0, size + 1},
	} {
		off, end := min(r[0], size), size
		if r[1] >= 0 {
			end = min(off+r[1], size)
		}
		if got := t.get(s, "meta/a", r[0], r[1]); !bytes.Equal(got, b[off:end]) {
			t.failf("offset and length %v gave %d wrong bytes, want %d", r, len(got), end-off)
		}
	}
	for _, r := range [][2]int64{{-1, 1}, {0, -2}} {
		_, err := s.Open(t.ctx, "meta/a", r[0], r[1], Options{})
		t.want(err, syscall.EINVAL)
	}
}

func tryExists(t *trial, s Store) {
	t.put(s, "meta/a/b", []byte("first"))
	err := s.Put(t.ctx, "meta/a/b", strings.NewReader("second"), 6, Options{})
	t.want(err, syscall.EEXIST)
	t.want(err, fs.ErrExist)
	// The other one comes while the body is read.
	body := io.MultiReader(strings.NewReader("se"), container.ReaderFunc(func([]byte) (int, error) {
		t.want(s.Put(t.ctx, "meta/a/c", strings.NewReader("first"), 5, Options{}), nil)
		return 0, io.EOF
	}))
	kept := []string{"meta/a/b"}
	if t.wantSecond(s, s.Put(t.ctx, "meta/a/c", body, -1, Options{})) {
		kept = append(kept, "meta/a/c")
	}
	for _, key := range kept {
		if got := t.get(s, key, 0, -1); string(got) != "first" {
			t.failf("%s was replaced by %.20q", key, got)
		}
	}
}

var errNoConditions = errors.New("the server lacks conditional uploads: " +
	"do not run 'init' or 'restore' for this address on two volumes at once")

// wantSecond checks the error of a Put during which another one has stored the key. It reports
// whether the store must have kept the first object. The archiver does not need that of a bucket.
func (t *trial) wantSecond(s Store, err error) bool {
	if err == nil && bucketOf(s) != nil {
		t.warning = errNoConditions
		return false
	}
	t.want(err, syscall.EEXIST)
	return true
}

// tryRace shows that only one of several writers of a key succeeds.
func tryRace(t *trial, s Store) {
	errs := make([]error, 8)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() {
			errs[i] = s.Put(t.ctx, "meta/a/b", bytes.NewReader(content(uint64(i), 100_000)), 100_000, Options{})
		})
	}
	wg.Wait()
	winner := slices.Index(errs, nil)
	if winner < 0 {
		t.must(errs[0])
	}
	got := t.get(s, "meta/a/b", 0, -1)
	isWhole := false
	for i, err := range errs {
		if i != winner {
			t.wantSecond(s, err)
		}
		isWhole = isWhole || err == nil && bytes.Equal(got, content(uint64(i), 100_000))
	}
	if !isWhole {
		t.failf("the object is not that of a writer that succeeded")
	}
}

func tryMissing(t *trial, s Store) {
	t.put(s, "meta/a/b", nil)
	tryKey := func(t *trial, key string) {
		_, err := s.Stat(t.ctx, key, Options{})
		t.want(err, syscall.ENOENT)
		_, err = s.Open(t.ctx, key, 0, -1, Options{})
		t.want(err, syscall.ENOENT)
		_, err = s.Open(t.ctx, key, 0, 0, Options{})
		t.want(err, syscall.ENOENT)
		t.want(s.Warm(t.ctx, key, Options{}), syscall.ENOENT)
		t.want(s.Delete(t.ctx, key, Options{}), nil)
	}
	tryKey(t, "meta/b")
	tryKey(t, "meta/a/c")
	t.want(s.Warm(t.ctx, "meta/a/b", Options{}), nil)
	t.withOddKeys(s, func(t *trial, _ Store) {
		tryKey(t, "meta/a")
		tryKey(t, "meta/a/b/c")
		t.want(s.Warm(t.ctx, "meta/a/b", Options{}), nil)
	})
}

func tryList(t *trial, s Store) {
	all := []string{"meta/a-b", "meta/a.tar", "meta/a/b", "meta/a/c/d", "meta/a/c1", "meta/aé", "meta/b/a"}
	for _, key := range all {
		t.put(s, key, []byte(key))
	}
	for _, prefix := range []string{
		"", "m", "meta/a", "meta/a/", "meta/a/c", "meta/a/c/d", "meta/a/c/d/e", "meta/b", "meta/c", "meta/x/y",
	} {
		var want []string
		for _, key := range append(all, Marker) {
			if strings.HasPrefix(key, prefix) {
				want = append(want, key)
			}
		}
		slices.Sort(want)
		if got := t.listed(s, prefix); !slices.Equal(got, want) {
			t.failf("the listing of %q is %q, want %q", prefix, got, want)
		}
	}
	for info, err := range s.List(t.ctx, "meta/a", Options{}) { // the caller of a listing may stop early
		if err != nil || info.Key != all[0] || info.Size != int64(len(all[0])) || info.Modified.IsZero() {
			t.failf("a listing begins with %+v, %v", info, err)
		}
		break
	}
	if bucketOf(s) != nil {
		tryPages(t, s)
	}
}

// tryPages lists keys like those of objects and segments in several pages, which an archive needs
// only when it has grown.
func tryPages(t *trial, s Store) {
	for prefix, form := range map[string]string{"meta/days/": "%d/%d.tar", "meta/sets/a.": "%d%d"} {
		var want []string
		for i := range 9 {
			want = append(want, prefix+fmt.Sprintf(form, i/3, i))
			t.put(s, want[i], []byte("x"))
		}
		for _, size := range []int32{2, 3, 4} { // pages end in a directory, with it, and in the next one
			bucketOf(s).pageSize = &size
			if got := t.listed(s, prefix); !slices.Equal(got, want) {
				t.failf("the listing of %q in pages of %d is %q, want %q", prefix, size, got, want)
			}
		}
	}
}

func tryBody(t *trial, s Store) {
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
		err := s.Put(t.ctx, "meta/a", c.body, c.size, Options{})
		if err == nil {
			t.failf("no error for a bad body of size %d", c.size)
		}
		if c.want != nil {
			t.want(err, c.want)
		}
		_, err = s.Stat(t.ctx, "meta/a", Options{})
		t.want(err, syscall.ENOENT)
	}
}

func tryKeys(t *trial, s Store) {
	for _, key := range []string{
		"", ".", "/a", "a/", "a//b", "../a", "a/../b", ".a", "a/.b", "a\nb", "a\xff", strings.Repeat("a", 256),
		strings.Repeat("a/", 451) + "a",
	} {
		t.want(s.Put(t.ctx, key, strings.NewReader(""), 0, Options{}), syscall.EINVAL)
		t.want(s.Delete(t.ctx, key, Options{}), syscall.EINVAL)
		t.want(s.Warm(t.ctx, key, Options{}), syscall.EINVAL)
		_, err := s.Stat(t.ctx, key, Options{})
		t.want(err, syscall.EINVAL)
		_, err = s.Open(t.ctx, key, 0, -1, Options{})
		t.want(err, syscall.EINVAL)
	}
	t.withOddKeys(s, tryOddKeys)
}

func tryOddKeys(t *trial, s Store) {
	for _, key := range []string{
		strings.Repeat("a", 255), strings.Repeat(strings.Repeat("a", 200)+"/", 4) + "a", "ä b+c%20&=?#*\"'<>",
	} {
		key = Readable + key
		t.put(s, key, []byte("x"))
		if got := t.listed(s, key); !slices.Equal(got, []string{key}) || len(t.get(s, key, 0, -1)) != 1 {
			t.failf("the listing is %q, want %q with one byte", got, key)
		}
	}
}

func tryCanceled(t *trial, s Store) {
	t.put(s, "meta/a", content(1, 3*chunkSize))
	ctx, cancel := context.WithCancel(t.ctx)
	r, err := s.Open(ctx, "meta/a", 0, -1, Options{})
	t.must(err)
	defer r.Close()
	body := io.MultiReader(bytes.NewReader(content(1, chunkSize+1)),
		container.ReaderFunc(func([]byte) (int, error) { cancel(); return 0, io.EOF }))
	t.want(s.Put(ctx, "meta/b", body, -1, Options{}), context.Canceled)
	_, err = io.Copy(io.Discard, r)
	t.want(err, context.Canceled)
	for _, err := range s.List(ctx, "", Options{}) {
		t.want(err, context.Canceled)
	}
	t.want(s.Delete(ctx, "meta/a", Options{}), context.Canceled)
	if got := t.listed(s, ""); !slices.Equal(got, []string{"meta/a", Marker}) {
		t.failf("after calls were cancelled, the objects are %q", got)
	}
}

func tryClosed(t *trial, s Store) {
	t.put(s, "meta/a", []byte("content"))
	r, err := s.Open(t.ctx, "meta/a", 0, -1, Options{})
	t.must(err)
	r.Close()
	if _, err := r.Read(make([]byte, 1)); err == nil || err == io.EOF {
		t.failf("read after close: %v", err)
	}
	r.Close()
}

func tryMarker(t *trial, s Store) {
	_, err := s.Stat(t.ctx, Marker, Options{})
	t.want(err, syscall.ENOENT)
	t.want(s.Put(t.ctx, "meta/a", strings.NewReader("1"), 1, Options{}), ErrNoMarker)
	_, err = s.Stat(t.ctx, "meta/a", Options{})
	t.want(err, ErrNoMarker)
	_, err = s.Open(t.ctx, "meta/a", 0, -1, Options{})
	t.want(err, ErrNoMarker)
	t.want(s.Delete(t.ctx, "meta/a", Options{}), ErrNoMarker)
	n := 0
	for _, err := range s.List(t.ctx, "", Options{}) {
		t.want(err, ErrNoMarker)
		n++
	}
	if n != 1 {
		t.failf("a listing without a marker has %d results, want one error", n)
	}
	t.put(s, Marker, nil)
	t.put(s, "meta/a", nil)
	if b := bucketOf(s); b != nil && b.sse+b.kmsKey != "" {
		out, err := b.head(t.ctx, Marker)
		t.must(err)
		if want, _ := b.encryption(); out.ServerSideEncryption != want {
			t.warning = fmt.Errorf("the server does not confirm the encryption %s: check that it supports it", want)
		}
	}
}

// tryObjects uses a key that may be cold. All other checks stay below [Readable].
func tryObjects(t *trial, s Store) {
	const key = "objects/0/0.tar"
	b := content(2, 100_000)
	t.put(s, key, b)
	t.want(s.Put(t.ctx, key, strings.NewReader("second"), 6, Options{}), syscall.EEXIST)
	if info, err := s.Stat(t.ctx, key, Options{}); err != nil || info.Size != int64(len(b)) || info.Modified.IsZero() {
		t.failf("an object of %d bytes is described as %+v, %v", len(b), info, err)
	}
	if got := t.listed(s, "objects/"); !slices.Equal(got, []string{key}) {
		t.failf("the listing is %q, want %q", got, key)
	}
	if t.awaitWarm(s, key) {
		if !bytes.Equal(t.get(s, key, 0, -1), b) || !bytes.Equal(t.get(s, key, 70_000, 9), b[70_000:70_009]) {
			t.failf("other bytes came back than were stored")
		}
	}
	t.must(s.Delete(t.ctx, key, Options{}))
	_, err := s.Stat(t.ctx, key, Options{})
	t.want(err, syscall.ENOENT)
}
