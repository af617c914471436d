// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/inode"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// changeAtRandom makes one change among few names, so that these are used again with other types.
func changeAtRandom(w *World, rng *rand.Rand, outside string) string {
	names, dirs := NamesBelow(w, "."), []string{"."}
	for _, name := range names {
		if w.Stat(name).Mode&unix.S_IFMT == unix.S_IFDIR {
			dirs = append(dirs, name)
		}
	}
	name := path.Join(dirs[rng.IntN(len(dirs))], []string{"a", "a.b", "c\xe9", "lost+found"}[rng.IntN(4)])
	old, op := name, rng.IntN(10)
	if len(names) > 0 {
		old = names[rng.IntN(len(names))]
	}
	if op < 4 &&
		(old == name || strings.HasPrefix(name, old+"/") || strings.HasPrefix(old, name+"/") || !w.Exists(old)) {
		return "nothing"
	}
	if slices.Contains(names, name) {
		if slices.Contains(dirs, name) {
			for _, below := range slices.Backward(NamesBelow(w, name)) {
				w.Remove(below)
			}
		}
		w.Remove(name)
	}
	switch {
	case op == 0 && !slices.Contains(dirs, old):
		w.Link(old, name)
	case op < 4:
		w.Rename(old, name)
	case op < 6:
		w.Mkdir(name)
		w.Chown(name, 1000+rng.Uint32N(9), 100)
		w.Chmod(name, 0o700|rng.Uint32N(0o100))
	case op == 6:
		w.Symlink(outside, name)
	case op == 7:
		w.Write(name, nil)
	default:
		w.Write(name, Contents(fmt.Sprint(rng.Uint64()), 1+rng.IntN(30_000)))
	}
	return fmt.Sprintf("%d %q %q", op, old, name)
}

func TestTarAfterRandomHistory(t *testing.T) {
	testenv.Slow(t)
	for seed := range uint64(testenv.Bulk(3)) {
		Simulate(t, func(t *testing.T, w *World) {
			w.Site.PieceSize = Piece
			rng, outside, wasDir := rand.New(rand.NewPCG(seed, 0)), t.TempDir(), make(map[string]bool)
			w.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "3s"`)
			for round := range 12 {
				for range 6 {
					t.Log(seed, round, changeAtRandom(w, rng, outside))
				}
				for _, name := range NamesBelow(w, ".") {
					wasDir[path.Dir(name)] = true
				}
				RunLater(w, RunNow)
				if round > 5 && round%2 == 1 {
					RunLater(w, Task("repack"))
				}
				if round == 5 || round == 11 {
					ExpectUnpacked(t, w, wasDir)
				}
			}
			if list, err := os.ReadDir(outside); err != nil || len(list) > 0 {
				t.Errorf("tar has written %v outside of its directory (%v)", list, err)
			}
		})
	}
}

func TestTarFollowsRenames(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		outside := t.TempDir()
		w.Write("old/sub/f", []byte("first"))
		w.Write("lost+found/x/f", []byte("a user's"))
		w.Write("results", []byte("2025"))
		w.Symlink(outside, "trap")
		w.Link("trap", "trap2")
		RunLater(w, RunNow)
		w.Rename("old", "new")
		w.Rename("lost+found/x", "lost+found/y")
		w.Symlink("new", "old")
		w.Rename("results", "results.2025")
		w.Write("results", []byte("2026"))
		w.Remove("trap")
		w.Write("trap/f", []byte("inside"))
		// Each destination gets the data, the renamed file and the renamed directories.
		if r := RunLater(w, RunNow); r.Files != 2*2 || r.Objects != 2*3 {
			t.Errorf("copied %d files in %d objects", r.Files, r.Objects)
		}
		if r := RunLater(w, RunNow); r.Objects != 0 {
			t.Errorf("an idle run wrote %d objects", r.Objects)
		}
		ExpectUnpacked(t, w, map[string]bool{"old": true})
		if list, _ := os.ReadDir(outside); len(list) > 0 {
			t.Errorf("tar has written %v through a symbolic link", list)
		}
	})
}

func TestTarReadsUnusualMembers(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		const disk = "d\xff/disk\xe9"
		w.Write(disk, []byte("start"))
		w.WriteAt(disk, []byte("middle"), 2<<20)
		w.Truncate(disk, 4<<20)
		w.Link(disk, "second")
		w.Symlink("caf\xe9", "link")
		w.Write("große Datei", Contents("large", 300_000))
		w.SetXattr("große Datei", "user.\xe9", "x")
		w.Write("d\xff/"+container.Dir+"/"+strings.Repeat("n", 255), []byte("long"))
		RunLater(w, RunNow)
		ExpectUnpacked(t, w, nil)
		UnpackAll(t, w.Store1, func(program, out string) {
			var st unix.Stat_t
			if err := unix.Stat(filepath.Join(out, disk), &st); err != nil || st.Blocks*512 > 1<<20 {
				t.Errorf("%s: the sparse file takes %d sectors (%v)", program, st.Blocks, err)
			}
			if info, err := os.Stat(filepath.Join(out, container.Dir)); err != nil || info.Mode() != fs.ModeDir|0o700 {
				t.Errorf("%s: other users can reach the anchors: %v, %v", program, info, err)
			}
		})
	})
}

func TestTarKeepsModesInDeepTree(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		dir := strings.Repeat("d/", 256) + "d"
		w.Write(dir+"/f", []byte("deep"))
		w.Chmod(dir, 0o710)
		RunLater(w, RunNow)
		UnpackAll(t, w.Store1, func(program, out string) {
			lost := filepath.Join(out, "lost+found", fmt.Sprint(w.Stat(dir).Ino))
			if data, err := os.ReadFile(lost + "/f"); string(data) != "deep" {
				t.Fatalf("%s: the file has %q, %v", program, data, err)
			}
			if info, err := os.Stat(lost); err != nil || info.Mode().Perm() != 0o710 {
				t.Errorf("%s: the directory is %v, %v", program, info, err)
			}
		})
	})
}

func treesIn(s *simtest.Store) (ids []string) {
	for _, key := range s.Keys(destination.ObjectsPrefix) {
		if id := destination.ObjectID(key); copier.IsTree(id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// TestTarAfterRepack also shows that repacks come to an end if directories take more than the data.
func TestTarAfterRepack(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "0"`)
		deep := strings.Repeat("d/", 20) + "f"
		w.Write(deep, []byte("deep"))
		w.Write("junk", Contents("junk", 200_000))
		RunLater(w, RunNow)
		w.Remove("junk")
		w.Rename(deep, deep+"2")
		w.Symlink("d", "link")
		w.Write("empty", nil)
		w.Mkdir("hollow")
		w.Chown("hollow", 1234, 5)
		RunLater(w, RunNow, Task("repack"), Task("repack"))
		keys, trees := w.Store1.Keys(destination.ObjectsPrefix), treesIn(w.Store1)
		if len(keys) != 2 || len(trees) != 1 {
			t.Fatalf("the objects are %q, want one with data and one tree", keys)
		}
		RunLater(w, Task("repack"))
		if now := w.Store1.Keys(destination.ObjectsPrefix); !slices.Equal(now, keys) {
			t.Errorf("another repack has changed the objects from %q to %q", keys, now)
		}
		ExpectUnpacked(t, w, nil)

		var sum WholeSummary
		dumps := w.Store1.Keys(destination.DumpsPrefix)
		if err := json.Unmarshal(w.Store1.Bytes(dumps[len(dumps)-2]), &sum); err != nil ||
			sum.Live["copy1"][trees[0]] == 0 {
			t.Errorf("the last dump does not keep the tree: %v, %v", sum.Live, err)
		}
		if got, want := NamesBelow(&World{Node: w.Restore(false, Store1)}, "."), NamesBelow(w,
			"."); !slices.Equal(got, want) {
			t.Errorf("restored %q, want %q", got, want)
		}
	})
}

func TestTarTreeFollowsWhenThereIsRoom(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "0"`)
		w.Symlink("nowhere", "link")
		w.Write("junk", Contents("junk", 10_000))
		RunLater(w, RunNow)
		w.Remove("junk")
		time.Sleep(time.Second)
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "store.Put" && copier.IsTree(destination.ObjectID(c.Name)) {
				return unix.ENOSPC
			}
			return do()
		})
		r, err := RunIn(p, Task("repack"))
		if keys := w.Store1.Keys(destination.ObjectsPrefix); FailureOf(r, err) == nil || len(keys) > 0 {
			t.Fatalf("a repack without room for the tree leaves %q and reports %v", keys, FailureOf(r, err))
		}
		RunLater(w, Task("repack"))
		ExpectUnpacked(t, w, nil)
	})
}

func TestTarLayoutRequests(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		// In each destination a name takes one read, and so does a known directory. Only the second
		// run is counted: in the first one the destinations race to note the new directories.
		const files, dirs = 10, 2
		var reads, writes atomic.Int64
		for round := range 2 {
			for i := range files {
				w.Write(fmt.Sprint("a/b/", i), []byte(fmt.Sprint(round)))
			}
			reads.Store(0)
			writes.Store(0)
			p := w.Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				if strings.Contains(c.Name, ".archive.used.") || strings.Contains(c.Name, ".archive.path.") {
					map[string]*atomic.Int64{"GetXattr": &reads, "SetHidden": &writes}[c.Op].Add(1)
				}
				return do()
			})
			if err := FailureOf(RunIn(p, RunNow)); err != nil {
				t.Fatal(err)
			}
		}
		if reads.Load() != 2*(files+dirs) || writes.Load() != 0 {
			t.Errorf("%d reads and %d writes of notes for %d files in %d known directories", reads.Load(),
				writes.Load(), files, dirs)
		}
	})
}

func TestTarGetsAnchorForOldCopy(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("f", []byte("first"))
		RunLater(w, RunNow, func(_ context.Context, a *Archive) (Report, error) {
			f, err := a.Inodes.Examine(w.Stat("f").Ino, inode.Brief)
			for i := 0; err == nil && i < len(f.Copies); i++ {
				f.Copies[i].Anchor = "" // as in the records of release 0.2
				err = a.Inodes.ChangeCopy(f.Ino, &f.Copies[i])
			}
			return Report{}, err
		})
		w.Rename("f", "g")
		if r := RunLater(w, RunNow); r.Files != 2 {
			t.Errorf("made %d copies of the renamed file, want one in each destination", r.Files)
		}
		ExpectUnpacked(t, w, nil)
	})
}

// TestTarDirectoryGoneMeanwhile: the directories above one that is removed during a copy keep their
// owners.
func TestTarDirectoryGoneMeanwhile(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("home/tmp/old", []byte("old"))
		w.Chmod("home", 0o751)
		RunLater(w, RunNow)
		w.Symlink("old", "home/tmp/link")
		time.Sleep(time.Second)
		// Both destinations have examined the inodes when they make their intents.
		var arrived atomic.Int64
		gone, p := make(chan struct{}), w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Mknod" && (strings.Contains(c.Name, ".copy1.2") || strings.Contains(c.Name, ".copy2.2")) {
				if arrived.Add(1) == 2 {
					for _, name := range []string{"home/tmp/link", "home/tmp/old", "home/tmp"} {
						w.Remove(name)
					}
					close(gone)
				}
				<-gone
			}
			return do()
		})
		if err := FailureOf(RunIn(p, RunNow)); err != nil || w.Exists("home/tmp") {
			t.Fatalf("the run has not met the removal: %v", err)
		}
		ExpectUnpacked(t, w, nil)
	})
}
