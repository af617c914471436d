// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past_test

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/archive/past"
	"scoutfs/archive/sealed"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

func browse(h *Node, keys *sealed.Ring, mayFetch bool, addresses ...string) Browsing {
	h.T.Helper()
	return h.BrowseIn(h.WithKeys(keys), mayFetch, addresses...)
}

// outline describes a tree, with a line for each name. Hard links name the first one.
type outline struct {
	lines []string
	first map[uint64]string
}

func (o *outline) add(name string, id uint64, mode, uid uint32, mtime container.Time, data []byte) {
	if o.first == nil {
		o.first = make(map[uint64]string)
	}
	o.first[id] = cmp.Or(o.first[id], name)
	o.lines = append(o.lines, fmt.Sprintf("%q %q %o %d %v %q", name, o.first[id], mode, uid, mtime, data))
}

func (o *outline) ofVolume(h *Node, top, dir string) *outline {
	for _, base := range h.List(path.Join(top, dir)) {
		name := path.Join(dir, base)
		switch st := h.Stat(path.Join(top, name)); {
		case name == container.Dir, name == inode.LostDir: // only a restore keeps what has no name
		case st.Type() == syscall.S_IFDIR:
			o.add(name, uint64(st.Ino), st.Mode, st.UID, st.Mtime, nil)
			o.ofVolume(h, top, name)
		default:
			o.add(name, uint64(st.Ino), st.Mode, st.UID, st.Mtime, h.Read(path.Join(top, name)))
		}
	}
	return o
}

func (o *outline) ofLibrary(b Browsing, dir *past.File, at string) *outline {
	list, err := b.List(dir)
	if err != nil {
		b.T.Fatal(err)
	}
	for _, f := range list {
		name := path.Join(at, f.Name.Base)
		if same, err := b.Lookup(dir, f.Name.Base); err != nil || same.ID != f.ID {
			b.T.Fatalf("a listing has another %s than a lookup: %v", name, err)
		}
		if f.Type() == syscall.S_IFDIR {
			o.add(name, f.ID, f.Mode, f.UID, f.Mtime, nil)
			o.ofLibrary(b, f, name)
		} else if data, err := b.Read(f); err == nil {
			o.add(name, f.ID, f.Mode, f.UID, f.Mtime, data)
		} else if err != past.ErrNoCopy {
			b.T.Fatal(err)
		}
	}
	return o
}

func changeNames(w *World, rng *rand.Rand) {
	dir := func() string { return []string{"a", "b", "a/c", "b/c", "a/c/d%\xff"}[rng.IntN(5)] }
	file := func() string { return path.Join(dir(), fmt.Sprint("f", rng.IntN(2))) }
	time.Sleep(10 * time.Millisecond)
	_ = w.As(uint32(rng.IntN(2)), 0).Try(func(u simtest.User) { // many of these find no such name
		switch text := fmt.Append(nil, rng.Uint32()); rng.IntN(12) {
		case 0:
			u.Remove(file())
		case 1:
			u.Remove(dir())
		case 2:
			u.Rename(file(), file())
		case 3:
			u.Rename(dir(), dir())
		case 4:
			u.Link(file(), file())
		case 5:
			u.Chmod(file(), 0o640)
		case 6, 7, 8:
			name := file()
			u.Write(name+"~", text)
			u.Rename(name+"~", name)
		default:
			u.Write(file(), text)
		}
	})
}

// randomHistory returns some of its times, and the volume's own outline for those of exact dumps.
func randomHistory(w *World, rng *rand.Rand) (times []time.Time, truth map[time.Time]*outline) {
	truth = make(map[time.Time]*outline)
	OneCopy(w)
	w.EditPolicy("files = 50000", fmt.Sprint("files = ", 2+rng.IntN(20)))
	for round := range 6 {
		for range 10 {
			changeNames(w, rng)
		}
		kind := rng.IntN(4)
		if kind > 0 || round == 0 {
			w.Run(BackUpOnly)
		}
		if kind < 2 {
			w.Run(DumpLater)
		}
		if times = append(times, w.Moment()); kind == 1 {
			truth[times[round]] = new(outline).ofVolume(w.Node, ".", "")
		}
	}
	keys := w.Store1.Keys(destination.ObjectsPrefix)
	for range 2 { // in the middle of a backup
		times = append(times, env.TimeOf(destination.ObjectID(keys[len(keys)/2+rng.IntN(len(keys)/2)])))
	}
	for _, key := range w.Store1.Keys(destination.GuidesPrefix) {
		if rng.IntN(6) == 0 {
			w.Store1.Remove(key)
			w.Store2.Remove(key)
		}
	}
	return times, truth
}

func TestOneTreeForEachTime(t *testing.T) {
	testenv.Slow(t)
	seeds := []uint64{1, 2}
	if *Campaign {
		seeds = testenv.Seeds(t, 100)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				times, truth := randomHistory(w, rand.New(rand.NewPCG(seed, 0)))
				for i, at := range times {
					expectOneTree(w, at, fmt.Sprint("old", i), truth[at])
				}
			})
		})
	}
}

// expectOneTree compares a restore, an undelete, the mount, and the truth unless that is nil.
func expectOneTree(w *World, at time.Time, to string, truth *outline) {
	h, b := w.EmptyVolume("restored"), browse(w.Node, nil, false, Store1, Store2)
	defer h.Vol.Close()
	_, restoreErr := h.RestoreAt(at, false) // files without a copy count as failures
	_, undeleteErr := w.Attempt(UndeleteAt(".", at, to))
	root, err := b.Root(at) // the mount has no directory for a time before the first name
	if err := errors.Join(restoreErr, undeleteErr, env.Ignore(err, past.ErrNotFound)); err != nil {
		w.T.Fatal(err)
	}
	mounted := new(outline)
	if err == nil {
		mounted.ofLibrary(b, root, "")
	}
	w.Mkdir(to)
	h.Run(Stage("."))
	w.Run(Stage(to))
	want := new(outline).ofVolume(h, ".", "").lines
	for name, got := range map[string]*outline{
		"the undelete": new(outline).ofVolume(w.Node, to, ""), "the mount": mounted, "the volume": truth,
	} {
		if got != nil && !slices.Equal(got.lines, want) {
			w.T.Errorf("at %v %s has\n%s\nand the restore has\n%s", at, name, strings.Join(got.lines, "\n"),
				strings.Join(want, "\n"))
		}
	}
}

// An object may have a file before any has its directory.
func TestTreeOfOrphans(t *testing.T) {
	for _, later := range Cases([]string{"", "dump", "entry", "entry dump"}) {
		Simulate(t, func(t *testing.T, w *World) {
			w.EditPolicy("files = 50000", "files = 1")
			w.Run(DumpLater)
			w.WriteText("a/b/f", "orphan")
			w.Run(BackUpOnly)
			for _, s := range []*simtest.Store{w.Store1, w.Store2} {
				for _, key := range s.Keys(destination.ObjectsPrefix) {
					if !bytes.Contains(s.Bytes(key), []byte("orphan")) {
						s.Remove(key)
					}
				}
			}
			at, mode := w.Moment(), uint32(0o700)
			if strings.Contains(later, "entry") {
				mode = 0o750
				w.Chmod("a/b", mode)
				w.Run(BackUpOnly)
			}
			if strings.Contains(later, "dump") {
				w.Run(DumpLater)
			}
			expectOneTree(w, at, "old", nil)
			w.ExpectAccess("old/a/b", mode, 0, 0)
			w.ExpectTexts("old/a/b/f", "orphan")
		})
	}
}

func TestMountChecksEachByte(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Site.PieceSize = 8 << 10
		w.EditPolicy(`# segment_size = "16G"`, `segment_size = "64K"`)
		for name, size := range map[string]int{"small": 3000, "pieces": 60_000, "segments": 200_000} {
			w.WriteAt(name, Contents(name, size), 0)
			w.WriteAt("sparse/"+name, Contents("sparse"+name, size), 1<<20)
			w.Truncate("sparse/"+name, 2<<20)
		}
		w.Run(RunNow)
		for _, name := range strings.Fields("small pieces segments sparse/small sparse/pieces sparse/segments") {
			data := w.Read(name)
			written := bytes.Trim(data, "\x00")
			w.Store1.Rot(written[len(written)-100:][:32])
			if len(written) > 8<<10 { // each destination has only a part of the file
				w.Store2.Rot(written[:32])
			}
			one, both := browse(w.Node, nil, false, Store1), browse(w.Node, nil, false, Store1, Store2)
			one.Expect(one.Find(time.Time{}, name), data, container.ErrDamaged)
			both.Expect(both.Find(time.Time{}, name), data, nil)
		}
	})
}

func TestMountOrdersOnlyWithFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, keys := NewSealedWorld(t, Compressed, BothForms)
		w.Store2.Set(ColdBucket)
		w.Run(DumpLater)
		data := w.ArchiveAlone("dir/f", 1000)
		b := browse(w.Node, keys, false, Store2)
		for range 2 {
			b.Expect(b.Find(time.Time{}, "dir/f"), data, past.ErrCold)
			time.Sleep(ColdBucket.Cold)
		}
		b = browse(w.Node, keys, true, Store2, Store1)
		b.Expect(b.Find(time.Time{}, "dir/f"), data, nil) // the warm copy serves
		b = browse(w.Node, keys, true, Store2)
		f := b.Find(time.Time{}, "dir/f")
		for _, want := range []error{past.ErrOrdered, nil} {
			time.Sleep(ColdBucket.Cold)
			b.Expect(f, data, want)
		}
	})
}

func TestMountBesideAbsentDestination(t *testing.T) {
	for _, absent := range []simtest.Condition{{Down: true}, {Hung: true}} {
		Simulate(t, func(t *testing.T, w *World) {
			w.Run(DumpLater) // the mount must not fall back to this one
			data := w.ArchiveAlone("dir/f", 1000)
			w.Run(DumpLater)
			one, other, both := browse(w.Node, nil, false, Store1), browse(w.Node, nil, false, Store1),
				browse(w.Node, nil, false, Store1, Store2)
			f, start := one.Find(time.Time{}, "dir/f"), time.Now()
			w.Store1.Set(absent)
			_, readErr := one.Read(f)
			_, err := other.Root(time.Time{})
			both.Expect(both.Find(time.Time{}, "dir/f"), data, nil)
			if !strings.Contains(fmt.Sprint(readErr), Store1) || !strings.Contains(fmt.Sprint(err), Store1) ||
				time.Since(start) > time.Minute {
				t.Errorf("after %v the errors are %v and %v", time.Since(start), readErr, err)
			}
			w.Store1.Set(simtest.Condition{})
			one.Expect(f, data, nil)
			other.Expect(other.Find(time.Time{}, "dir/f"), data, nil)
		})
	}
}

// A destination that does not answer may still have a file, so the file must not count as deleted.
func TestMountWithOnlyCopyInAbsentDestination(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ArchiveAlone("dir/f", 1000)
		w.Run(DumpLater)
		for _, key := range w.Store2.Keys(destination.ObjectsPrefix) {
			w.Store2.Remove(key)
		}
		b := browse(w.Node, nil, false, Store1, Store2)
		f := b.Find(time.Time{}, "dir/f")
		w.Store1.Set(simtest.Condition{Down: true})
		time.Sleep(past.Freshness + time.Second)
		for _, f := range []*past.File{f, b.Find(time.Time{}, "dir/f")} {
			if _, err := b.Read(f); !strings.Contains(fmt.Sprint(err), Store1) {
				t.Errorf("the error does not name the absent destination: %v", err)
			}
		}
		w.Store1.Set(simtest.Condition{})
		b.Expect(f, data, nil)
	})
}

func TestMountBesideRepack(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.KeepDeletedFor("0")
		w.WriteText("dir/kept", "kept")
		w.Write("dir/gone", Contents("gone", 100_000))
		w.Run(RunNow)
		at, b := w.Moment(), browse(w.Node, nil, false, Store1)
		old, gone, kept := b.Find(at, "dir"), b.Find(time.Time{}, "dir/gone"), b.Find(time.Time{}, "dir/kept")
		w.WriteText("dir/gone", "other bytes")
		w.Run(RunNow, Task("repack"), Task("repack"))
		b.Expect(gone, nil, past.ErrStale)
		b.Expect(kept, []byte("kept"), nil) // from the object to which it has moved
		if _, err := b.List(old); err != past.ErrStale {
			t.Errorf("a directory of an expired time: %v", err)
		}
		data := w.ArchiveAlone("new", 10)
		time.Sleep(past.Freshness + time.Second)
		b.Expect(b.Find(time.Time{}, "new"), data, nil)
	})
}

func TestCostsOfMount(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Store1.Set(simtest.Condition{Dates: objects.ServerDates})
		for i := range 100 {
			w.Write(fmt.Sprint("a/b/c/", i), Contents(fmt.Sprint(i), 1000))
		}
		w.Run(RunNow)
		for _, more := range []int{1, 5} {
			w.Run(slices.Repeat([]Command{DumpLater}, more)...)
			times, err := browse(w.Node, nil, false, Store1).Times()
			if err != nil || len(times) != DumpCount(w.Store1) {
				t.Fatalf("the times are %v, %v", times, err)
			}
			var got []int
			for _, at := range []time.Time{{}, times[0]} {
				b := browse(w.Node, nil, false, Store1)
				b.Expect(b.Find(at, "a/b/c/7"), Contents("7", 1000), nil)
				first := b.Cost.Requests
				new(outline).ofLibrary(b, b.Find(at, "a"), "")
				got = append(got, first, b.Cost.Requests-first)
			}
			if want := []int{14, 2, 16, 2}; !slices.Equal(got, want) {
				t.Errorf("with %d dumps the first file and the others take %v requests, want %v", len(times), got, want)
			}
		}
	})
}
