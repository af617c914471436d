// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/simtest"
	"scoutfs/format"
	"scoutfs/volume"
)

// wholeSummary is a summary as earlier releases read and write it.
type wholeSummary struct {
	catalog.Summary
	Live    map[string]map[string]int64 `json:"live"`
	Covered map[string][]string         `json:"covered,omitempty"`
}

// storedDump is a dump that a test takes apart.
type storedDump struct {
	wholeSummary
	entries []*container.Entry
	extra   []string // further lines
}

func (d *storedDump) entry(path string) *container.Entry {
	return d.entries[slices.IndexFunc(d.entries, func(e *container.Entry) bool { return e.Path() == path })]
}

func (d *storedDump) drop(path string) *container.Entry {
	e := d.entry(path)
	d.entries = slices.DeleteFunc(d.entries, func(other *container.Entry) bool { return other == e })
	return e
}

// asRelease02 removes what release 0.2 did not write.
func (d *storedDump) asRelease02() {
	d.Covered, d.Unreadable, d.HasEarlier, d.End = nil, nil, false, time.Time{}
	for _, e := range d.entries {
		for i := range e.Copies {
			e.Copies[i].Mtime = container.Time{}
		}
	}
}

// dumpLater makes a dump whose name follows those of the others.
func dumpLater(ctx context.Context, a *Archive) (Report, error) {
	time.Sleep(time.Second)
	return a.Task(ctx, "dump", TaskOptions{})
}

// rewriteDump changes the dump of a store that has the last name.
func rewriteDump(t *testing.T, s *simtest.Store, edit func(*storedDump)) {
	t.Helper()
	keys := s.Keys(destination.DumpsPrefix)
	key := strings.TrimSuffix(keys[len(keys)-1], catalog.EntriesSuffix)
	d := new(storedDump)
	if err := json.Unmarshal(s.Bytes(key+catalog.SummarySuffix), &d.wholeSummary); err != nil {
		t.Fatal(err)
	}
	packed := bytes.NewReader(s.Bytes(key + catalog.EntriesSuffix))
	if err := catalog.DecodeDump(t.Context(), packed, d.Entries, func(e *container.Entry, err error) error {
		d.entries = append(d.entries, e)
		return err
	}); err != nil {
		t.Fatal(err)
	}
	edit(d)
	var text []byte
	for _, e := range d.entries {
		line, _ := json.Marshal(e)
		text = append(append(text, line...), '\n')
	}
	for _, line := range d.extra {
		text = append(text, line+"\n"...)
	}
	d.Entries = int64(len(d.entries) + len(d.extra))
	summary, _ := json.Marshal(&d.wholeSummary)
	s.SetBytes(key+catalog.SummarySuffix, summary)
	s.SetBytes(key+catalog.EntriesSuffix, packDump(text))
	s.Remove(destination.GuidesPrefix + d.ID)
}

func packDump(text []byte) []byte {
	var b bytes.Buffer
	z, _ := zstd.NewWriter(&b, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<16),
		zstd.WithEncoderLevel(zstd.SpeedFastest))
	_, _ = z.Write(text)
	_ = z.Close()
	return b.Bytes()
}

// restoreRun is the outcome of a restore or an undelete.
type restoreRun struct {
	*host
	report  Report
	err     error
	log     string
	indexes []string // the keys of the objects that were opened
}

// beforeCall sees each call of a process, and can fail it.
type beforeCall func(*simtest.Process, simtest.Call) error

// watched runs fn in a process. The hook may be nil.
func watched(h *host, hook beforeCall, fn func(*simtest.Process) (Report, error)) *restoreRun {
	p, run := h.Process(), &restoreRun{host: h}
	defer p.Kill()
	var mu sync.Mutex
	p.SetHook(func(c simtest.Call, do func() error) error {
		if c.Op == "store.Open" && strings.HasPrefix(c.Name, destination.ObjectsPrefix) {
			mu.Lock()
			run.indexes = append(run.indexes, c.Name)
			mu.Unlock()
		}
		if hook != nil {
			if err := hook(p, c); err != nil {
				return err
			}
		}
		return do()
	})
	run.report, run.err = fn(p)
	slices.Sort(run.indexes)
	run.log, run.indexes = p.Log(), slices.Compact(run.indexes)
	return run
}

func restoreInto(h *host, hook beforeCall, addresses ...string) *restoreRun {
	return watched(h, hook, func(p *simtest.Process) (Report, error) {
		return restoreVolume(p.Ctx, p.Env, addresses, time.Time{}, false)
	})
}

func (w *world) trialRestore(addresses ...string) *restoreRun {
	return restoreInto(w.emptyVolume("restored"), nil, addresses...)
}

func (r *restoreRun) expectFailures(n int64) *restoreRun {
	r.t.Helper()
	if r.err != nil || r.report.Failed != n {
		r.t.Fatalf("%d failures and the error %v, want %d and none:\n%s", r.report.Failed, r.err, n, r.log)
	}
	return r
}

func (r *restoreRun) expectLogged(text, path string) {
	r.t.Helper()
	for line := range strings.Lines(r.log) {
		if strings.Contains(line, text) && strings.Contains(line, path) {
			return
		}
	}
	r.t.Errorf("the log does not say %q of %s:\n%s", text, path, r.log)
}

func (h *host) expectNames(dir, want string) {
	h.t.Helper()
	names := slices.DeleteFunc(h.List(dir), func(name string) bool { return name == container.Dir })
	if got := strings.Join(names, " "); got != want {
		h.t.Errorf("%s has %q, want %q", dir, got, want)
	}
}

func (h *host) expectAccess(name string, mode, uid, gid uint32) {
	h.t.Helper()
	if st := h.Stat(name); st.Mode&0o7777 != mode || st.UID != uid || st.GID != gid {
		h.t.Errorf("%s has mode %o and owner %d:%d, want %o and %d:%d",
			name, st.Mode&0o7777, st.UID, st.GID, mode, uid, gid)
	}
}

// expectTexts recalls files. Its arguments are names and their contents in turn.
func (h *host) expectTexts(pairs ...string) {
	h.t.Helper()
	h.run(stage("."))
	for pair := range slices.Chunk(pairs, 2) {
		h.expectData(pair[0], []byte(pair[1]))
	}
}

// writeText writes a file a second after the last one, so that their times differ.
func (h *host) writeText(name, text string) {
	time.Sleep(time.Second)
	h.Write(name, []byte(text))
}

func (h *host) replaceText(name, text string) {
	h.writeText("tmp", text)
	h.Rename("tmp", name)
}

func TestRestoreIgnoresClocks(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for _, skew := range []time.Duration{year, -year} {
		simulate(t, func(t *testing.T, w *world) {
			skewed := func(c command) {
				p := w.Process()
				p.JumpClock(skew)
				if err := failureOf(runIn(p, c)); err != nil {
					t.Fatal(err)
				}
			}
			w.EditPolicy(`_every = "`, `_every = "0" # `)
			w.writeText("first", "1")
			w.writeText("deleted", "x")
			w.run(backUpOnly)
			skewed(dumpLater)
			w.Remove("deleted")
			w.writeText("second", "2")
			w.run(backUpOnly)
			w.trialRestore(store1).expectFailures(0).expectNames(".", "deleted first second")

			w.run(dumpLater)
			w.writeText("third", "3")
			skewed(backUpOnly)
			w.trialRestore(store1).expectFailures(0).expectNames(".", "first second third")
			w.Remove("third")
			w.run(undelete("."))
			w.expectNames(".", "deleted first second third")
		})
	}
}

func TestOnlyUncoveredIndexesAreRead(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "0"`)
		w.writeText("old", "old")
		w.run(backUpOnly, dumpLater, task("repack"))
		covered := w.store1.Keys(destination.ObjectsPrefix)
		w.writeText("new", "new")
		w.run(backUpOnly)
		want := slices.DeleteFunc(w.store1.Keys(destination.ObjectsPrefix), func(key string) bool {
			return slices.Contains(covered, key)
		})
		if r := w.trialRestore(store1).expectFailures(0); !slices.Equal(r.indexes, want) {
			t.Errorf("the restore has read %v, want %v", r.indexes, want)
		}
		w.Remove("old")
		r := w.watchUndelete("old", nil).expectFailures(0)
		if slices.ContainsFunc(r.indexes, func(key string) bool { return slices.Contains(covered, key) }) {
			t.Errorf("the undelete has read %v", r.indexes)
		}

		// The search for what a new file may have replaced fetches no cold object with live files.
		w.run(backUpOnly)
		w.lagging()
		w.writeText("pending", "x")
		w.run(runOnce, task("repack"))
		w.store2.Set(simtest.Condition{Cold: time.Hour})
		if r := w.trialRestore(store2).expectFailures(1); len(r.indexes) > 0 {
			t.Errorf("the restore has asked for %v", r.indexes)
		}
	})
}

func TestRestoreReadsObjectsThatOldDumpsMayLack(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("a", "a")
		w.writeText("b", "b")
		w.run(backUpOnly, dumpLater)
		rewriteDump(t, w.store1, func(d *storedDump) { // it ran while the copies were recorded
			d.asRelease02()
			d.entry("b").Copies = nil
			for id := range d.Live["copy1"] {
				d.Live["copy1"][id] /= 2
			}
		})
		w.trialRestore(store1).expectFailures(0).expectTexts("a", "a", "b", "b")
		for _, want := range []int{1, 0} {
			w.writeText("scratch", "")
			w.Remove("scratch")
			w.run(dumpLater)
			rewriteDump(t, w.store1, (*storedDump).asRelease02)
			if r := w.trialRestore(store1).expectFailures(0); len(r.indexes) != want {
				t.Errorf("the restore has read %v, want %d objects", r.indexes, want)
			}
		}
	})
}

func TestRestorePassesOverDamagedDumps(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		for _, name := range []string{"a", "b", "c"} {
			w.writeText(name, name)
			w.run(backUpOnly, dumpLater)
		}
		keys := w.store1.Keys(destination.DumpsPrefix)
		w.store1.SetBytes(keys[2], []byte("{}"))
		w.store1.SetBytes(keys[5], w.store1.Bytes(keys[5])[:50])
		r := w.trialRestore(store1).expectFailures(0)
		r.expectNames(".", "a b c")
		r.expectLogged("cannot read a dump", "is not the summary")

		r = restoreInto(w.emptyVolume("other"), func(_ *simtest.Process, c simtest.Call) error {
			if c.Name == keys[0] {
				return syscall.ECONNREFUSED
			}
			return nil
		}, store1)
		if r.err == nil {
			t.Error("a destination that does not answer counts as a damaged dump")
		}

		// The objects are those of the first volume, so they do not replace the dump of the second.
		w.restore(true, store2)
		keys = w.store2.Keys(destination.DumpsPrefix)
		w.store2.SetBytes(keys[len(keys)-1], nil)
		w.trialRestore(store2).expectFailures(1)
	})
}

func TestRestoreFindsLastOwner(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("old", "old")
		w.run(backUpOnly, dumpLater)
		second := w.emptyVolume("second")
		second.Mount.JumpClock(-1000 * time.Hour)
		if err := failureOf(second.tryRestore(true, store2)); err != nil {
			t.Fatal(err)
		}
		second.Mkdir("new")
		_, _ = second.try(dumpLater) // fails for copy1, which the first volume still owns
		w.trialRestore(store2, store1).expectFailures(0).expectNames(".", "new old")

		// A destination that the second volume has set up does not know the first.
		second.EditPolicy(store1, "/store3", store2, "/store4")
		p := second.Process()
		if _, err := initialize(p.Ctx, p.Env, nil, false); err != nil {
			t.Fatal(err)
		}
		second.expectFailure(dumpLater, "copies are gone")
		w.trialRestore(store1, "/store4").expectFailures(0).expectNames(".", "new old")

		w.restore(true, store1)
		r := w.trialRestore(store1, store2)
		if r.err == nil || !strings.Contains(r.err.Error(), "name only those of one") {
			t.Errorf("a restore from two volumes that have the same ancestor: %v", r.err)
		}
	})
}

func TestEntriesOfOneCommitAreOrderedByVersion(t *testing.T) {
	older := &container.Entry{Ino: 5, Seq: 7, Version: 1, Seen: 9}
	newer := &container.Entry{Ino: 5, Seq: 7, Version: 2, Seen: 1}
	if catalog.NewestFirst(newer, older) >= 0 {
		t.Error("the clock counts more than the data version")
	}
}

// lagging gives copy2 new data only after a week.
func (w *world) lagging() {
	w.EditPolicy(`"copy2", age = "4m"`, `"copy2", age = "7d"`, `"copy1", age = "4m"`, `"copy1", age = "0"`)
}

func TestRestoreGivesOlderContentsTheirTime(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("f", "old")
		old := w.Stat("f")
		w.run(backUpOnly)
		w.lagging()
		w.writeText("f", "newer")
		w.run(runOnce, dumpLater)
		for range 2 {
			r := w.trialRestore(store2).expectFailures(0)
			if st := r.Stat("f"); st.Mtime != old.Mtime || st.Size != old.Size {
				t.Errorf("mtime %v and size %d, want %v and %d", st.Mtime, st.Size, old.Mtime, old.Size)
			}
			r.expectLogged("older contents", "path=f")
			r.expectTexts("f", "old")
			rewriteDump(t, w.store2, func(d *storedDump) {
				covered := d.Covered // so that the index is read only for the mtime
				d.asRelease02()
				d.Covered = covered
			})
		}
	})
}

func TestRestoreLeavesOutCopiesThatDissent(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("f", "data")
		w.run(backUpOnly, dumpLater)
		dissent := func(d *storedDump) {
			e := d.entry("f")
			e.Seq += 100
			for i := range e.Copies {
				if c := &e.Copies[i]; c.Destination == "copy1" {
					c.Object, c.Sum = "20000101-000000-000000-a", c.Sum+1
				}
			}
		}
		rewriteDump(t, w.store2, dissent)
		w.trialRestore(store2).expectFailures(1).expectNames(".", "")
	})
}

func TestRestoreBringsBackPredecessors(t *testing.T) {
	for _, dumpsBefore := range []int{0, 1} {
		simulate(t, func(t *testing.T, w *world) {
			for _, name := range []string{"d/twice", "d/linked", "d/pair", "d/program", "d/deleted"} {
				w.writeText(name, "old "+name)
			}
			w.Link("d/linked", "d/kept")
			w.Link("d/pair", "d/pair2")
			w.Chmod("d/program", 0o4755)
			old := w.Stat("d/linked")
			w.run(backUpOnly)
			for range dumpsBefore {
				w.run(dumpLater)
			}
			w.replaceText("d/twice", "last copied")
			w.run(backUpOnly)
			w.lagging()
			w.Remove("d/deleted")
			for round := range 2 {
				for _, name := range []string{"d/twice", "d/linked", "d/pair", "d/pair2", "d/program"} {
					w.replaceText(name, fmt.Sprint("new ", round))
				}
				w.run(runOnce, dumpLater)
			}
			w.writeText("d/fresh", "never copied")
			w.Rename("d", "e")
			w.run(runOnce, dumpLater)

			h := w.emptyVolume("restored")
			for range 2 {
				r := restoreInto(h, nil, store2).expectFailures(1)
				r.expectLogged("no copy of its data", "e/fresh")
				r.expectLogged("it was replaced", "e/twice")
			}
			h.expectNames(".", "e")
			h.expectNames("e", "kept linked pair pair2 program twice")
			h.expectTexts("e/twice", "last copied", "e/linked", "old d/linked", "e/pair2", "old d/pair")
			h.expectAccess("e/program", 0o755, 0, 0)
			if st := h.Stat("e/linked"); st.Mtime != old.Mtime || st.Nlink != 1 || h.Stat("e/pair").Nlink != 2 {
				t.Errorf("the predecessor has the mtime %v and %d links", st.Mtime, st.Nlink)
			}
		})
	}
}

func TestRestoreBringsBackFilesOfReplacedDirectories(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.As(1, 1).Write("d/own", []byte("old"))
		w.As(2, 2).Write("d/other", []byte("old"))
		w.run(backUpOnly)
		w.lagging()
		w.As(1, 1).Write("new/own", []byte("new"))
		w.As(1, 1).Write("new/other", []byte("new"))
		w.Remove("d")
		w.Rename("new", "d")
		w.run(runOnce, dumpLater)
		r := w.trialRestore(store2).expectFailures(1)
		r.expectNames("d", "own")
		r.expectAccess("d/own", 0o600, 1, 1)
		r.expectTexts("d/own", "old")
	})
}

func TestRestoreTakesUnreadableInodesFromEarlier(t *testing.T) {
	for _, isFirstRelease := range []bool{false, true} {
		simulate(t, func(t *testing.T, w *world) {
			for _, name := range []string{"long gone", "dir/dumped", "deleted"} {
				w.writeText(name, name)
			}
			w.run(backUpOnly)
			w.Remove("long gone")
			w.run(dumpLater)
			w.writeText("dir/copied", "copied")
			w.run(backUpOnly)
			w.Remove("deleted")
			w.Chmod("dir", 0o750)
			w.run(backUpOnly)
			for range 2 {
				w.Rename("dir/copied", "dir/tmp")
				w.Rename("dir/tmp", "dir/copied")
				w.run(dumpLater)
				rewriteDump(t, w.store1, func(d *storedDump) {
					inos := []format.Ino{d.drop("dir").Ino, d.drop("dir/dumped").Ino, d.drop("dir/copied").Ino}
					for _, ino := range slices.Sorted(slices.Values(inos)) {
						d.AddUnreadable(ino, ino)
					}
					if isFirstRelease {
						d.asRelease02()
					}
				})
			}
			r := w.trialRestore(store1).expectFailures(0)
			r.expectNames(".", map[bool]string{false: "dir", true: "deleted dir"}[isFirstRelease])
			r.expectAccess("dir", 0o750, 0, 0)
			r.expectTexts("dir/dumped", "dir/dumped", "dir/copied", "copied")
		})
	}
}

func TestNoEntrySpoilsRestore(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		for _, name := range strings.Fields("good xattr acl line a/b/f bare/f dots state twin twin2") {
			w.writeText(name, name)
		}
		w.Truncate("huge", 1<<63-1)
		w.As(7, 7).Mkdir("lost+found")
		w.run(backUpOnly, dumpLater)
		w.Chmod("good", 0o640)
		w.run(dumpLater)
		rewriteDump(t, w.store1, func(d *storedDump) {
			for _, e := range d.entries {
				e.Seq++ // newer than the indexes
			}
			d.entry("xattr").Xattrs = []container.Xattr{{Name: "odd.name"}, {Name: "user.kept", Value: []byte("1")}}
			d.entry("acl").Xattrs = []container.Xattr{{Name: "system.posix_acl_access", Value: []byte("bad")}}
			d.extra = []string{fmt.Sprintf(`{"ino":%d,"mode":"x"}`, d.drop("line").Ino)}
			d.entry("a").Links[0].Dir = d.entry("a/b").Ino
			d.drop("bare")
			d.entry("dots").Links[0].Path = ".."
			d.entry("state").Links[0].Path = container.Dir
			d.entry("twin2").Links[0].Path = "twin"
			d.entries = append(d.entries, &container.Entry{Ino: 1 << 40, Seq: d.Seq, Mode: syscall.S_IFLNK,
				Links: []container.Link{{Dir: format.RootIno, Path: "no target"}}})
			d.Policy = "not a policy"
		})
		h := w.emptyVolume("restored")
		restoreInto(h, nil, store1).expectFailures(4).expectLogged("belongs to root", "path=bare")
		restoreInto(h, nil, store1).expectFailures(2)
		h.expectNames(".", "acl bare good huge line lost+found lost+found.1 twin xattr")
		h.expectNames("lost+found", "")
		h.expectAccess("acl", 0o600, 0, 0)
		h.expectAccess("bare", 0o700, 0, 0)
		lost := func(old, name string) string { return fmt.Sprint("lost+found.1/", w.Stat(old).Ino, "/", name) }
		for _, name := range []string{
			lost("a/b", "b/a"), lost("a/b", "b/f"), lost("dots", "unnamed"), lost("state", container.Dir),
		} {
			if !h.Exists(name) {
				t.Errorf("%s is missing", name)
			}
		}
		if len(h.List("lost+found.1")) != 4 || h.Xattrs("xattr")["user.kept"] != "1" || h.Stat("huge").Size != 1<<63-1 {
			t.Errorf("a twin, an xattr or a size is lost: %v", h.List("lost+found.1"))
		}
	})
}

func TestResumedRestoreAvoidsStrangers(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.Chmod(".", 0o1777)
		w.As(1, 1).Write("private/f", []byte("secret"))
		w.As(1, 1).Write("linked/f", []byte("secret"))
		w.run(backUpOnly)
		h := w.emptyVolume("restored")
		restoreInto(h, func(p *simtest.Process, c simtest.Call) error {
			if c.Op == "Recreate" && (c.Name == "private" || c.Name == "linked") {
				p.Kill()
			}
			return nil
		}, store1)
		h.As(2, 2).Mkdir("private")
		h.As(2, 2).Symlink("private", "linked")
		restoreInto(h, nil, store1).expectFailures(0).expectNames("private", "")
		h.expectAccess("lost+found", 0o700, 0, 0)
		h.expectTexts(fmt.Sprint("lost+found/", w.Stat("private").Ino, "/private/f"), "secret")
	})
}

func TestHolesSurviveRestoreAndUndelete(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := contents("image", format.SmallSize)
		for _, name := range []string{"image", "retained"} {
			w.WriteAt(name, data, 1<<30)
			w.Truncate(name, 1<<40)
		}
		w.Link("retained", "second name")
		w.Do("retained", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
			return v.SetAttrX(c, ino, &format.IocAttrX{Mask: format.IocAttrBits, Bits: format.IocAttrRetention})
		})
		w.run(backUpOnly)
		restored := w.restore(false, store1)
		w.Remove("image")
		w.run(undelete("image"))
		for _, h := range []*host{restored, w.host} {
			h.run(stage("."))
			for _, name := range []string{"image", "second name"} {
				st := h.Stat(name)
				if st.Online != format.SmallSize || st.Offline != 0 || st.Size != 1<<40 ||
					st.Retention != (name != "image") || !bytes.Equal(h.ReadAt(name, 1<<30, format.SmallSize), data) {
					t.Errorf("%s on %s: %+v", name, h.Name, st)
				}
			}
		}
	})
}

func TestRestoreDropsStoredPasswords(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.run(dumpLater)
		rewriteDump(t, w.store1, func(d *storedDump) {
			d.Policy = strings.Replace(d.Policy, store2, "s3://kim:hunter2@bucket/archive", 1)
		})
		r := w.trialRestore(store1).expectFailures(0)
		text := string(r.Read(simtest.PolicyFile))
		if strings.Contains(text+r.log, "hunter2") || !strings.Contains(text, "bucket") {
			t.Errorf("the policy is:\n%s", text)
		}
	})
}
