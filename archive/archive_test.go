// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
	"scoutfs/format"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newUnmounted returns an archive with the destinations copy1 and copy2, for all that needs no calls of a mount.
func newUnmounted(t *testing.T) (*Archive, store) {
	p, err := policy.Parse([]byte(policy.New([]string{t.TempDir(), t.TempDir()})))
	must(t, err)
	a := &Archive{o: Options{Log: slog.New(slog.DiscardHandler)}, m: &mount{fd: -1, dir: t.TempDir(), fsid: 7}, id: "test", destinations: map[[2]string]*destination{}}
	a.policy.Store(p)
	for name, address := range p.Destinations {
		s, _, err := openStore(t.Context(), address)
		must(t, err)
		must(t, a.claim(t.Context(), name, s, false))
	}
	s, err := a.store(t.Context(), "copy1")
	must(t, err)
	return a, s
}

func putObject(t *testing.T, s store, key string, b []byte) {
	must(t, s.Put(t.Context(), key, bytes.NewReader(b), int64(len(b))))
}

// copies decodes words of destination, version and object, such as a2x. A ? follows if it is unverified, a ! if damaged.
func copies(text string) (list []container.Copy) {
	for w := range strings.FieldsSeq(text) {
		c := container.Copy{Destination: w[:1], Version: uint64(w[1] - '0'), Object: w[2:3], Size: 10, Verified: 1, Damaged: w[3:] == "!"}
		if w[3:] == "?" {
			c.Verified = 0
		}
		list = append(list, c)
	}
	return list
}

func fileWith(text string) *file {
	return &file{
		Entry: container.Entry{Mode: unix.S_IFREG, Size: 10, Version: 2, Copies: copies(text)},
		rule:  &policy.Rule{Copies: []policy.Copy{{To: "a"}, {To: "b"}}},
	}
}

func TestStatesAndObsoleteCopies(t *testing.T) {
	for _, c := range []struct {
		copies, obsolete string
		online, offline  State
	}{
		{"", "", Pending, Damaged},
		{"a2x b2x", "", Releasable, Released},
		{"a2x b2x?", "", Pending, Pending},
		{"a2x c2x", "", Pending, Pending},
		{"a1x b1x", "", Pending, Damaged},
		{"a3x b3x", "", Pending, Damaged},
		{"a1x a2y? b1x b2y", "b1x", Pending, Pending},
		{"a2x! b2x", "", Damaged, Damaged},
		{"a2x a2y! b2x b2y", "a2y! b2x", Releasable, Released},
		{"a2x a2y? b2x", "", Releasable, Released},
	} {
		f := fileWith(c.copies)
		online := f.state()
		f.offline = 4096
		obsolete := slices.DeleteFunc(copies(c.copies), func(c container.Copy) bool { return !f.isObsolete(c) })
		if online != c.online || f.state() != c.offline || !slices.Equal(obsolete, copies(c.obsolete)) {
			t.Errorf("%q: %v, offline %v, obsolete %v", c.copies, online, f.state(), obsolete)
		}
	}
}

func TestAdoptGrowth(t *testing.T) {
	released := map[string]string{Released.mark(): "10"}
	for name, c := range map[string]struct {
		file
		size    int64
		adopted bool
	}{
		"longer":                       {file{offline: 1}, 20, true},
		"copied since":                 {file{offline: 1}, 10, true},
		"truncated to its size":        {file{offline: 1, dataSeq: 1, totals: released}, 20, true},
		"online":                       {file{}, 20, false},
		"shorter":                      {file{offline: 1}, 5, false},
		"written and released by hand": {file{offline: 1, dataSeq: 1}, 20, false},
		"written, and a part released": {file{offline: 1, online: 1, dataSeq: 1, totals: released}, 20, false},
	} {
		c.Entry = container.Entry{Size: c.size, Version: 2, Copies: copies("a1x")}
		if c.adoptGrowth(); (c.Version == 1) != c.adopted {
			t.Errorf("%s: version %d", name, c.Version)
		}
	}
}

// badSector is a store that cannot read one byte of each object.
type badSector struct {
	objects.Store
	at int64
}

func (s badSector) Open(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if off > s.at || off+n <= s.at {
		return s.Store.Open(ctx, key, off, n)
	}
	r, err := s.Store.Open(ctx, key, off, s.at-off)
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(r, readerFunc(func([]byte) (int, error) { return 0, unix.EIO })), r}, err
}

// TestFetchDamage: damage costs the copies that it touches, and not the other ones or the destination.
func TestFetchDamage(t *testing.T) {
	a, s := newUnmounted(t)
	data := bytes.Repeat([]byte("0123456789"), 10)
	for i, c := range []struct {
		sector int64
		change func([]byte) []byte
		lost   string // of the copies at 0, 30, 60 and 90
	}{
		{-1, func(b []byte) []byte { return b }, "----"},
		{-1, func(b []byte) []byte { b[35]++; return b }, "-x--"},
		{-1, func(b []byte) []byte { return b[:50] }, "--xx"},
		{35, func(b []byte) []byte { return b }, "-x--"},
		{45, func(b []byte) []byte { return b }, "----"},
	} {
		id, lost, skipped := fmt.Sprint(i), "", new(bytes.Buffer)
		putObject(t, s, objectKey(id), c.change(slices.Clone(data)))
		a.destination("copy1").store = badSector{s.Store, c.sector}
		from := a.newFetcher(t.Context())
		from.gaps, from.ends[place{"copy1", id}] = skipped, 100
		for off := int64(0); off < 100; off += 30 {
			err := from.copyTo(io.Discard, &container.Copy{Destination: "copy1", Object: id, Offset: off, Size: 10, Sum: container.Sum(xxhash.Sum64(data[:10]))})
			if isLost(err) {
				lost += "x"
			} else if err == nil {
				lost += "-"
			}
		}
		from.close()
		if lost != c.lost || len(a.failing()) > 0 || i == 0 && skipped.Len() != 60 {
			t.Errorf("case %d: lost %s, failing %v, %d bytes between", i, lost, a.failing(), skipped.Len())
		}
	}
}

func TestExpire(t *testing.T) {
	a, s := newUnmounted(t)
	for id, days := range map[string]time.Duration{"2": 50, "4": 40, "6": 35, "8": 1} {
		sum := &summary{ID: id, Start: time.Now().Add(-days * 24 * time.Hour), Live: map[string]map[string]int64{"copy1": {"1-dump" + id: 1}}}
		if id == "6" {
			sum.Missing = 1
		}
		must(t, s.putJSON(t.Context(), dumpsPrefix+id+summarySuffix, sum))
	}
	for _, id := range []string{"1-dump2", "1-dump4", "1-dump6", "1-dump8", "1-live", "3-unused", "5-unused"} {
		putObject(t, s, objectKey(id), nil)
	}
	now := &summary{Start: time.Now(), Live: map[string]map[string]int64{"copy1": {"1-live": 1}, "copy2": {"3-unused": 1}}}
	expire := func() (left []string, _ error) {
		list, err := s.list(t.Context(), objectsPrefix)
		must(t, err)
		failure := a.expire(t.Context(), "copy1", s, now, list, new(Report))
		list, err = s.list(t.Context(), objectsPrefix)
		must(t, err)
		for _, o := range list {
			left = append(left, objectID(o.Key))
		}
		return left, failure
	}

	// The disk of the other destination is mounted in its place.
	path := filepath.Join(s.String(), objects.Marker)
	must(t, os.Rename(path, path+".own"))
	must(t, s.putJSON(t.Context(), objects.Marker, marker{a.id, "copy2"}))
	if left, err := expire(); err == nil || len(left) != 7 {
		t.Errorf("another disk: %v are left, %v", left, err)
	}
	must(t, os.Rename(path+".own", path))
	a.m.fsid++
	if left, err := expire(); !errors.Is(err, unix.EPERM) || len(left) != 7 {
		t.Errorf("another volume: %v are left, %v", left, err)
	}
	a.m.fsid--
	left, err := expire()
	dumps, _ := s.dumps(t.Context())
	if got := fmt.Sprint(left, dumps, err); got != "[1-dump4 1-dump6 1-dump8 1-live 5-unused] [4 6 8] <nil>" {
		t.Error(got)
	}
}

// TestOverhead: a new object is never half empty, so that repacks come to an end.
func TestOverhead(t *testing.T) {
	link := func(n int) container.Link { return container.Link{Path: container.Name(strings.Repeat("n", n))} }
	for i, e := range []*container.Entry{
		{Links: []container.Link{link(1)}},
		{Links: []container.Link{link(4000)}},
		{Links: slices.Repeat([]container.Link{link(200)}, 100)},
		{Links: []container.Link{link(1)}, Xattrs: []container.Xattr{{Name: "user.a", Value: make([]byte, 60000)}}},
	} {
		e.Mode, e.Size, e.Version = unix.S_IFREG, 1, 1
		size, err := container.SizeOf("copy1", newID(), e)
		if live := e.Size + overhead(e); err != nil || isSparse(live, size) {
			t.Errorf("case %d: %d of %d bytes count, %v", i, live, size, err)
		}
	}
}

func TestChooseVersion(t *testing.T) {
	c := &catalog{stores: map[string]store{"a": {badSector{}}}, objects: map[place]objects.Info{{"a", "x"}: {}}}
	for have, want := range map[string]string{"a2x b2x": "a2x b2x", "a2x a2y": "a2x", "a1x a2y b2x": "a1x", "a2y b2x": "", "": ""} {
		e := &fileWith(have).Entry
		older, err := c.chooseVersion(e)
		if want == "" && err != errNotArchived || want != "" && (err != nil || !slices.Equal(e.Copies, copies(want)) || older != (e.Version == 1)) {
			t.Errorf("%q: %v, older %v, %v", have, e.Copies, older, err)
		}
	}
}

// TestTree: directories were seen at different times, so that each is inside the other.
func TestTree(t *testing.T) {
	tr := &tree{entries: map[format.Ino]*container.Entry{}, dirs: map[format.Ino]string{}, holders: map[container.Link]format.Ino{{Dir: 1, Path: "taken"}: 9}}
	for ino, l := range map[format.Ino]container.Link{1: {}, 2: {Dir: 3, Path: "b/a"}, 3: {Dir: 2, Path: "a/b"}, 4: {Dir: 1, Path: "taken"}, 5: {Dir: 4, Path: "old/c"}, 6: {Dir: 8, Path: "no/entry"}} {
		tr.entries[ino] = &container.Entry{Ino: ino, Mode: unix.S_IFDIR, Links: []container.Link{l}}
	}
	var got []string
	for _, e := range tr.sorted(isDir) {
		got = append(got, tr.paths(e)[0])
	}
	if want := "[lost+found/2/a/b lost+found/2/a/b/a lost+found/4/taken lost+found/4/taken/c no/entry]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestRangeWriter(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "f"))
	must(t, err)
	defer f.Close()
	rng := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		w, want := &rangeWriter{file: f}, []byte(nil)
		for range 4 {
			gap, n := rng.IntN(4), 1+rng.IntN(6)
			want = slices.Concat(want, make([]byte, gap), bytes.Repeat([]byte{1}, n))
			w.ranges = append(w.ranges, [2]int64{int64(len(want) - n), int64(len(want))})
		}
		must(t, f.Truncate(0))
		for piece := range slices.Chunk(bytes.Repeat([]byte{1}, 50), 1+rng.IntN(12)) {
			_, err := w.Write(piece)
			must(t, err)
		}
		if got, err := os.ReadFile(f.Name()); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("%v: %v, %v", w.ranges, got, err)
		}
	}
}

// TestCounts: processes that count at once lose nothing, and a failed save is repeated.
func TestCounts(t *testing.T) {
	a, _ := newUnmounted(t)
	from := a.newFetcher(t.Context())
	for _, err := range []error{nil, nil, &fetchError{unix.ENOENT, true}, &fetchError{unix.ETIMEDOUT, false}, &fetchError{objects.ErrCold, false}} {
		from.countVerification("copy2", err)
	}
	if err := a.saveCounts(); !errors.Is(err, unix.ENOENT) {
		t.Fatalf("saved without a state directory: %v", err)
	}
	must(t, os.Mkdir(a.path(), 0o700))
	dir, err := os.Open(a.path())
	must(t, err)
	defer dir.Close()
	a.m.fd = int(dir.Fd())
	must(t, a.saveCounts())

	key := countKey{"copy2", resultOK}
	must(t, os.WriteFile(a.path(countsDir, "copy2.ok.0"), nil, 0o600)) // of a process that came late to the first count
	parallel(make([]int, 200), func(int, int) {
		if err := addCount(a.path(countsDir), key, 3); err != nil {
			t.Error(err)
		}
	})
	list, err := a.verifications()
	must(t, err)
	if got := fmt.Sprint(list); got != "[{copy1 ok 0} {copy1 damaged 0} {copy1 unreadable 0} {copy2 ok 602} {copy2 damaged 1} {copy2 unreadable 1}]" {
		t.Error(got)
	}
}
