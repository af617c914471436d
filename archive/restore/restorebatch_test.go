// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore_test

import (
	"fmt"
	"maps"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	. "scoutfs/archive"
	"scoutfs/client"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/volume"
)

// requestCounts counts the requests of a process to the volume, by the names of their calls.
type requestCounts struct {
	mu      sync.Mutex
	of      map[string]int
	batches map[int64]bool
}

func newRequestCounts() *requestCounts {
	return &requestCounts{of: map[string]int{}, batches: map[int64]bool{}}
}

// count lets each call take a moment. Otherwise a whole command takes no time, and the scheduler
// decides whether its periodic work, such as the audit log, has a first round before or after it.
func (r *requestCounts) count(_ *simtest.Process, c simtest.Call) error {
	time.Sleep(time.Microsecond)
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.Op != "Batch" && !strings.Contains(c.Op, ".") && !(c.IsBatched && r.batches[c.Request]) {
		r.of[c.Op]++
		r.batches[c.Request] = true
	}
	return nil
}

// growth returns the counts that differ from those of a smaller run.
func (r *requestCounts) growth(small *requestCounts) map[string]int {
	more := maps.Clone(r.of)
	for op, n := range small.of {
		more[op] -= n
	}
	maps.DeleteFunc(more, func(_ string, n int) bool { return n == 0 })
	return more
}

// TestRequestsForManyDirectories compares a tree with one that has 10 more directories of two
// files. It has only one destination, since two would race for the notes of the directories.
func TestRequestsForManyDirectories(t *testing.T) {
	var store, restore []*requestCounts
	for _, dirs := range []int{2, 12} {
		synctest.Test(t, func(t *testing.T) {
			w := BareWorld(t)
			p := w.Process()
			if _, err := Initialize(p.Ctx, p.Env, []string{Store1}, false); err != nil {
				t.Fatal(err)
			}
			p.Kill()
			w.Run(RunNow, RunNow)
			for i := range 2 * dirs {
				w.As(1, 2).Write(fmt.Sprint(i/2, "/", i), []byte("data"))
			}
			store, restore = append(store, newRequestCounts()), append(restore, newRequestCounts())
			isOfTree := map[format.Ino]bool{}
			for i := range dirs {
				isOfTree[w.Stat(fmt.Sprint(i)).Ino] = true
			}
			count := func(p *simtest.Process, c simtest.Call) error { // other calls depend on the scheduler
				if isOfTree[c.Ino] || strings.Contains(c.Name, ".used.") || strings.Contains(c.Name, ".path.") {
					return store[len(store)-1].count(p, c)
				}
				return nil
			}
			Watched(w.Node, count, func(p *simtest.Process) (Report, error) {
				return RunIn(p, RunNow)
			}).ExpectFailures(0)
			w.Run(DumpLater)
			r := RestoreInto(w.EmptyVolume("restored"), restore[len(restore)-1].count, Store1).ExpectFailures(0)
			if r.Report.Files != int64(3*dirs) {
				t.Errorf("%d inodes were restored", r.Report.Files)
			}
		})
	}
	if got := restore[1].growth(restore[0]); !maps.Equal(got, map[string]int{"SetTimes": 10}) ||
		restore[1].of["Recreate"] != 2 {
		t.Errorf("the restore has made %v, and %v are for the larger tree", restore[1].of, got)
	}
	if got := store[1].growth(store[0]); len(got) > 0 || store[1].of["Path"] == 0 {
		t.Errorf("the larger tree has needed %v more to be stored", got)
	}
}

// writeKinds writes inodes that a batch can make, and some that it cannot.
func writeKinds(w *World) (names []string) {
	names = strings.Fields("d d/plain d/setuid d/xattrs d/large d/total d/acl d/linked d/empty d/hole d/sub d/sub/f")
	for _, name := range []string{"plain", "setuid", "xattrs", "large", "total", "acl", "linked", "sub/f"} {
		w.As(1, 2).Write("d/"+name, []byte(name))
	}
	w.Write("d/empty", nil)
	w.Write("d/hole", nil)
	w.Truncate("d/hole", 1<<20)
	w.Chmod("d/setuid", 0o6751)
	w.SetXattr("d/xattrs", "user.a", " data_seq=0"+client.DataSeqHere)
	w.SetXattr("d/xattrs", "scoutfs.srch.b", "")
	w.SetXattr("d/large", "user.a", strings.Repeat("x", 20_000))
	w.SetXattr("d/total", "scoutfs.totl.1.2.3", "4")
	w.SetXattr("d/acl", AccessACLName, aclFor(9))
	w.Link("d/linked", "second name")
	w.Touch("d/plain", time.Unix(-5, 6))
	w.Do("d/plain", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
		return v.SetAttrX(c, ino, &format.IocAttrX{Mask: format.IocAttrProjectID, ProjectID: 7})
	})
	w.Chown("d", 3, 4) // nothing below must inherit from it
	w.Chmod("d", 0o2775)
	w.SetXattr("d", DefaultACLName, aclFor(8))
	w.Run(RunNow, DumpLater)
	return names
}

var dataSeqField = regexp.MustCompile(`data_seq=\d+`)

// describeRestored returns all of an inode that a restore decides.
func describeRestored(h *Node, name string) string {
	a, xattrs := h.Stat(name), h.Xattrs(name)
	for key, value := range xattrs {
		if strings.HasPrefix(key, "scoutfs.hide.archive.copy.") {
			if dataSeqField.FindString(value) != fmt.Sprint("data_seq=", a.DataSeq) {
				h.T.Errorf("%s has the data_seq %d, and the mark %q", name, a.DataSeq, value)
			}
			xattrs[key] = dataSeqField.ReplaceAllString(value, "")
		}
	}
	a.Ino, a.Ctime, a.MetaSeq, a.DataSeq = 0, client.Time{}, 0, 0
	return fmt.Sprintf("%+v %.300q", a, xattrs)
}

// withoutBatches refuses the shortcut, so that each inode takes the long way.
func withoutBatches(_ *simtest.Process, c simtest.Call) error {
	if c.Op == "Recreate" {
		return syscall.ENOTTY
	}
	return nil
}

func TestBatchesRestoreWhatSingleCallsDo(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		names, counts := writeKinds(w), newRequestCounts()
		old := RestoreInto(w.EmptyVolume("old"), withoutBatches, Store1).ExpectFailures(0)
		r := RestoreInto(w.EmptyVolume("restored"), counts.count, Store1).ExpectFailures(0)
		if counts.of["Recreate"] == 0 || r.Report.Files != old.Report.Files || r.Report.Bytes != old.Report.Bytes {
			t.Errorf("%v have restored %+v, want %+v", counts.of, r.Report, old.Report)
		}
		for _, name := range names {
			if got, want := describeRestored(r.Node, name), describeRestored(old.Node, name); got != want {
				t.Errorf("%s:\n%s, want\n%s", name, got, want)
			}
		}
		r.ExpectTexts("d/setuid", "setuid", "d/sub/f", "sub/f")
	})
}

// TestInterruptedBatch stops a restore after the second of the files of a batch.
func TestInterruptedBatch(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		var names []string
		for i := range 5 {
			names = append(names, fmt.Sprint("f", i))
			w.As(1, 2).Write(names[i], []byte(names[i]))
		}
		w.Run(RunNow, DumpLater)
		want := RestoreInto(w.EmptyVolume("old"), withoutBatches, Store1).ExpectFailures(0)
		for _, c := range []struct {
			name string
			blow func(*Node, *simtest.Process) error
			left int // files
		}{
			{"kill", func(_ *Node, p *simtest.Process) error { p.Kill(); return nil }, 3},
			{"power cut", func(h *Node, _ *simtest.Process) error { h.Sync(); h.Crash(); return nil }, 3},
			{"lost reply", func(*Node, *simtest.Process) error { return syscall.EIO }, 5},
		} {
			h, calls := w.EmptyVolume(c.name), 0
			p := h.Process()
			p.SetHook(func(call simtest.Call, do func() error) error {
				err := do()
				if call.Op == "Recreate" {
					if calls++; calls == 2 {
						return c.blow(h, p)
					}
				}
				return err
			})
			_, _ = RestoreIn(p.Ctx, p.Env, []string{Store1}, time.Time{}, false) // it may be killed
			p.Kill()
			if c.name == "power cut" {
				h = h.Another("rebooted")
			}
			expectWhole := func(n int) {
				for _, name := range names {
					if !h.Exists(name) {
						continue
					}
					if n--; describeRestored(h, name) != describeRestored(want.Node, name) {
						t.Errorf("%s: %s is %s", c.name, name, describeRestored(h, name))
					}
				}
				if n != 0 {
					t.Errorf("%s: the volume has %v", c.name, h.List("."))
				}
			}
			expectWhole(c.left)
			RestoreInto(h, nil, Store1).ExpectFailures(0).ExpectNames(".", strings.Join(names, " "))
			expectWhole(len(names))
		}
	})
}
