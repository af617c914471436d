// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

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
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/past"
	"scoutfs/archive/internal/sealed"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/traits"
	"scoutfs/internal/test/testenv"
)

// browsing is a mounted archive without the kernel.
type browsing struct {
	*past.Library
	t       testing.TB
	cost    *cost
	process *simtest.Process
}

func (h *host) browse(keys *sealed.Ring, mayFetch bool, addresses ...string) browsing {
	h.t.Helper()
	return h.browseIn(h.withKeys(keys), mayFetch, addresses...)
}

func (h *host) browseIn(p *simtest.Process, mayFetch bool, addresses ...string) browsing {
	h.t.Helper()
	p.Env.Spill.Memory = 0
	b := browsing{t: h.t, cost: costOf(p), process: p}
	var err error
	if b.Library, err = openPast(p.Ctx, p.Env, addresses, mayFetch); err != nil {
		h.t.Fatal(err)
	}
	return b
}

func (b browsing) find(at time.Time, name string) *past.File {
	b.t.Helper()
	f, err := b.Root(at)
	for base := range strings.SplitSeq(name, "/") {
		if err == nil {
			f, err = b.Lookup(f, base)
		}
	}
	if err != nil {
		b.t.Fatalf("%s at %v: %v", name, at, err)
	}
	return f
}

func (b browsing) read(f *past.File) (data []byte, _ error) {
	r, err := b.NewReader(f)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	data = make([]byte, 0, f.Size)
	for err == nil && int64(len(data)) < f.Size {
		var part []byte
		part, err = r.Read(int64(len(data)), 5000)
		data = append(data, part...)
	}
	return data, err
}

func (b browsing) expect(f *past.File, want []byte, wantErr error) {
	b.t.Helper()
	if got, err := b.read(f); !errors.Is(err, wantErr) || err == nil && !bytes.Equal(got, want) ||
		!bytes.HasPrefix(want, got) {
		b.t.Fatalf("%s has %d bytes %.20q and the error %v, want %d and %v", f.Path(), len(got), got, err, len(want),
			wantErr)
	}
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

func (o *outline) ofVolume(h *host, top, dir string) *outline {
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

func (o *outline) ofLibrary(b browsing, dir *past.File, at string) *outline {
	list, err := b.List(dir)
	if err != nil {
		b.t.Fatal(err)
	}
	for _, f := range list {
		name := path.Join(at, f.Name.Base)
		if same, err := b.Lookup(dir, f.Name.Base); err != nil || same.ID != f.ID {
			b.t.Fatalf("a listing has another %s than a lookup: %v", name, err)
		}
		if f.Type() == syscall.S_IFDIR {
			o.add(name, f.ID, f.Mode, f.UID, f.Mtime, nil)
			o.ofLibrary(b, f, name)
		} else if data, err := b.read(f); err == nil {
			o.add(name, f.ID, f.Mode, f.UID, f.Mtime, data)
		} else if err != past.ErrNoCopy {
			b.t.Fatal(err)
		}
	}
	return o
}

func (w *world) changeNames(rng *rand.Rand) {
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
func (w *world) randomHistory(rng *rand.Rand) (times []time.Time, truth map[time.Time]*outline) {
	truth = make(map[time.Time]*outline)
	oneCopy(w)
	w.EditPolicy("files = 50000", fmt.Sprint("files = ", 2+rng.IntN(20)))
	for round := range 6 {
		for range 10 {
			w.changeNames(rng)
		}
		kind := rng.IntN(4)
		if kind > 0 || round == 0 {
			w.run(backUpOnly)
		}
		if kind < 2 {
			w.run(dumpLater)
		}
		if times = append(times, w.moment()); kind == 1 {
			truth[times[round]] = new(outline).ofVolume(w.host, ".", "")
		}
	}
	keys := w.store1.Keys(destination.ObjectsPrefix)
	for range 2 { // in the middle of a backup
		times = append(times, env.TimeOf(destination.ObjectID(keys[len(keys)/2+rng.IntN(len(keys)/2)])))
	}
	for _, key := range w.store1.Keys(destination.GuidesPrefix) {
		if rng.IntN(6) == 0 {
			w.store1.Remove(key)
			w.store2.Remove(key)
		}
	}
	return times, truth
}

func TestOneTreeForEachTime(t *testing.T) {
	seeds := []uint64{1, 2}
	if *simCampaign {
		seeds = testenv.Seeds(t, 100)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				times, truth := w.randomHistory(rand.New(rand.NewPCG(seed, 0)))
				for i, at := range times {
					w.expectOneTree(at, fmt.Sprint("old", i), truth[at])
				}
			})
		})
	}
}

// expectOneTree compares a restore, an undelete, the mount, and the truth unless that is nil.
func (w *world) expectOneTree(at time.Time, to string, truth *outline) {
	h, b := w.emptyVolume("restored"), w.browse(nil, false, store1, store2)
	defer h.vol.Close()
	_, restoreErr := h.restoreAt(at, false) // files without a copy count as failures
	_, undeleteErr := w.try(undeleteAt(".", at, to))
	root, err := b.Root(at) // the mount has no directory for a time before the first name
	if err := errors.Join(restoreErr, undeleteErr, env.Ignore(err, past.ErrNotFound)); err != nil {
		w.t.Fatal(err)
	}
	mounted := new(outline)
	if err == nil {
		mounted.ofLibrary(b, root, "")
	}
	w.Mkdir(to)
	h.run(stage("."))
	w.run(stage(to))
	want := new(outline).ofVolume(h, ".", "").lines
	for name, got := range map[string]*outline{
		"the undelete": new(outline).ofVolume(w.host, to, ""), "the mount": mounted, "the volume": truth,
	} {
		if got != nil && !slices.Equal(got.lines, want) {
			w.t.Errorf("at %v %s has\n%s\nand the restore has\n%s", at, name, strings.Join(got.lines, "\n"),
				strings.Join(want, "\n"))
		}
	}
}

// An object may have a file before any has its directory.
func TestTreeOfOrphans(t *testing.T) {
	for _, later := range []string{"", "dump", "entry", "entry dump"} {
		simulate(t, func(t *testing.T, w *world) {
			w.EditPolicy("files = 50000", "files = 1")
			w.run(dumpLater)
			w.writeText("a/b/f", "orphan")
			w.run(backUpOnly)
			for _, s := range []*simtest.Store{w.store1, w.store2} {
				for _, key := range s.Keys(destination.ObjectsPrefix) {
					if !bytes.Contains(s.Bytes(key), []byte("orphan")) {
						s.Remove(key)
					}
				}
			}
			at, mode := w.moment(), uint32(0o700)
			if strings.Contains(later, "entry") {
				mode = 0o750
				w.Chmod("a/b", mode)
				w.run(backUpOnly)
			}
			if strings.Contains(later, "dump") {
				w.run(dumpLater)
			}
			w.expectOneTree(at, "old", nil)
			w.expectAccess("old/a/b", mode, 0, 0)
			w.expectTexts("old/a/b/f", "orphan")
		})
	}
}

func TestMountChecksEachByte(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.site.PieceSize = 8 << 10
		w.EditPolicy(`# segment_size = "16G"`, `segment_size = "64K"`)
		for name, size := range map[string]int{"small": 3000, "pieces": 60_000, "segments": 200_000} {
			w.WriteAt(name, contents(name, size), 0)
			w.WriteAt("sparse/"+name, contents("sparse"+name, size), 1<<20)
			w.Truncate("sparse/"+name, 2<<20)
		}
		w.run(runNow)
		for _, name := range strings.Fields("small pieces segments sparse/small sparse/pieces sparse/segments") {
			data := w.Read(name)
			written := bytes.Trim(data, "\x00")
			w.store1.Rot(written[len(written)-100:][:32])
			if len(written) > 8<<10 { // each destination has only a part of the file
				w.store2.Rot(written[:32])
			}
			one, both := w.browse(nil, false, store1), w.browse(nil, false, store1, store2)
			one.expect(one.find(time.Time{}, name), data, container.ErrDamaged)
			both.expect(both.find(time.Time{}, name), data, nil)
		}
	})
}

func TestMountOrdersOnlyWithFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, keys := newSealedWorld(t, compressed, bothForms)
		w.store2.Set(coldBucket)
		w.run(dumpLater)
		data := w.archiveAlone("dir/f", 1000)
		b := w.browse(keys, false, store2)
		for range 2 {
			b.expect(b.find(time.Time{}, "dir/f"), data, past.ErrCold)
			time.Sleep(coldBucket.Cold)
		}
		b = w.browse(keys, true, store2, store1)
		b.expect(b.find(time.Time{}, "dir/f"), data, nil) // the warm copy serves
		b = w.browse(keys, true, store2)
		f := b.find(time.Time{}, "dir/f")
		for _, want := range []error{past.ErrOrdered, nil} {
			time.Sleep(coldBucket.Cold)
			b.expect(f, data, want)
		}
	})
}

func TestMountBesideAbsentDestination(t *testing.T) {
	for _, absent := range []simtest.Condition{{Down: true}, {Hung: true}} {
		simulate(t, func(t *testing.T, w *world) {
			w.run(dumpLater) // the mount must not fall back to this one
			data := w.archiveAlone("dir/f", 1000)
			w.run(dumpLater)
			one, other, both := w.browse(nil, false, store1), w.browse(nil, false, store1),
				w.browse(nil, false, store1, store2)
			f, start := one.find(time.Time{}, "dir/f"), time.Now()
			w.store1.Set(absent)
			_, readErr := one.read(f)
			_, err := other.Root(time.Time{})
			both.expect(both.find(time.Time{}, "dir/f"), data, nil)
			if !strings.Contains(fmt.Sprint(readErr), store1) || !strings.Contains(fmt.Sprint(err), store1) ||
				time.Since(start) > time.Minute {
				t.Errorf("after %v the errors are %v and %v", time.Since(start), readErr, err)
			}
			w.store1.Set(simtest.Condition{})
			one.expect(f, data, nil)
			other.expect(other.find(time.Time{}, "dir/f"), data, nil)
		})
	}
}

// A destination that does not answer may still have a file, so the file must not count as deleted.
func TestMountWithOnlyCopyInAbsentDestination(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := w.archiveAlone("dir/f", 1000)
		w.run(dumpLater)
		for _, key := range w.store2.Keys(destination.ObjectsPrefix) {
			w.store2.Remove(key)
		}
		b := w.browse(nil, false, store1, store2)
		f := b.find(time.Time{}, "dir/f")
		w.store1.Set(simtest.Condition{Down: true})
		time.Sleep(past.Freshness + time.Second)
		for _, f := range []*past.File{f, b.find(time.Time{}, "dir/f")} {
			if _, err := b.read(f); !strings.Contains(fmt.Sprint(err), store1) {
				t.Errorf("the error does not name the absent destination: %v", err)
			}
		}
		w.store1.Set(simtest.Condition{})
		b.expect(f, data, nil)
	})
}

func TestMountBesideRepack(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.keepDeletedFor("0")
		w.writeText("dir/kept", "kept")
		w.Write("dir/gone", contents("gone", 100_000))
		w.run(runNow)
		at, b := w.moment(), w.browse(nil, false, store1)
		old, gone, kept := b.find(at, "dir"), b.find(time.Time{}, "dir/gone"), b.find(time.Time{}, "dir/kept")
		w.writeText("dir/gone", "other bytes")
		w.run(runNow, task("repack"), task("repack"))
		b.expect(gone, nil, past.ErrStale)
		b.expect(kept, []byte("kept"), nil) // from the object to which it has moved
		if _, err := b.List(old); err != past.ErrStale {
			t.Errorf("a directory of an expired time: %v", err)
		}
		data := w.archiveAlone("new", 10)
		time.Sleep(past.Freshness + time.Second)
		b.expect(b.find(time.Time{}, "new"), data, nil)
	})
}

func TestCostsOfMount(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.store1.Set(simtest.Condition{Dates: traits.ServerDates})
		for i := range 100 {
			w.Write(fmt.Sprint("a/b/c/", i), contents(fmt.Sprint(i), 1000))
		}
		w.run(runNow)
		for _, more := range []int{1, 5} {
			w.run(slices.Repeat([]command{dumpLater}, more)...)
			times, err := w.browse(nil, false, store1).Times()
			if err != nil || len(times) != dumpCount(w.store1) {
				t.Fatalf("the times are %v, %v", times, err)
			}
			var got []int
			for _, at := range []time.Time{{}, times[0]} {
				b := w.browse(nil, false, store1)
				b.expect(b.find(at, "a/b/c/7"), contents("7", 1000), nil)
				first := b.cost.requests
				new(outline).ofLibrary(b, b.find(at, "a"), "")
				got = append(got, first, b.cost.requests-first)
			}
			if want := []int{14, 2, 16, 2}; !slices.Equal(got, want) {
				t.Errorf("with %d dumps the first file and the others take %v requests, want %v", len(times), got, want)
			}
		}
	})
}
