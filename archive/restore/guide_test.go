// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/base/spill"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// inflateDump gives the last dump of the first store n more inodes, and writes its guide again.
// Each directory has perDir-1 FIFOs.
func inflateDump(w *World, n, perDir int) {
	var sum WholeSummary
	var entries []*container.Entry
	RewriteDump(w.T.(*testing.T), w.Store1, func(d *StoredDump) { sum, entries = d.WholeSummary, d.Lines })
	var packed bytes.Buffer
	frames, _ := catalog.NewFrameWriter(&packed)
	lines := json.NewEncoder(frames)
	for i := range n {
		dir := fmt.Sprint("bulk", i/perDir)
		e := &container.Entry{Ino: format.Ino(1<<40 + i), Seq: sum.Seq, Mode: syscall.S_IFDIR | 0o755}
		if e.Links = []container.Link{{Dir: format.RootIno, Path: container.Name(dir)}}; i%perDir > 0 {
			e.Mode = syscall.S_IFIFO | 0o600
			e.Links[0] = container.Link{
				Dir: e.Ino - format.Ino(i%perDir), Path: container.Name(fmt.Sprint(dir, "/f", i)),
			}
		}
		entries = append(entries, e)
	}
	for _, e := range entries {
		_ = lines.Encode(e)
	}
	_ = frames.Close()
	sum.Entries = int64(len(entries))
	text, _ := json.Marshal(&sum)
	w.Store1.SetBytes(destination.DumpsPrefix+sum.ID+catalog.SummarySuffix, text)
	w.Store1.SetBytes(destination.DumpsPrefix+sum.ID+catalog.EntriesSuffix, packed.Bytes())
	w.Run(func(ctx context.Context, a *Archive) (Report, error) {
		s, err := a.Destinations.Store(ctx, "copy1")
		if err != nil {
			return Report{}, err
		}
		space := spill.New(a.Env.Spill)
		defer space.Close()
		covered, listErr := s.Objects(ctx, space)
		own, err := catalog.OwnBranch(a.Dir, a.Destinations)
		return Report{}, env.First(listErr, err,
			catalog.WriteGuide(ctx, a.Env, own, "copy1", s, &sum.Summary, covered))
	})
}

// reads counts what a command fetches from the first store.
type reads struct{ guides, summaries, frames, wholeDumps, objects int }

type countingStore struct {
	objects.Store
	mu *sync.Mutex
	n  *reads
}

func (s countingStore) Open(
	ctx context.Context, key string, off, n int64, opts objects.Options,
) (io.ReadCloser, error) {
	s.mu.Lock()
	switch {
	case s.String() != Store1:
	case strings.HasPrefix(key, destination.GuidesPrefix):
		s.n.guides++
	case strings.HasSuffix(key, catalog.SummarySuffix):
		s.n.summaries++
	case strings.HasSuffix(key, catalog.EntriesSuffix) && n < 0:
		s.n.wholeDumps++
	case strings.HasSuffix(key, catalog.EntriesSuffix):
		s.n.frames++
	case strings.HasPrefix(key, destination.ObjectsPrefix):
		s.n.objects++
	}
	s.mu.Unlock()
	return s.Store.Open(ctx, key, off, n, opts)
}

func countReads(h *Node, c Command) (n reads) {
	h.T.Helper()
	p := h.Process()
	open, mu := p.Env.OpenStore, new(sync.Mutex)
	p.Env.Spill.Memory = 0
	p.Env.OpenStore = func(ctx context.Context, address string, opts objects.Options) (objects.Store, error) {
		s, err := open(ctx, address, opts)
		return countingStore{s, mu, &n}, err
	}
	if err := FailureOf(RunIn(p, c)); err != nil {
		h.T.Fatal(err)
	}
	return n
}

func TestUndeleteFetchesFewPieces(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		const dumps = 3
		var times []time.Time
		for i := range dumps {
			w.WriteText("home/kim/kept", fmt.Sprint(i))
			w.WriteText(fmt.Sprint("home/kim/brief", i), "no dump has it")
			w.Run(BackUpOnly)
			w.Remove(fmt.Sprint("home/kim/brief", i))
			w.WriteText(fmt.Sprint("other/", i), "in an object of its own")
			w.Run(BackUpOnly, DumpLater)
			inflateDump(w, 6000, 3000) // five frames
			times = append(times, w.Moment())
		}
		// Each guide takes a read for its header and one for its page. A deleted directory takes a
		// frame of each dump, and so does a file. The time of a dump needs only that dump.
		for _, c := range []struct {
			name string
			run  Command
			want reads
		}{
			{"a file of one object", Undelete("home/kim/brief1"), reads{6, 0, 0, 0, 1}},
			{"a file of a huge directory", Undelete("bulk1/f5000"), reads{6, 0, 2 * dumps, 0, 0}},
			{"a directory", Undelete("home"), reads{6, 0, dumps, 0, 3}},
			{"versions", Versions("home/kim/kept", new([]*Version)), reads{6, 0, dumps, 0, 3}},
			{"a time", UndeleteAt("home/kim/kept", times[0], "old"), reads{4, 0, 1, 0, 0}},
		} {
			if got := countReads(w.Node, c.run); got != c.want {
				t.Errorf("%s: fetched %+v, want %+v", c.name, got, c.want)
			}
		}
		w.ExpectNames("bulk1", "f5000")
		w.ExpectTexts("home/kim/brief1", "no dump has it", "home/kim/brief2", "no dump has it", "old/kept", "0")
	})
}

// answers returns what the commands that search say about paths.
func answers(h *Node, paths []string, at time.Time) (list []string) {
	for _, name := range paths {
		found := func(made string) { list = append(list, name+": "+made) }
		for _, c := range []Command{
			func(ctx context.Context, a *Archive) (Report, error) {
				return a.Undelete(ctx, Mounted(name), true, found)
			},
			func(ctx context.Context, a *Archive) (Report, error) {
				return a.UndeleteAt(ctx, Mounted(name), at, Mounted("old"), true, found)
			},
			func(ctx context.Context, a *Archive) (Report, error) {
				return a.Versions(ctx, Mounted(name), func(v *Version) { found(v.String()) })
			},
		} {
			r, err := h.Attempt(c)
			list = append(list, fmt.Sprint(name, ": ", r.Files, r.Bytes, r.Failed, err))
		}
	}
	return list
}

func removeGuides(w *World) {
	for _, s := range []*simtest.Store{w.Store1, w.Store2} {
		for _, key := range s.Keys(destination.GuidesPrefix) {
			s.Remove(key)
		}
	}
}

func TestGuidesChangeNoAnswer(t *testing.T) {
	testenv.Slow(t)
	seeds := uint64(1)
	if *Campaign {
		seeds = 100
	}
	for seed := range seeds {
		Simulate(t, func(t *testing.T, w *World) {
			rng := rand.New(rand.NewPCG(seed, 0))
			dir := func() string { return []string{"a", "b", "a/c", "b/c", "a/c/d%\xff"}[rng.IntN(5)] }
			file := func() string { return path.Join(dir(), fmt.Sprint("f", rng.IntN(2))) }
			var at time.Time
			for round := range 6 {
				for range 8 {
					_ = w.Try(func(u simtest.User) { // many of these find no such name
						switch rng.IntN(8) {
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
						default:
							u.Write(file(), Contents(fmt.Sprint(rng.Uint64()), 1+rng.IntN(999)))
						}
					})
				}
				w.Run(BackUpOnly)
				if round%2 == 0 {
					w.Run(DumpLater)
				}
				if round == 3 {
					at = w.Moment()
					_, _ = w.Attempt(Undelete(dir()))
				}
			}
			_ = w.Try(func(u simtest.User) { u.Remove([]string{"a", "b"}[seed%2]) })
			paths := []string{"a", "b", "a/c", "a/f0", "b/c/f1"}
			got := answers(w.Node, paths, at)
			removeGuides(w)
			if want := answers(w.Node, paths, at); !slices.Equal(got, want) || len(got) == 3*len(paths) {
				t.Errorf("seed %d, with guides:\n%s\nwithout:\n%s", seed, strings.Join(got, "\n"),
					strings.Join(want, "\n"))
			}
		})
	}
}

func TestUndeleteDoesWithoutDamagedParts(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "0"`)
		w.WriteText("dir/f", "data")
		w.Run(BackUpOnly, DumpLater, Task("repack")) // so that only the dump leads to the file
		w.Remove("dir")
		guide, frames := w.Store1.Keys(destination.GuidesPrefix)[0], w.Store1.Keys(destination.DumpsPrefix)[1]
		size := len(w.Store1.Bytes(guide))
		for _, c := range []struct {
			key string
			at  int
		}{{guide, 5}, {guide, size - 30}, {guide, size - 16}, {guide, size - 9}, {frames, 40}} {
			good := w.Store1.Bytes(c.key)
			bad := slices.Clone(good)
			bad[c.at] ^= 0x40
			w.Store1.SetBytes(c.key, bad)
			if got := w.UndeleteList("dir/f", true); len(got) != 2 {
				t.Errorf("byte %d of %s: found %v", c.at, c.key, got)
			}
			w.Store1.SetBytes(c.key, good)
		}
		w.WatchUndelete("dir/f", func(_ *simtest.Process, c simtest.Call) error {
			if c.Op == "store.Read" && c.Name == guide {
				return syscall.EIO
			}
			return nil
		}).ExpectFailures(0).ExpectLogged("cannot use the guide", "copy1")
		w.ExpectTexts("dir/f", "data")
	})
}

func TestGuidesFollowTheirDumps(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("brief", "data")
		w.Run(BackUpOnly)
		w.Remove("brief")
		r := Watched(w.Node, func(_ *simtest.Process, c simtest.Call) error {
			if c.Op == "store.Put" && strings.HasPrefix(c.Name, destination.GuidesPrefix) {
				return syscall.ENOSPC
			}
			return nil
		}, func(p *simtest.Process) (Report, error) { return RunIn(p, DumpLater) })
		r.ExpectFailures(0).ExpectLogged("a dump gets no guide", "copy1")

		// The next guide takes the objects of the one that is missing.
		w.Run(DumpLater)
		if got := countReads(w.Node, Undelete("brief")); got.objects != 1 || got.wholeDumps != 2 {
			t.Errorf("fetched %+v", got)
		}
		w.Store1.SetBytes(destination.GuidesPrefix+"of a dump that release 0.2 has deleted", nil)
		w.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "0"`)
		w.Run(Task("repack"))
		if keys := w.Store1.Keys(destination.GuidesPrefix); len(keys) != 1 || DumpCount(w.Store1) != 1 {
			t.Errorf("the guides are %v", keys)
		}
	})
}

func TestUndeleteFindsFilesOfUnknownDirectories(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("top/bare/f", "data")
		w.Run(BackUpOnly, DumpLater)
		RewriteDump(t, w.Store1, func(d *StoredDump) {
			e := d.Entry("top/bare/f")
			e.Links[0].Dir, e.Seq = 1<<50, e.Seq+1
		})
		inflateDump(w, 0, 1)
		at := w.Moment()
		w.Remove("top")
		if r, _ := w.Attempt(UndeleteAt("top", at, "old")); r.Failed != 1 ||
			!strings.Contains(r.Error, "without --at") {
			t.Errorf("the undelete of a time reports %+v", r)
		}
		w.WatchUndelete("top/bare/f", nil).ExpectFailures(0).ExpectLogged("belongs to root", "top/bare")
	})
}

// A restore that keeps its directories in memory needs over 500 bytes for each.
func TestRestoreKeepsNoDirectoriesInMemory(t *testing.T) {
	testenv.Slow(t)
	var held []int64
	sizes := []int{100, 900}
	for _, n := range sizes {
		Simulate(t, func(t *testing.T, w *World) {
			w.Run(DumpLater)
			inflateDump(w, n, 1)
			h, during, files := w.EmptyVolume("restored"), int64(0), 0
			p := h.Process()
			defer p.Kill()
			p.Env.Spill = spill.Options{Dir: t.TempDir(), Memory: 8 << 10,
				Create: func(dir string) (spill.File, error) {
					files++
					return spill.CreateTemp(dir)
				}}
			// The simulated volume is in the same heap, so the test measures what the exit frees.
			measure := func() int64 { synctest.Wait(); return LiveHeap() }
			left := n // each directory gets its times at the end
			p.SetHook(func(c simtest.Call, do func() error) error {
				if c.Op == "SetTimes" {
					if left--; left == 0 {
						h.Sync()
						p.Kill()
						during = measure()
					}
				}
				return do()
			})
			_, _ = RestoreIn(p.Ctx, p.Env, []string{Store1}, time.Time{}, false) // it is killed
			if held = append(held, during-measure()); files == 0 || during == 0 {
				t.Errorf("%d temporary files, and %d calls are missing", files, left)
			}
		})
	}
	if each := (held[1] - held[0]) / int64(sizes[1]-sizes[0]); each > 300 {
		t.Errorf("%v directories take %v bytes", sizes, held)
	}
}

func TestRestoreStopsWithoutTemporaryFiles(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		for i := range 6 {
			w.WriteText(fmt.Sprint("dir", i, "/sub/f"), "data")
		}
		w.Run(BackUpOnly)
		h := w.EmptyVolume("restored")
		for limit := 0; ; limit += 2 {
			left := limit
			r := RestoreInto(h, func(_ *simtest.Process, c simtest.Call) error {
				if c.Op != "temp.Create" {
					return nil
				}
				if left--; left < 0 {
					return syscall.ENOSPC
				}
				return nil
			}, Store1)
			if left >= 0 {
				r.ExpectFailures(0)
				break
			}
			if !errors.Is(r.Err, syscall.ENOSPC) || !strings.Contains(r.Err.Error(), "set TMPDIR") {
				t.Fatalf("with %d files: %v", limit, r.Err)
			}
		}
		h.ExpectNames(".", "dir0 dir1 dir2 dir3 dir4 dir5")
		h.ExpectTexts("dir0/sub/f", "data", "dir5/sub/f", "data")
	})
}
