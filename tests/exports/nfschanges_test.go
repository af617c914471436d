// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package exports

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// nfsChange is a change that a client makes to a new path. Its last call has the kind of its name.
type nfsChange struct {
	name   string
	make   func(path string) error
	isKept func(path string) bool
}

var nfsChanges = []nfsChange{
	{"create", CreateEmpty, isPresent},
	{"mkdir", func(path string) error { return os.Mkdir(path, 0o755) }, isPresent},
	{"symlink", func(path string) error { return os.Symlink("target", path) }, isPresent},
	{
		"rename", onSyncedFile(func(path string) error { return os.Rename(path, path+".new") }),
		func(path string) bool { return isPresent(path+".new") && !isPresent(path) },
	},
	{"remove", onSyncedFile(syscall.Unlink), func(path string) bool { return !isPresent(path) }},
	{
		"chmod", onSyncedFile(func(path string) error { return os.Chmod(path, 0o600) }),
		func(path string) bool {
			info, err := os.Stat(path)
			return err == nil && info.Mode() == 0o600
		},
	},
	{"write", writeSynced, func(path string) bool {
		got, err := os.ReadFile(path)
		return err == nil && bytes.Equal(got, bytes.Repeat(halfOfFile(path), 2))
	}},
}

func isPresent(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func halfOfFile(path string) []byte { return bytes.Repeat([]byte(filepath.Base(path)), 1000) }

func writeSynced(path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	_, first := f.Write(halfOfFile(path))
	_, second := f.Write(halfOfFile(path))
	return errors.Join(first, second, f.Sync(), f.Close())
}

func onSyncedFile(change func(string) error) func(string) error {
	return func(path string) error {
		if err := writeSynced(path); err != nil {
			return err
		}
		return change(path)
	}
}

// numberedChange returns a change of an endless series, and its path in a directory.
func numberedChange(dir string, n int) (nfsChange, string) {
	c := nfsChanges[n%len(nfsChanges)]
	return c, filepath.Join(dir, fmt.Sprint(c.name, n))
}

var changerRole = NewRole("changer", serveChanger)

// serveChanger makes the next change in each directory that it gets, and sends its error number.
// The test cannot do that itself, since its children would inherit files of a stopped server.
func serveChanger(in *gob.Decoder, out *gob.Encoder) error {
	for n := 0; ; n++ {
		var dir string
		if err := in.Decode(&dir); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		c, path := numberedChange(dir, n)
		var errno syscall.Errno
		if err := c.make(path); err != nil && !errors.As(err, &errno) {
			return err
		}
		if err := out.Encode(errno); err != nil {
			return err
		}
	}
}

// changer is a program on a client that remembers which of its changes were acknowledged.
type changer struct {
	*nfsClient
	process      *Helper
	results      []syscall.Errno
	acknowledged atomic.Int64
	longest      time.Duration // of one change
	resumed      time.Time     // the end of that change
}

func newChanger(c *nfsClient) *changer {
	c.sh("mkdir " + c.name + "; echo synced >" + c.name + "/first")
	return &changer{nfsClient: c, process: StartHelper(c.t, changerRole)}
}

func (c *changer) step() (errno syscall.Errno) {
	began := time.Now()
	NoError(c.t, "ask for a change", c.process.In.Encode(filepath.Join(c.mnt, c.name)))
	NoError(c.t, "read its result", c.process.Out.Decode(&errno))
	if took := time.Since(began); took > c.longest {
		c.longest = took
		c.resumed = time.Now()
	}
	c.results = append(c.results, errno)
	if errno == 0 {
		c.acknowledged.Add(1)
	}
	return errno
}

// lost returns the acknowledged changes that the share lacks. It must be read on a server, because
// the caches of a client would hide a loss.
func (c *changer) lost(share string) (names []string) {
	for n, errno := range c.results {
		change, path := numberedChange(filepath.Join(share, c.name), n)
		if errno == 0 && !change.isKept(path) {
			names = append(names, filepath.Base(path))
		}
	}
	return names
}

// changers has one changer for each of nfsVersions.
type changers []*changer

func newChangers(t *testing.T, server string) (all changers) {
	for _, version := range nfsVersions {
		all = append(all, newChanger(newNFSClient(t, server, version)))
	}
	return all
}

// during lets the changers work without a pause until fail has returned, and then until each has
// made a change of every kind. It logs their pauses, and returns the errors that they have got.
func (all changers) during(what string, fail func()) (errnos []syscall.Errno) {
	var hasFailed atomic.Bool
	var working sync.WaitGroup
	failures := make([][]syscall.Errno, len(all))
	for i, c := range all {
		c.longest = 0
		before := c.acknowledged.Load()
		working.Go(func() { failures[i] = c.work(&hasFailed) })
		testenv.Await(c.t, "a first change", func() bool { return c.acknowledged.Load() > before })
	}
	fail()
	hasFailed.Store(true)
	working.Wait()
	for i, c := range all {
		counts := map[string]int{}
		for _, errno := range failures[i] {
			counts[errno.Error()]++
		}
		c.t.Logf("%s: version %s pauses for %.1f s, and gets the errors %v",
			what, nfsVersions[i], c.longest.Seconds(), counts)
		errnos = append(errnos, failures[i]...)
	}
	return errnos
}

// nfsLease is that of the guide.
const nfsLease = 20 * time.Second

// duringCrashes repeats a crash of the daemon. A request on its way into a dying process can fail,
// so one crash in ten may give errors.
func (all changers) duringCrashes(what string, rounds int, crash, settle func()) {
	t := all[0].t
	rng := testenv.Rand(t)
	withErrors, withRepeats := 0, 0
	for range rounds {
		// The pause depends on when an idle client renews its lease, after two thirds of it.
		time.Sleep(time.Duration(rng.Int64N(int64(nfsLease * 2 / 3))))
		errnos := all.during(what, func() {
			time.Sleep(time.Duration(rng.Int64N(int64(100 * time.Millisecond))))
			crash()
		})
		if slices.ContainsFunc(errnos, isFailure) {
			withErrors++
		} else if len(errnos) > 0 {
			withRepeats++
		}
		settle()
	}
	t.Logf("%s: of %d rounds, %d give errors, and %d only those of a repeated call",
		what, rounds, withErrors, withRepeats)
	if withErrors > (rounds+9)/10 {
		t.Error("clients get too many errors")
	}
}

// isFailure is false for the errors of a call that the old server has made but not answered. The
// server's cache of replies does not survive a restart, whatever the file system is.
func isFailure(errno syscall.Errno) bool { return errno != syscall.EEXIST && errno != syscall.ENOENT }

func (c *changer) work(hasFailed *atomic.Bool) (errnos []syscall.Errno) {
	const maxErrors = 5000
	for left := len(nfsChanges); left > 0 && !c.t.Failed(); {
		if errno := c.step(); errno != 0 {
			errnos = append(errnos, errno)
		} else if hasFailed.Load() {
			left--
		}
		if len(errnos) > maxErrors {
			c.t.Errorf("%s keeps failing: %v", c.name, errnos[maxErrors])
		}
	}
	return errnos
}

func (all changers) wantNoLoss(share string) {
	for i, c := range all {
		lost := c.lost(share)
		c.t.Logf("version %s has lost %d of %d acknowledged changes", nfsVersions[i], len(lost), c.acknowledged.Load())
		if len(lost) > 0 {
			c.t.Error("lost:", lost)
		}
	}
}
