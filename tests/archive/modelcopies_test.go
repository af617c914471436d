// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// The accidents in this file hit the copies of files, and not their online data.

// writeRandom gives the first user a file of a size, and returns its name, which has a suffix.
func (s *modelSite) writeRandom(suffix string, size int) string {
	u, data := s.users[0], make([]byte, size)
	for i := range data {
		data[i] = byte(s.rng.Uint32())
	}
	name := u.freshName() + suffix
	u.names[name] = &modelInode{mode: 0o600}
	s.require(os.WriteFile(filepath.Join(s.live[0].Mnt, name), nil, 0o600))
	s.require(u.overwrite(s.live[0].Mnt, name, 0, string(data)))
	return name
}

// repeatChange lets a program change files until stop is called.
func (s *modelSite) repeatChange(pause time.Duration, change func(n int) error) (stop func()) {
	quit, done := make(chan struct{}), make(chan error, 1)
	go func() {
		for n := 1; ; n++ {
			select {
			case <-quit:
				done <- nil
				return
			case <-time.After(pause):
			}
			if err := change(n); err != nil {
				done <- err
				return
			}
		}
	}()
	return func() {
		close(quit)
		s.require(<-done)
	}
}

// copyBusyFiles backs up a database and a log that never rest, and lets the old copies expire. Each
// destination alone must then give a state that the database has had, and the log without a remark.
func (s *modelSite) copyBusyFiles() {
	const size = 1 << 20
	u, mnt := s.users[0], s.live[0].Mnt
	db, log := s.writeRandom(".db", size), s.writeRandom(".log", size)
	s.backUp()
	first := u.names[db].data
	hasHad := map[[2]string]bool{{first[:9], first[size-9:]}: true} // keyed by the ends of the database
	stop := s.repeatChange(time.Millisecond, func(n int) error {
		err := u.overwrite(mnt, db, n%2*(size-9), fmt.Sprintf("%9d", n))
		now := u.names[db].data
		hasHad[[2]string{now[:9], now[size-9:]}] = true
		return errors.Join(err, u.overwrite(mnt, log, len(u.names[log].data), "one more line\n"))
	})
	for range 2 {
		testenv.Await(s.t, "a backup succeeds", func() bool { return s.try(s.anyMount(), "run --now") })
		s.try(s.anyMount(), "repack")
	}
	s.killAgents() // they would copy the files as soon as these rest
	stop()
	defer s.startAgents()

	for _, from := range s.destinations {
		err, spare := s.restore("--read-only", "--from", from), s.spare[0].Mnt
		exact := filepath.Join(spare, db)
		if err != nil {
			beside, _ := filepath.Glob(exact + ".exact-*")
			if len(beside) != 1 || !strings.Contains(err.Error(), "error: "+db) {
				s.t.Fatalf("a restore from %s offers %q: %v", from, beside, err)
			}
			exact = beside[0]
			Archiver{Volume: s.spare[0]}.Do(`says '\(mixed\)' A ls ` + db + "; lacks mixed A ls " + log)
			s.t.Log("  the restore offers the exact contents:", from)
		}
		s.require(s.archive(spare, "stage"))
		got, err := os.ReadFile(exact)
		s.require(err)
		ends := [2]string{string(got[:9]), string(got[len(got)-9:])}
		if !hasHad[ends] || string(got) != ends[0]+first[9:size-9]+ends[1] {
			s.t.Fatalf("a restore from %s gives a database that never was, with the ends %q", from, ends)
		}
		got, err = os.ReadFile(filepath.Join(spare, log))
		if err != nil || len(got) <= size || !strings.HasPrefix(u.names[log].data, string(got)) {
			s.t.Fatalf("a restore from %s gives a wrong log of %d bytes: %v", from, len(got), err)
		}
		s.spare[0].Umount()
	}
}

// archiveAlone gives a new file objects of its own, and stops the agents. It returns the name, and
// a function that changes one byte of the copy in a destination.
func (s *modelSite) archiveAlone(suffix string) (name string, rot func(destination int)) {
	const size = 200_000
	tops := []string{s.dir + "/nas/objects", s.dir + "/s3/bucket/objects"}
	s.backUp()
	s.killAgents()
	old := s.filesBelow(tops...)
	name = s.writeRandom(suffix, size)
	s.require(s.archive(s.live[0].Mnt, "run", "--now"))
	s.require(s.archive(s.live[0].Mnt, "dump")) // the rot may also spoil the index of a compressed object
	return name, func(destination int) {
		sizes := s.filesBelow(tops[destination])
		maps.DeleteFunc(sizes, func(path string, n int64) bool { return old[path] != 0 || n < size })
		if len(sizes) != 1 {
			s.t.Fatalf("the new large objects are %v", sizes)
		}
		for path := range sizes {
			data, err := os.ReadFile(path)
			s.require(err)
			data[size/2] ^= 1
			s.require(os.WriteFile(path, data, 0))
		}
	}
}

// filesBelow returns the sizes of files by their paths.
func (s *modelSite) filesBelow(tops ...string) map[string]int64 {
	sizes := make(map[string]int64)
	for _, top := range tops {
		s.require(filepath.Walk(top, func(path string, info fs.FileInfo, err error) error {
			if err == nil && info.Mode().IsRegular() {
				sizes[path] = info.Size()
			}
			return err
		}))
	}
	return sizes
}

// rotCopyOfChangedFile damages the copy that a restore would use for a file that has grown since.
func (s *modelSite) rotCopyOfChangedFile() {
	name, rot := s.archiveAlone("")
	defer s.startAgents()
	u := s.users[0]
	s.require(u.overwrite(s.anyMount(), name, len(u.names[name].data), "one more line"))
	rot(s.rng.IntN(2))
	if s.try(s.anyMount(), "verify --rate 1G") {
		s.t.Fatal("verify passes over the rotten copy of a changed file")
	}
}

// rehearseWithRot restores from a destination with a rotten copy, while the other one is at hand.
func (s *modelSite) rehearseWithRot() {
	_, rot := s.archiveAlone("")
	defer s.startAgents()
	rotten := s.rng.IntN(2)
	rot(rotten)
	s.require(s.restore("--read-only", "--from", s.destinations[rotten]))
	if s.try(s.spare[0].Mnt, "stage") {
		s.t.Fatal("a rehearsal passes with a rotten destination")
	}
	s.spare[0].Umount()
	s.try(s.anyMount(), "verify --rate 1G")
}

// releaseByScript lets other software try to release a version that has no copy.
func (s *modelSite) releaseByScript() {
	name, _ := s.archiveAlone("")
	defer s.startAgents()
	v := s.live[0]
	s.require(s.users[0].overwrite(v.Mnt, name, 0, "newer bytes"))
	version := strings.TrimSpace(v.Must("stat", "-s", "data_version", v.On(name)))
	if _, err := v.Scoutfs("release", "--force", "-V", version, v.On(name)); err == nil {
		s.t.Log("  the release succeeds")
	}
}

// emptyStateDirectory does what rsync --delete does to the root of the volume.
func (s *modelSite) emptyStateDirectory() {
	s.backUp()
	s.killAgents()
	defer s.startAgents()
	s.live[0].Sh("find .scoutfs-archive -mindepth 1 -delete")
}
