// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// Sizes of each of the two caches. The small one has room for half of the leaves.
const largeCaches, smallCaches = 16 << 20, 32 * format.LargeSize

// coldCost is how often a new mount waits for the metadata device, and how many blocks it reads.
type coldCost struct{ waits, reads int64 }

// coldCosts are for 5,000 files in one directory, and in a tree with 16 files in each directory.
var coldCosts = []struct {
	want   [2]coldCost
	what   string
	caches int64
	call   func(*scanner)
}{
	{[2]coldCost{{3, 48}, {9, 62}}, "find", largeCaches, (*scanner).find},
	{[2]coldCost{{7, 68}, {42, 146}}, "find with small caches", smallCaches, (*scanner).find},
	{[2]coldCost{{3, 7}, {3, 7}}, "walk-inodes", largeCaches, (*scanner).walk},
	{[2]coldCost{{8, 37}, {8, 59}}, "stat in order", largeCaches, (*scanner).statInOrder},
	{[2]coldCost{{47, 47}, {61, 61}}, "stat at random", largeCaches, (*scanner).statAtRandom},
	{[2]coldCost{{55, 55}, {90, 90}}, "stat at random with small caches", smallCaches, (*scanner).statAtRandom},
	{[2]coldCost{{4, 58}, {9, 62}}, "rm -rf", largeCaches, (*scanner).remove},
}

func TestColdCounts(t *testing.T) {
	const files = 5000
	for i, dirFiles := range []int{files, 16} {
		synctest.Test(t, func(t *testing.T) {
			v, s := testvolume.New(t, testvolume.Options{}), &scanner{user: user{t: t}}
			s.on(v.Mount(), func() { s.populate(files, dirFiles) })
			s.merge(v)
			for _, row := range coldCosts {
				s.on(v.MountWithCaches(row.caches, row.caches), func() {
					before := v.Meta.Counters()
					row.call(s)
					synctest.Wait()
					after := v.Meta.Counters()
					got := coldCost{after.Batches - before.Batches, after.Reads - before.Reads}
					if got != row.want[i] {
						t.Errorf("%s, directories of %d: %+v, want %+v", row.what, dirFiles, got, row.want[i])
					}
				})
			}
		})
	}
}

// scanner makes the calls that common programs cause.
type scanner struct {
	user
	names []scannedName // of all files
}

type scannedName struct {
	dir, ino format.Ino
	name     string
	isDir    bool
}

// on calls fn with a mount, and then unmounts it.
func (s *scanner) on(m *testvolume.Mount, fn func()) {
	defer m.Unmount()
	synctest.Wait()
	s.ok(m.Use(func(v *volume.Volume) error {
		s.Volume = v
		fn()
		return nil
	}))
}

// merge moves all items into the main tree, in fake time.
func (s *scanner) merge(v *testvolume.Volume) {
	s.on(v.Mount(), func() { time.Sleep(2 * time.Minute) })
}

// populate makes up to five levels of directories with dirFiles files each, in the order of tar.
func (s *scanner) populate(files, dirFiles int) {
	rng := rand.New(rand.NewPCG(1, 1))
	path := []format.Ino{format.RootIno}
	for i := range files {
		name := fmt.Sprintf("%x.c", rng.Uint64()>>16)
		if i%dirFiles == 0 {
			for len(path) > 5 || len(path) > 1 && rng.IntN(3) == 0 {
				path = path[:len(path)-1]
			}
			a, err := s.Mkdir(root, path[len(path)-1], fmt.Sprint("package", i), 0o755)
			s.ok(err)
			s.dir, path = a.Ino, append(path, a.Ino)
		}
		s.names = append(s.names, scannedName{dir: s.dir, ino: s.create(name), name: name})
	}
}

func (s *scanner) list(dir format.Ino) (names []scannedName) {
	s.ok(s.ReadDirPlus(root, dir, format.FirstReaddirPos, func(e *volume.DirEntry, _ *volume.Attr) bool {
		names = append(names, scannedName{dir, e.Ino, string(e.Name), e.Type == syscall.DT_DIR})
		return true
	}))
	return names
}

// descend calls fn for all that is below dir, children first, and returns the number of files.
func (s *scanner) descend(dir format.Ino, fn func(scannedName)) (files int) {
	for _, n := range s.list(dir) {
		if n.isDir {
			files += s.descend(n.ino, fn)
		} else {
			files++
		}
		fn(n)
	}
	return files
}

func (s *scanner) find() {
	if n := s.descend(format.RootIno, func(scannedName) {}); n != len(s.names) {
		s.t.Errorf("found %d of %d files", n, len(s.names))
	}
}

func (s *scanner) remove() {
	s.descend(format.RootIno, func(n scannedName) {
		if n.isDir {
			s.ok(s.Rmdir(root, n.dir, n.name))
		} else {
			s.ok(s.Unlink(root, n.dir, n.name))
		}
	})
}

func (s *scanner) walk() {
	last := volume.WalkEntry{Major: format.MaxKeyU64}
	got, err := s.WalkInodes(root, volume.IndexMetaSeq, volume.WalkEntry{}, last, 2*len(s.names))
	if err != nil || len(got) < len(s.names) {
		s.t.Errorf("walked %d inodes with %d files: %v", len(got), len(s.names), err)
	}
}

func (s *scanner) statInOrder() {
	for _, n := range s.names {
		s.stat(n.ino)
	}
}

func (s *scanner) statAtRandom() {
	rng := rand.New(rand.NewPCG(2, 2))
	for range 100 {
		n := s.names[rng.IntN(len(s.names))]
		if a, err := s.Lookup(root, n.dir, n.name); err != nil || a.Ino != n.ino {
			s.t.Errorf("%+v: inode %d: %v", n, a.Ino, err)
		}
	}
}
