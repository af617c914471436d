// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// releasedSize gives a file four pieces, which the archiver recalls one by one.
const releasedSize = 12<<20 + 5000

// releasedFile is an archived file that a program changes through a mapping.
type releasedFile struct {
	t              *testing.T
	here, releaser Archiver
	name           string
	want           []byte
	reader, writer *os.File
	mapped         *SharedMap
	stores         []int // their offsets
}

const storedRecord = 16

// newReleasedFile makes the file in a new directory, since the agent reads ahead among neighbours.
func newReleasedFile(t *testing.T, here, releaser *Volume, dir string) *releasedFile {
	name := dir + "/f"
	MustSucceed(t, "mkdir", os.Mkdir(here.On(dir), 0o755))
	f := &releasedFile{t: t, here: Archiver{Volume: in(here, t)}, releaser: Archiver{Volume: in(releaser, t)},
		name: name}
	f.want = make([]byte, releasedSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(f.want) // it cannot fail
	MustSucceed(t, "write", os.WriteFile(here.On(name), f.want, 0o644))
	f.here.Do("A run --now .")
	return f
}

// in returns the mount for use in a subtest.
func in(v *Volume, t *testing.T) *Volume {
	sub := *v
	sub.T = t
	return &sub
}

// step does one thing to the file. All reads and stores are in its first piece.
func (f *releasedFile) step(verb string) {
	t, path := f.t, f.here.On(f.name)
	var err error
	switch verb {
	case "release":
		if f.writer == nil && f.mapped == nil {
			f.releaser.Do("A release " + f.name)
		} else if out, err := f.releaser.Scoutfs("archive", "release", f.releaser.On(f.name)); err != nil {
			t.Logf("a release may refuse a file that is open for writing: %s", out)
		}
	case "upgrade":
		f.here.MustUpgrade()
	case "archive":
		f.releaser.Do("A run --now .")
	case "read":
		if f.reader == nil {
			f.reader = openLog(t, path, os.O_RDONLY)
		}
		_, err = f.reader.ReadAt(make([]byte, 4*PageSize), 0)
	case "view":
		err = Touch(make([]byte, 4*PageSize), MapShared(t, path, unix.O_RDONLY, unix.PROT_READ, releasedSize).Bytes)
	case "open":
		f.writer = openLog(t, path, os.O_RDWR)
	case "close":
		err = f.writer.Close()
		f.writer = nil
	case "pread":
		_, err = f.writer.ReadAt(make([]byte, 4*PageSize), 0)
	case "map":
		f.mapped = MapShared(t, path, unix.O_RDWR, ReadWrite, releasedSize)
	case "protect":
		err = unix.Mprotect(f.mapped.Bytes, unix.PROT_READ)
	case "unprotect":
		err = unix.Mprotect(f.mapped.Bytes, ReadWrite)
	case "load":
		err = Touch(make([]byte, 4*PageSize), f.mapped.Bytes)
	case "store":
		err = f.store(5000 + storedRecord*len(f.stores))
	case "msync":
		err = f.mapped.Sync()
	default:
		panic("unknown verb " + verb)
	}
	MustSucceed(t, verb, err)
}

func (f *releasedFile) store(off int) error {
	record := fmt.Appendf(nil, "record %9d", len(f.stores))
	copy(f.want[off:], record)
	f.stores = append(f.stores, off)
	return f.mapped.Store(off, record)
}

// judge ends the program, has the file archived and released, and counts the stores that it lacks.
func (f *releasedFile) judge(lost *tally) {
	NoError(f.t, "msync", f.mapped.Sync())
	f.mapped.Unmap()
	if f.writer != nil {
		NoError(f.t, "fsync", f.writer.Sync())
		NoError(f.t, "close", f.writer.Close())
	}
	f.releaser.Do("A run --now .; A release " + f.name + "; all released " + f.name)
	got, err := storedBytes(f.here.On(f.name))
	if err != nil || len(got) != len(f.want) {
		f.t.Fatalf("after the release, %d bytes are read: %v", len(got), err)
	}
	for _, off := range f.stores {
		lost.add(f.t, difference(got[off:off+storedRecord], f.want[off:off+storedRecord]))
	}
	NoError(f.t, "after the release", difference(got, f.want))
	NoError(f.t, "remove", os.Remove(f.here.On(f.name)))
}

// keepCommitting spares the archiver the wait for idle mounts, as [commitAll] does. Each mount
// changes a directory of its own, so that it takes no lock from the other, which would write pages
// back.
func keepCommitting(t *testing.T, nodes []*Volume) {
	for i, v := range nodes {
		path := v.On(fmt.Sprint("busy", i))
		MustSucceed(t, "mkdir", os.Mkdir(path, 0o755))
		dir := openLog(t, path, os.O_RDONLY)
		t.Cleanup(keepDoing(func() bool {
			time.Sleep(50 * time.Millisecond * Slowness)
			return NoError(t, "commit", errors.Join(dir.Chmod(0o755), dir.Sync()))
		}))
	}
}

// forReleasers runs a test with releases from the program's own mount, and from another one.
func forReleasers(t *testing.T, test func(t *testing.T, here, releaser *Volume)) {
	AllowWaitingFaults(t)
	nodes := NewCluster(t, 2)
	NewArchiver(nodes[0]).Agent()
	keepCommitting(t, nodes)
	t.Run("here", func(t *testing.T) { test(t, nodes[0], nodes[0]) })
	t.Run("elsewhere", func(t *testing.T) { test(t, nodes[0], nodes[1]) })
}

// TestStoreAfterRelease: a store survives the next release, however its page came into the cache.
func TestStoreAfterRelease(t *testing.T) {
	orders := []string{
		"map release store",
		"open map release pread store",
		"release read map store",
		"release map read store",
		"map store msync archive release store",
		"release view map store",
		"map protect release load unprotect store",
		"release read open read map store",
		"read map release read store",
		"map store release store",
		"map upgrade release read store",
		"release read upgrade map store",
	}
	if testing.Short() || Emulated {
		orders = orders[:4]
	}
	var lost tally
	forReleasers(t, func(t *testing.T, here, releaser *Volume) {
		for i, order := range orders {
			t.Run(order, func(t *testing.T) {
				f := newReleasedFile(t, here, releaser, fmt.Sprint(i, "by", releaser.Slot))
				for verb := range strings.FieldsSeq(order) {
					f.step(verb)
				}
				f.judge(&lost)
			})
		}
	})
	lost.report(t, "confirmed stores are lost after a release")
}

// TestStoresDuringReleases: a database commits through its mapping, while its file is archived and
// released again and again.
func TestStoresDuringReleases(t *testing.T) {
	var lost tally
	forReleasers(t, func(t *testing.T, here, releaser *Volume) {
		f := newReleasedFile(t, here, releaser, fmt.Sprint("by", releaser.Slot))
		f.step("map")
		f.step("release")
		stop := keepDoing(func() bool { // both commands may refuse a file that is changing
			_, _ = releaser.Scoutfs("archive", "run", "--now", releaser.Mnt)
			_, _ = releaser.Scoutfs("archive", "release", releaser.On(f.name))
			return true
		})
		for range raceRounds(t, 10) {
			for range 20 {
				NoError(t, "store", f.store(storedRecord*rand.N(1<<20/storedRecord)))
			}
			NoError(t, "msync", f.mapped.Sync())
			pauseUpTo(commitPause)
		}
		stop()
		f.judge(&lost)
	})
	lost.report(t, "confirmed stores are lost after releases")
}

// commitPause is about as long as the archiver needs to copy and release the file.
const commitPause = 300 * time.Millisecond

// TestReaderRecallsOnePiece: a file that no program can store to stays offline apart from what is
// read.
func TestReaderRecallsOnePiece(t *testing.T) {
	v := NewVolume(t).Mount()
	NewArchiver(v).Agent()
	for i, order := range []string{
		"release read",
		"release view",
		"open close release read",
		"release open close read",
	} {
		t.Run(order, func(t *testing.T) {
			f := newReleasedFile(t, v, v, fmt.Sprint(i))
			for verb := range strings.FieldsSeq(order) {
				f.step(verb)
			}
			offline, err := strconv.Atoi(strings.TrimSpace(f.here.Do("scoutfs stat -s offline_blocks " + f.name)))
			if err != nil || offline == 0 || offline == BlocksOf(releasedSize) {
				t.Errorf("%d of %d blocks are offline: %v", offline, BlocksOf(releasedSize), err)
			}
			expectStored(t, v.On(f.name), f.want)
		})
	}
}
