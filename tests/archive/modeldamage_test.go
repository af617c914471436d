// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"scoutfs/tests/rig/testenv"
)

// overwrite changes bytes of a file in place, or appends them.
func (u modelUser) overwrite(mnt, name string, off int, data string) error {
	n, path := u.names[name], filepath.Join(mnt, name)
	n.data = n.data[:off] + data + n.data[min(off+len(data), len(n.data)):]
	n.mtime = u.rng.Int64N(1e18)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte(data), int64(off))
	return errors.Join(err, f.Close(), os.Chtimes(path, time.Time{}, time.Unix(0, n.mtime)))
}

// rotAndWrite damages archived files, which the users then change before anything has read them.
func (s *modelSite) rotAndWrite() {
	const size = 700_000
	owners := make(map[string]modelUser)
	for i := range 12 {
		u := s.users[i%len(s.users)]
		name := u.freshName()
		s.require(u.write(s.anyMount(), name, 0))
		s.require(u.overwrite(s.anyMount(), name, 0, strings.Repeat(fmt.Sprintf("%7d", i), size/7)))
		owners[name] = u
	}
	s.backUp()
	s.mayHeal = true
	for i, name := range slices.Sorted(maps.Keys(owners)) {
		u, mnt := owners[name], s.anyMount()
		s.live[0].Rot(name, s.rng.Int64N(size/2))
		switch i % 3 {
		case 0:
			s.require(u.overwrite(mnt, name, len(u.names[name].data), "one more line"))
		case 1:
			s.require(u.overwrite(mnt, name, s.rng.IntN(size), "7 bytes"))
		case 2:
			s.require(u.write(mnt, name, size/2+s.rng.IntN(size/2)))
		}
	}
	s.work()
}

// rotWithoutRest damages files that have had all their copies while a user appended to them.
func (s *modelSite) rotWithoutRest() {
	const size = 2 << 20
	u, mnt := s.users[0], s.anyMount()
	names := []string{u.freshName(), u.freshName()}
	for _, name := range names {
		s.require(u.write(mnt, name, 0))
	}
	appendToAll := func(data string) (err error) {
		for _, name := range names {
			err = errors.Join(err, u.overwrite(mnt, name, len(u.names[name].data), data))
		}
		return err
	}
	s.require(appendToAll(strings.Repeat("a record", size/8)))
	defer s.repeatChange(5*time.Millisecond, func(int) error { return appendToAll("one more") })()
	testenv.Await(s.t, "a backup succeeds", func() bool { return s.try(s.anyMount(), "run --now") })
	s.mayHeal = true
	for _, name := range names {
		s.live[0].Rot(name, s.rng.Int64N(size/2))
	}
	s.try(s.anyMount(), "run --now", "scrub", "run --now")
}

// zeroDataDevice replaces the data device, and follows the guide to repairs. The users write again
// what is named as damaged, so any other wrong file differs from the model.
func (s *modelSite) zeroDataDevice() {
	s.killAgents()
	v := s.live[0]
	for _, u := range s.users { // a release may have taken all other data offline
		s.require(u.write(v.Mnt, u.freshName(), 1))
	}
	s.startAgents()
	s.work()
	s.stop()
	eraseData(v)
	s.mayHeal = true
	v.Must("check", "--repair", "--yes", "--data-super", v.Meta, v.Data)
	s.start()
	v.Sh("rm -rf .scoutfs-archive/policy.toml .scoutfs-archive/keys")
	s.require(s.archive(v.Mnt, append([]string{"init"}, s.key...)...))
	s.try(v.Mnt, "release", "scrub --after-loss --rate 1G")
	for path := range strings.Lines(v.Must("find", v.Mnt, "-state", "damaged", "-printf", `%P\n`)) {
		name := strings.TrimSuffix(path, "\n")
		for _, u := range s.users {
			if u.names[name] != nil {
				s.require(u.write(s.anyMount(), name, 0))
			}
		}
	}
	s.work()
}
