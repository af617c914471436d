// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// tightSize is the size of a small data device, and four times the limit of a project.
const tightSize = 256 << 20

// tightPlace is a directory on two mounts whose space the test can take away.
type tightPlace struct {
	hostPair
	project bool
}

// forTightPlaces runs a test on a small volume, and in a project of a large one.
func forTightPlaces(t *testing.T, test func(*testing.T, tightPlace)) {
	AllowWaitingFaults(t)
	t.Run("volume", func(t *testing.T) { test(t, newTightPlace(t, false, "")) })
	t.Run("project", func(t *testing.T) { test(t, newTightPlace(t, true, "")) })
	if !testing.Short() && !Emulated {
		t.Run("nopagecache", func(t *testing.T) { test(t, newTightPlace(t, true, "nopagecache")) })
	}
}

func newTightPlace(t *testing.T, project bool, options string) tightPlace {
	size := int64(tightSize)
	if project {
		size = 16 << 30
	}
	a := NewVolume(t, 32<<30, size)
	a.Options = options
	b := a.Mount().NewPeer(options).Mount()
	MustSucceed(t, "mkdir", os.Mkdir(a.On("d"), 0o755))
	if project {
		a.Must("project", "set", a.On("d"), "--limit", fmt.Sprint(tightSize/4))
	}
	p := tightPlace{hostPair{a.On("d"), b.On("d"), []*Volume{a, b}}, project}
	for host := range p.nodes {
		MustSucceed(t, "create", CreateEmpty(p.filler(host)))
	}
	return p
}

func (p tightPlace) filler(host int) string { return p.nodes[host].On(fmt.Sprint("d/filler", host)) }

func isShortage(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// fill takes all the space that a host can get. A commit can bring it more.
func (p tightPlace) fill(host int) error {
	return WithFile(p.filler(host), unix.O_WRONLY, func(fd int) error {
		for size := -1; size != learn(fd); {
			size = learn(fd)
			for _, step := range []int64{tightSize, 64 * PageSize, PageSize} {
				var err error
				for err == nil {
					err = unix.Fallocate(fd, 0, int64(learn(fd)), step)
				}
				if !isShortage(err) {
					return err
				}
			}
			if err := unix.Fsync(fd); err != nil {
				return err
			}
		}
		return nil
	})
}

// withoutRoom lowers the limit of a project until the end of a test, or fills a volume.
func (p tightPlace) withoutRoom(t *testing.T) error {
	if !p.project {
		return errors.Join(p.fill(1), p.fill(0))
	}
	v := in(p.nodes[1], t)
	v.Must("project", "set", p.there, "--limit", "4K")
	t.Cleanup(func() { v.Must("project", "set", p.there, "--limit", fmt.Sprint(tightSize/4)) })
	return nil
}

// free gives back up to n bytes that a host has taken.
func (p tightPlace) free(host, n int) error {
	return WithFile(p.filler(host), unix.O_WRONLY, func(fd int) error {
		return errors.Join(unix.Ftruncate(fd, int64(max(0, learn(fd)-n))), unix.Fsync(fd))
	})
}

// empty gives all space back, and waits until the first host can use it.
func (p tightPlace) empty(t *testing.T) {
	MustSucceed(t, "free", errors.Join(p.free(0, tightSize), p.free(1, tightSize)))
	testenv.Await(t, "the space is back", func() bool {
		err := WithFile(p.filler(0), unix.O_WRONLY, func(fd int) error { return unix.Fallocate(fd, 0, 0, 2*arraySize) })
		return errors.Join(err, p.free(0, tightSize), p.free(1, tightSize)) == nil
	})
}

// arraySize is the size of a file that a program fills through a mapping.
const arraySize = 8<<20 + 100

// mappedArray is such a file. It begins as one hole.
type mappedArray struct {
	t           *testing.T
	place       tightPlace
	here, there string
	want        []byte
	mapped      *SharedMap
	stored      map[int]bool // by offset
	refused     int
}

func (a *mappedArray) step(verb string) (err error) {
	const punch = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
	verb, elsewhere := strings.CutSuffix(verb, "-elsewhere")
	path, host := a.here, 0
	if elsewhere {
		path, host = a.there, 1
	}
	change := func(call func(fd int) error) error {
		return WithFile(path, unix.O_WRONLY, func(fd int) error { return errors.Join(call(fd), unix.Fsync(fd)) })
	}
	switch verb {
	case "fill":
		return a.place.fill(host)
	case "limit":
		return a.place.withoutRoom(a.t)
	case "upgrade":
		in(a.place.nodes[0], a.t).MustUpgrade()
		return nil
	case "free":
		return a.place.free(host, arraySize/2)
	case "read", "pread":
		flags := map[string]int{"read": os.O_RDONLY, "pread": os.O_RDWR}[verb]
		_, err = openLog(a.t, path, flags).ReadAt(make([]byte, arraySize), 0)
		return err
	case "map":
		a.mapped = MapShared(a.t, path, unix.O_RDWR, ReadWrite, arraySize)
		return nil
	case "load":
		return Touch(make([]byte, arraySize), a.mapped.Bytes)
	case "store":
		a.store()
		return nil
	case "msync":
		return a.mapped.Sync()
	case "write":
		a.want = bytes.Repeat([]byte{'w'}, arraySize)
		err = change(func(fd int) error { return Pwrite(fd, a.want, 0) })
		DataVersion(a.t, a.place.nodes[0], "d/array") // from now on, an overwrite wants new blocks
		return err
	case "allocate":
		return change(func(fd int) error { return unix.Fallocate(fd, 0, 0, arraySize) })
	case "punch":
		a.forget()
		return change(func(fd int) error { return unix.Fallocate(fd, punch, 0, 2*arraySize) })
	case "cut":
		a.forget()
		return change(func(fd int) error { return errors.Join(unix.Ftruncate(fd, 0), unix.Ftruncate(fd, arraySize)) })
	}
	panic("unknown verb " + verb)
}

func (a *mappedArray) forget() {
	clear(a.want)
	clear(a.stored)
}

// store stores one word to each page, and goes on after SIGBUS.
func (a *mappedArray) store() {
	for off := 8; off < arraySize; off += PageSize {
		word := binary.LittleEndian.AppendUint64(nil, uint64(off))
		if a.mapped.Store(off, word) == nil {
			copy(a.want[off:], word)
			a.stored[off] = true
			continue
		}
		a.refused++
		if a.refused > 8 { // each signal can take a commit
			off += 100 * PageSize
		}
	}
}

// TestStoresWithoutSpace: a store gets SIGBUS, or it is in the file. The program does not ask with
// msync, and the space does not come back before the pages are written.
func TestStoresWithoutSpace(t *testing.T) {
	orders := []struct {
		steps string
		fits  bool // the stores need no more space than they had
	}{
		{"fill free map store", false},
		{"read fill map store", false},
		{"map fill pread store", false},
		{"map store fill-elsewhere fill", true},
		{"map load fill-elsewhere fill store", false},
		{"allocate fill map store", true},
		{"write fill map store", true},
		{"write map load punch fill store", false},
		{"fill map read store", false},
		{"map read fill store", false},
		{"map store fill", true},
		{"map store msync fill store", true},
		{"write map load punch-elsewhere fill-elsewhere fill store", false},
		{"map store cut fill store", false},
		{"map store limit", true},
		{"map load limit store", false},
		{"map store upgrade fill-elsewhere fill", true},
		{"map load upgrade fill store", false},
		{"read upgrade fill map store", false},
		{"map store cut-elsewhere fill-elsewhere fill store", false},
	}
	if testing.Short() || Emulated {
		orders = orders[:8]
	}
	var lost tally
	forTightPlaces(t, func(t *testing.T, p tightPlace) {
		for _, order := range orders {
			t.Run(order.steps, func(t *testing.T) {
				a := storeInOrder(t, p, order.steps, &lost)
				mustFitSome := strings.Contains(order.steps, "free")
				if order.fits && a.refused > 0 || mustFitSome && len(a.stored) == 0 {
					t.Errorf("%d stores get SIGBUS, and %d do not", a.refused, len(a.stored))
				}
			})
		}
	})
	lost.report(t, "pages have lost a store that got no SIGBUS")
}

func storeInOrder(t *testing.T, p tightPlace, steps string, lost *tally) *mappedArray {
	a := &mappedArray{
		t: t, place: p, here: p.here + "/array", there: p.there + "/array",
		want: make([]byte, arraySize), stored: map[int]bool{},
	}
	p.empty(t)
	MustSucceed(t, "create", errors.Join(CreateEmpty(a.here), os.Truncate(a.here, arraySize)))
	t.Cleanup(func() { NoError(t, "remove", os.Remove(a.here)) })
	Within(t, p.nodes, Limit, func() {
		for verb := range strings.FieldsSeq(steps) {
			MustSucceed(t, verb, a.step(verb))
		}
		a.mapped.Unmap()
		got, err := storedBytes(a.there)
		if err != nil || len(got) != arraySize {
			t.Fatalf("%d bytes are read: %v", len(got), err)
		}
		for off := range a.stored {
			lost.add(t, difference(got[off:off+8], a.want[off:off+8]))
		}
		NoError(t, "the stored file", difference(got, a.want))
	})
	return a
}

// sparseReaders copy a file of a size. None of them caches a page of a file that is open with
// O_RDWR. A mapping could store to such a page without a request, so it needs a block.
var sparseReaders = map[string]func(t *testing.T, path string, size int, to io.Writer) error{
	"O_RDONLY": func(t *testing.T, path string, size int, to io.Writer) error {
		return readInto(to, openLog(t, path, os.O_RDONLY), size)
	},
	"O_RDWR": func(t *testing.T, path string, size int, to io.Writer) error {
		return readInto(to, openLog(t, path, os.O_RDWR), size)
	},
	"beside O_RDWR": func(t *testing.T, path string, size int, to io.Writer) error {
		openLog(t, path, os.O_RDWR)
		return readInto(to, openLog(t, path, os.O_RDONLY), size)
	},
	"sendfile": func(t *testing.T, path string, size int, to io.Writer) error {
		return sendInto(to, openFD(t, path, os.O_RDONLY))
	},
	"mapping": func(t *testing.T, path string, size int, to io.Writer) error {
		return loadInto(to, MapShared(t, path, unix.O_RDONLY, unix.PROT_READ, size))
	},
}

func readInto(to io.Writer, f *os.File, size int) error {
	_, err := io.CopyBuffer(to, io.LimitReader(f, int64(size)+1), make([]byte, 256<<10))
	return err
}

func sendInto(to io.Writer, fd int) error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	defer w.Close()
	for part := make([]byte, 64<<10); ; {
		n, err := unix.Sendfile(int(w.Fd()), fd, nil, len(part))
		if n <= 0 {
			return err
		}
		if _, err := io.ReadFull(r, part[:n]); err != nil {
			return err
		}
		_, _ = to.Write(part[:n]) // it cannot fail
	}
}

func loadInto(to io.Writer, m *SharedMap) error {
	part := make([]byte, PageSize)
	for page := range slices.Chunk(m.Bytes, PageSize) {
		if err := Touch(part, page); err != nil {
			return err
		}
		_, _ = to.Write(part[:len(page)]) // it cannot fail
	}
	return nil
}

// byteCounter counts what is written to it.
type byteCounter struct{ all, zeros int }

func (c *byteCounter) Write(b []byte) (int, error) {
	c.all += len(b)
	c.zeros += bytes.Count(b, []byte{0})
	return len(b), nil
}

// TestReadingKeepsHoles reads a sparse file that is larger than its place, with and without space.
func TestReadingKeepsHoles(t *testing.T) {
	forTightPlaces(t, func(t *testing.T, p tightPlace) {
		large := tightSize + 1<<20
		if p.project {
			large = tightSize/4 + 1<<20
		}
		run := func(name string, size int, read func(*testing.T, string, int, io.Writer) error, full bool) {
			t.Run(name, func(t *testing.T) { readSparseFile(t, p, size, read, full) })
		}
		run("writable mapping", arraySize, func(t *testing.T, path string, size int, to io.Writer) error {
			return loadInto(to, MapShared(t, path, unix.O_RDWR, ReadWrite, size))
		}, false)
		send := func(t *testing.T, path string, _ int, to io.Writer) error {
			return sendInto(to, openFD(t, path, os.O_RDWR))
		}
		run("large, sendfile from O_RDWR", large, send, false)
		if p.project {
			run("full, sendfile from O_RDWR", arraySize, send, true)
		}
		for name, read := range sparseReaders {
			if name == "O_RDWR" || !testing.Short() && !Emulated {
				run("large, "+name, large, read, false)
			}
			run("full, "+name, arraySize, read, true)
		}
	})
}

func readSparseFile(t *testing.T, p tightPlace, size int, read func(*testing.T, string, int, io.Writer) error,
	full bool,
) {
	p.empty(t)
	path := p.here + "/sparse"
	MustSucceed(t, "create", errors.Join(os.WriteFile(path, []byte("head"), 0o644), os.Truncate(path, int64(size))))
	defer os.Remove(path)
	var before, after unix.Stat_t
	MustSucceed(t, "stat", unix.Stat(path, &before))
	if full {
		MustSucceed(t, "fill", errors.Join(p.fill(1), p.fill(0)))
	}
	t.Run("read", func(t *testing.T) { // its end closes the file
		var got byteCounter
		Within(t, p.nodes, Limit, func() { NoError(t, "read", read(t, path, size, &got)) })
		if want := (byteCounter{size, size - len("head")}); got != want {
			t.Errorf("read %+v, want %+v", got, want)
		}
	})
	awaitCloses(in(p.nodes[0], t))
	for _, dir := range []string{p.here, p.there} {
		fd := openFD(t, dir+"/sparse", os.O_RDONLY)
		NoError(t, "stat", unix.Fstat(fd, &after))
		if after.Blocks != before.Blocks || after.Mtim != before.Mtim {
			t.Errorf("%d blocks and the time %v have become %d and %v",
				before.Blocks, before.Mtim, after.Blocks, after.Mtim)
		}
		if at, err := unix.Seek(fd, PageSize, unix.SEEK_DATA); err != unix.ENXIO {
			t.Errorf("SEEK_DATA finds byte %d: %v", at, err)
		}
	}
}

// TestRefusedWriteBesideMapping: a write finds no space for a hole, and ends in a page that a
// mapping has made dirty. The stores to that page stay.
func TestRefusedWriteBesideMapping(t *testing.T) {
	const hole, counter = 1 << 19, PageSize / 2
	forTightPlaces(t, func(t *testing.T, p tightPlace) {
		path, want := p.here+"/journal", bytes.Repeat([]byte{'x'}, PageSize)
		writer := openFD(t, path, rdwr|unix.O_CREAT) // without holes, so its writes use the pages
		MustSucceed(t, "create", Pwrite(writer, want, hole))
		m := MapShared(t, path, rdwr, ReadWrite, hole+PageSize)
		MustSucceed(t, "madvise", unix.Madvise(m.Bytes, unix.MADV_RANDOM)) // no READ of the hole
		MustSucceed(t, "fill", p.withoutRoom(t))
		copy(want[counter:], "counter!")
		MustSucceed(t, "store", m.Store(hole+counter, want[counter:counter+8]))
		if _, err := unix.Pwrite(writer, bytes.Repeat([]byte{'x'}, hole+100), 0); !isShortage(err) {
			t.Fatalf("the write: %v", err)
		}
		got := make([]byte, PageSize)
		MustSucceed(t, "madvise", unix.Madvise(m.Bytes, unix.MADV_DONTNEED)) // the next load is a fault
		NoError(t, "the page", errors.Join(Touch(got, m.Bytes[hole:]), difference(got, want), m.Sync()))
		stored, err := storedBytes(p.there + "/journal")
		NoError(t, "the stored page", errors.Join(err, difference(stored[min(len(stored), hole):], want)))
	})
}

// TestRefusedWriteIsNotCached: the bytes of a write that finds no space do not show in the pages of
// a file that cannot be mapped.
func TestRefusedWriteIsNotCached(t *testing.T) {
	const size = 1 << 19
	forTightPlaces(t, func(t *testing.T, p tightPlace) {
		path := p.here + "/sparse"
		write := func(n int, off int64) error {
			return WithFile(path, unix.O_WRONLY, func(fd int) error {
				_, err := unix.Pwrite(fd, bytes.Repeat([]byte{'x'}, n), off)
				return err
			})
		}
		MustSucceed(t, "create", errors.Join(CreateEmpty(path), write(PageSize, size)))
		MustSucceed(t, "fill", p.withoutRoom(t))
		reader, got := openLog(t, path, os.O_RDONLY), make([]byte, size)
		for _, n := range []int{100, PageSize, 2*PageSize + 100} {
			_, err := reader.ReadAt(got, 0)
			MustSucceed(t, "read", err)
			if err := write(n, 0); !isShortage(err) {
				t.Fatalf("the write of %d bytes: %v", n, err)
			}
			_, err = reader.ReadAt(got, 0)
			NoError(t, fmt.Sprint("after ", n, " refused bytes"), errors.Join(err, difference(got, make([]byte, size))))
		}
	})
}
