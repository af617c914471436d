// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/simtest"
	"scoutfs/internal/testenv"
)

var tarRecipes = [][]string{{"tar", "--xattrs", "--xattrs-include=*", "--acls", "-xpf"}, {"bsdtar", "-xpf"}}

// unpackAll follows the manual with each program, and calls check with the result.
func unpackAll(t *testing.T, s *simtest.Store, check func(program, out string)) {
	t.Helper()
	keys, in := s.Keys(destination.ObjectsPrefix), t.TempDir()
	for _, key := range keys {
		if err := os.WriteFile(filepath.Join(in, path.Base(key)), s.Bytes(key), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, recipe := range tarRecipes {
		out := t.TempDir()
		for _, key := range keys {
			c := exec.Command(recipe[0], append(slices.Clone(recipe[1:]), filepath.Join(in, path.Base(key)))...)
			c.Dir, c.Env = out, []string{"LC_ALL=C.UTF-8"}
			if text, err := c.CombinedOutput(); err != nil {
				t.Fatalf("%s of %s: %v: %s", recipe[0], key, err, text)
			}
		}
		check(recipe[0], out)
	}
}

// namesBelow returns the paths below a directory of the volume, each directory before its entries.
func namesBelow(w *world, dir string) (list []string) {
	for _, name := range slices.Sorted(slices.Values(w.List(dir))) {
		if name = path.Join(dir, name); name == container.Dir {
			continue
		}
		if list = append(list, name); w.Stat(name).Mode&unix.S_IFMT == unix.S_IFDIR {
			list = append(list, namesBelow(w, name)...)
		}
	}
	return list
}

// expectUnpacked compares all names of the volume with what tar has made. Only at a path that was a
// directory may an inode have the other name that the manual gives.
func expectUnpacked(t *testing.T, w *world, wasDir map[string]bool) {
	t.Helper()
	unpackAll(t, w.store1, func(program, out string) {
		t.Helper()
		for _, name := range namesBelow(w, ".") {
			want, at := w.Stat(name), filepath.Join(out, name)
			kind := want.Mode & unix.S_IFMT
			if other := fmt.Sprintf("%s.~%d~", at, want.Ino); kind != unix.S_IFDIR && wasDir[name] {
				if _, err := os.Lstat(other); err == nil {
					at = other
				}
			}
			var got unix.Stat_t
			if err := unix.Lstat(at, &got); err != nil || got.Mode != want.Mode || os.Geteuid() == 0 && got.Uid != want.UID {
				t.Fatalf("%s: %q has mode %o and user %d (%v), want %o and %d", program, name, got.Mode, got.Uid, err, want.Mode, want.UID)
			}
			switch kind {
			case unix.S_IFLNK:
				if target, _ := os.Readlink(at); target != w.Readlink(name) {
					t.Fatalf("%s: %q points to %q", program, name, target)
				}
			case unix.S_IFREG:
				if data, err := os.ReadFile(at); err != nil || !bytes.Equal(data, w.Read(name)) {
					t.Fatalf("%s: %q has %.20q (%v), want %.20q", program, name, data, err, w.Read(name))
				}
			}
		}
	})
}

// runLater runs commands so that the names of their objects come after all others.
func runLater(w *world, commands ...command) (r Report) {
	w.t.Helper()
	for _, c := range commands {
		time.Sleep(time.Second)
		r = w.run(c)
	}
	return r
}

// changeAtRandom makes one change among few names, so that these are used again with other types.
func changeAtRandom(w *world, rng *rand.Rand, outside string) string {
	names, dirs := namesBelow(w, "."), []string{"."}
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
	if op < 4 && (old == name || strings.HasPrefix(name, old+"/") || strings.HasPrefix(old, name+"/") || !w.Exists(old)) {
		return "nothing"
	}
	if slices.Contains(names, name) {
		if slices.Contains(dirs, name) {
			for _, below := range slices.Backward(namesBelow(w, name)) {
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
		w.Write(name, contents(fmt.Sprint(rng.Uint64()), 1+rng.IntN(30_000)))
	}
	return fmt.Sprintf("%d %q %q", op, old, name)
}

func TestTarAfterRandomHistory(t *testing.T) {
	for seed := range uint64(testenv.Size(3, 1)) {
		simulate(t, func(t *testing.T, w *world) {
			rng, outside, wasDir := rand.New(rand.NewPCG(seed, 0)), t.TempDir(), make(map[string]bool)
			w.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "3s"`)
			for round := range 12 {
				for range 6 {
					t.Log(seed, round, changeAtRandom(w, rng, outside))
				}
				for _, name := range namesBelow(w, ".") {
					wasDir[path.Dir(name)] = true
				}
				runLater(w, runNow)
				if round == 5 || round == 11 {
					expectUnpacked(t, w, wasDir)
				}
			}
			if list, err := os.ReadDir(outside); err != nil || len(list) > 0 {
				t.Errorf("tar has written %v outside of its directory (%v)", list, err)
			}
		})
	}
}

func TestTarFollowsRenames(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		outside := t.TempDir()
		w.Write("old/sub/f", []byte("first"))
		w.Write("results", []byte("2025"))
		w.Symlink(outside, "trap")
		w.Link("trap", "trap2")
		runLater(w, runNow)
		w.Rename("old", "new")
		w.Symlink("new", "old")
		w.Rename("results", "results.2025")
		w.Write("results", []byte("2026"))
		w.Remove("trap")
		w.Write("trap/f", []byte("inside"))
		// Each destination gets the data, the renamed file and the renamed directory.
		if r := runLater(w, runNow); r.Files != 2*2 || r.Objects != 2*3 {
			t.Errorf("copied %d files in %d objects", r.Files, r.Objects)
		}
		if r := runLater(w, runNow); r.Objects != 0 {
			t.Errorf("an idle run wrote %d objects", r.Objects)
		}
		expectUnpacked(t, w, map[string]bool{"old": true})
		if list, _ := os.ReadDir(outside); len(list) > 0 {
			t.Errorf("tar has written %v through a symbolic link", list)
		}
	})
}

func TestTarReadsUnusualMembers(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		const disk = "d\xff/disk\xe9"
		w.Write(disk, []byte("start"))
		w.WriteAt(disk, []byte("middle"), 2<<20)
		w.Truncate(disk, 4<<20)
		w.Link(disk, "second")
		w.Symlink("caf\xe9", "link")
		w.Write("große Datei", contents("large", 300_000))
		w.SetXattr("große Datei", "user.\xe9", "x")
		w.Write("d\xff/"+container.Dir+"/"+strings.Repeat("n", 255), []byte("long"))
		runLater(w, runNow)
		expectUnpacked(t, w, nil)
		unpackAll(t, w.store1, func(program, out string) {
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
