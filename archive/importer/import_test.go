// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package importer_test

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/source"
	"scoutfs/archive/state"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// expectImport compares the counts of an import, and returns its log.
func expectImport(h *Node, q ImportOptions, want ImportReport) string {
	h.T.Helper()
	var r ImportReport
	p := h.Process()
	_, err := RunIn(p, Importing(q, &r))
	got := ImportReport{
		Files: r.Files, Replaced: r.Replaced, Marked: r.Marked, Unchanged: r.Unchanged, Skipped: r.Skipped,
		Failed: r.Failed, Updated: r.Updated, Vanished: r.Vanished, Removed: r.Removed, Excluded: r.Excluded,
	}
	if err != nil || got != want {
		h.T.Fatalf("the import gives %+v, %v; want %+v", r, err, want)
	}
	return p.Log()
}

func expectDependants(h *Node, files int64, canSwitchOff bool) {
	h.T.Helper()
	h.Run(func(_ context.Context, a *Archive) (Report, error) {
		list, err := a.Sources()
		if len(list) != 1 || list[0].Files != files || list[0].CanSwitchOff != canSwitchOff {
			err = fmt.Errorf("the sources are %+v, %v; want %d files", list, err, files)
		}
		return Report{}, err
	})
}

func expectEIO(h *Node, name string) {
	h.T.Helper()
	if err := h.Within(time.Minute).Try(func(u simtest.User) { u.Read(name) }); !errors.Is(err, syscall.EIO) {
		h.T.Fatalf("a read of %s gives %v, want EIO", name, err)
	}
}

func TestImportUntilRetirement(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		names := []string{"a", "d/b c,%-segments-x-4k", "d/gone-sparse"}
		nas := w.FillNAS(5000, names...)
		expectImport(w.Node, ImportOptions{DryRun: true}, ImportReport{Files: 3})
		if w.Exists("old") || strings.Contains(w.PolicyInForce().Text, OldNAS) {
			t.Fatal("a dry run has changed the volume")
		}
		expectImport(w.Node, ImportOptions{}, ImportReport{Files: 3})
		expectDependants(w.Node, 3, false)
		w.ExpectState(Pending, "old/a")
		w.ExpectFault("archive_dump_overdue")
		if r := w.Run(Task("dump"), Task("repack"), Task("verify"), Task("drill")); r.Files == 0 {
			t.Error("the drill compares no imported file")
		}
		w.Remove("old/" + names[2])
		w.Run(Undelete("old"))
		early := w.Restore(false, Store2)
		early.Run(Stage("."), Task("scrub"))
		w.Run(RunNow)
		expectDependants(w.Node, 0, true)
		w.ExpectState(Released, "old/a")
		if !slices.Equal(nas.Keys(""), names) || len(w.Ls("old/a").Copies) != 2 {
			t.Errorf("the source has %q, and a file %+v", nas.Keys(""), w.Ls("old/a"))
		}
		nas.Set(simtest.Condition{Down: true})
		w.Run(Task("drill"))
		w.ExpectFaults("archive_no_agent")
		for _, h := range []*Node{early, w.Restore(false, Store1), w.Node} {
			h.Run(Stage("."))
			for _, name := range names {
				h.ExpectData("old/"+name, Contents(name, 5000))
			}
		}
	})
}

func TestImportNeverGivesOtherBytes(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		nas := w.FillNAS(5000, "changed", "gone", "during", "rotten", "digest", "good")
		sum := sha256.Sum256(Contents("good", 5000))
		list := fmt.Sprintf("path,sha256\nchanged,\ngone,\nduring,\nrotten,\ndigest,%x\ngood,%[1]x\n", sum)
		expectImport(w.Node, ListOf(list), ImportReport{Files: 6})
		w.Run(Stage("old/rotten"), Task("dump"))
		w.Remove("old/rotten")
		w.Run(Undelete("old"))
		nas.Rot(Contents("rotten", 32))
		nas.Remove("gone")
		w.FillNAS(5001, "changed")
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "store.Open" && c.Name == "during" {
				nas.SetBytes("during", Contents("other", 6000))
			}
			return do()
		})
		w.StartAgentIn(p)
		for _, name := range []string{"changed", "gone", "during", "rotten", "digest"} {
			expectEIO(w.Node, "old/"+name)
			w.ExpectFault("/mnt/old/" + name)
		}
		w.ExpectData("old/good", Contents("good", 5000))
		if r, _ := w.Attempt(RunNow); r.Failed < 5 {
			t.Errorf("a backup reports %+v", r)
		}
		expectDependants(w.Node, 5, false)
	})
}

func TestImportSourceFails(t *testing.T) {
	for name, c := range NamedCases(map[string]simtest.Condition{"down": {Down: true}, "hung": {Hung: true},
		"unmounted": {}}) {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				nas := w.FillNAS(100, "a", "b")
				w.Run(Importing(ImportOptions{}, nil))
				w.Site.SetStore(OldNAS, w.Site.Store("/empty"))
				w.Site.Store(OldNAS).Set(c)
				if FailureOf(w.Attempt(RunNow)) == nil {
					t.Error("a backup succeeds without the source")
				}
				w.ExpectState(Pending, "old/a", "old/b")
				w.ExpectFault("source nas fails")
				w.EditPolicy("nas = ", "renamed = ")
				time.Sleep(30 * time.Second) // for the totals
				w.ExpectFault("a source that the policy has lost")
				w.EditPolicy("renamed = ", "nas = ")
				w.Site.SetStore(OldNAS, nas)
				w.Run(RunNow)
				expectDependants(w.Node, 0, true)
			})
		})
	}
}

func TestImportAgainSparesUsers(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		changed := []string{"changed", "written", "chmod", "xattr", "covered", "racing"}
		w.FillNAS(100, append(changed, "same", "d/removed", "moved")...)
		w.Run(Importing(ImportOptions{}, nil), RunNow, Stage("."))
		mtime := w.Stat("old/written").Mtime
		w.WriteAt("old/written", []byte("x"), 0)
		w.Touch("old/written", time.Unix(mtime[0], mtime[1]))
		w.Chmod("old/chmod", 0o600)
		w.SetXattr("old/xattr", "user.a", "b")
		w.Rename("old/moved", "old/covered")
		w.Remove("old/d/removed")
		w.Remove("old/d")
		w.Write("old/own", []byte("own"))
		w.FillNAS(200, append(changed, "new", "own")...)
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Rename" && c.Name == "racing" {
				w.WriteAt("old/racing", []byte("x"), 0)
				defer p.Kill()
			}
			return do()
		})
		if _, err := RunIn(p, Importing(ImportOptions{}, nil)); err == nil || w.Exists("old/racing") {
			t.Fatalf("the import was not killed with a file aside: %v", err)
		}
		expectImport(w.Node, ImportOptions{}, ImportReport{Unchanged: 6, Skipped: 5})
		w.Run(Stage("."))
		w.ExpectData("old/changed", Contents("changed", 200))
		w.ExpectData("old/covered", Contents("moved", 100))
		w.ExpectData("old/racing", append([]byte("x"), Contents("racing", 100)[1:]...))
		if names := w.List("old"); len(names) != 9 {
			t.Errorf("the directory has %q", names)
		}
		expectImport(w.Node, ImportOptions{Again: true}, ImportReport{Files: 2, Unchanged: 4, Skipped: 5})

		w.FillNAS(300, "changed")
		p = w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Rename" && c.Name == "changed" {
				w.Write("old/changed", []byte("late"))
			}
			return do()
		})
		_, _ = RunIn(p, Importing(ImportOptions{}, nil))
		w.ExpectData("old/changed", []byte("late"))
	})
}

func TestImportStaysInside(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.FillNAS(100, "k")
		w.Mkdir("outside")
		w.As(1000, 100).Mkdir("old/closed")
		w.Symlink("../outside", "old/users")
		log := expectImport(w.Node, ListOf(`path,key,target,mode
../outside/a,k,,
users/b,k,,
listed,,../outside,
listed/c,k,,
closed/,,,700
closed/d,k,,
/outside/e,k,,
f,../k,,
`), ImportReport{Files: 2, Failed: 6})
		if !strings.Contains(log, "line 2") || !strings.Contains(log, "line 3: users/b") || !w.Exists("old/outside/e") {
			t.Errorf("the log is %s", log)
		}
		for _, q := range []ImportOptions{
			{Dir: "old/users"}, {Dir: "old/users/x"}, {Dir: container.Dir + "/x"}, {Address: Store1}, {Address: "/"},
			{Dir: ".", List: strings.NewReader("path,key\n" + container.Dir + "/x,k")},
		} {
			if FailureOf(w.Attempt(Importing(q, nil))) == nil {
				t.Errorf("%+v succeeds", q)
			}
		}
		if len(w.List("outside"))+len(w.List("old/closed")) > 0 || w.Exists(container.Dir+"/x") {
			t.Error("a file is in a wrong place")
		}
		w.Run(RunNow)
		expectDependants(w.Node, 0, false)
	})
}

func TestImportInPlace(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.FillNAS(5000, "a", "longer")
		for name, size := range map[string]int{"a": 5000, "longer": 6000} {
			w.As(7, 8).Write("old/"+name, Contents(name, size))
			w.Run(func(_ context.Context, a *Archive) (Report, error) {
				st, err := a.Env.Volume.Attrs(w.Stat("old/" + name).Ino)
				return Report{}, env.First(err, a.Env.Volume.Release(st.Ino, st.Version, st.Size))
			})
		}
		before := w.Stat("old/a")
		expectImport(w.Node, ListOf("path,mtime\na,1999-01-01\nlonger,\n"), ImportReport{Failed: 2})
		expectImport(w.Node, ListOf("path\na\n"), ImportReport{Files: 1, Marked: 1})
		w.Remove("old/longer")
		w.Run(RunNow, Stage("."))
		w.ExpectData("old/a", Contents("a", 5000))
		if now := w.Stat("old/a"); now.Ino != before.Ino || now.UID != 7 || now.Mtime != before.Mtime {
			t.Errorf("%+v has become %+v", before, now)
		}
	})
}

func TestImportListWithShortACL(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.FillNAS(100, "k")
		const list = "path;key;acl\nprivate;k;u::rw-,g::---,o::---\n"
		expectImport(w.Node, ListOf(list), ImportReport{Files: 1})
		if mode := w.Stat("old/private").Mode & 0o777; mode != 0o600 {
			t.Errorf("the mode is %o, want 600", mode)
		}
		expectImport(w.Node, ListOf(list), ImportReport{Unchanged: 1})
	})
}

func TestImportOldListOfNewObject(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		const list = "path,key,offset,size\na,k,10,20\n"
		w.FillNAS(100, "k")
		expectImport(w.Node, ListOf(list), ImportReport{Files: 1})
		w.FillNAS(200, "k")
		expectImport(w.Node, ListOf(list), ImportReport{Unchanged: 1})
		w.StartAgent()
		expectEIO(w.Node, "old/a")
		expectImport(w.Node, ImportOptions{List: ListOf(list).List, Again: true}, ImportReport{Files: 1, Replaced: 1})
		w.ExpectData("old/a", Contents("k", 30)[10:])
	})
}

func TestImportRefusesOldAgents(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.FillNAS(100, "a")
		const home = container.Dir + "/" + state.WorkersDir + "/old"
		w.Mkdir(home)
		w.SetXattr(home, state.NotePrefix+"member",
			`{"role":"agent","level":1,"seen":"`+w.Mount.Now().Format(time.RFC3339)+`"}`)
		if _, err := w.Attempt(Importing(ImportOptions{}, nil)); !errors.Is(err, syscall.EBUSY) || w.Exists("old") {
			t.Errorf("beside an agent of release 0.3: %v", err)
		}
	})
}

// meteredSource counts the bytes that are asked for, and the changes of cartridges.
type meteredSource struct {
	source.Source
	bytes, loads *atomic.Int64
	medium       *atomic.Value
}

func (s meteredSource) Open(ctx context.Context, key string, off, n int64) (source.Body, string, error) {
	body, stamp, err := s.Source.Open(ctx, key, off, n)
	if medium := path.Ext(key); err == nil {
		s.bytes.Add(n)
		if s.medium.Swap(medium) != medium {
			s.loads.Add(1)
		}
	}
	return body, stamp, err
}

// Two agents copy shuffled tar files from three cartridges to two destinations, in many rounds.
func TestImportReadsSourceOnce(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy(`size = "256M"`, `size = "50K"`, `wait = "5m"`, `wait = "0"`, `age = "4m"`, `age = "0"`)
		nas, positions, total := w.Site.Store(OldNAS), make(map[string]string), 0
		for i, numbers := range slices.Collect(slices.Chunk(rand.New(rand.NewPCG(1, 1)).Perm(180), 30)) {
			var b bytes.Buffer
			out := tar.NewWriter(&b)
			for _, n := range numbers {
				_ = out.WriteHeader(&tar.Header{Name: fmt.Sprint(n%7, "/", n), Size: 4096, Mode: 0o644})
				_, _ = out.Write(Contents(fmt.Sprint(n), 4096))
			}
			_ = out.Close()
			key := fmt.Sprint(i, ".tape", i%3)
			nas.SetBytes(key, b.Bytes())
			positions[key] = fmt.Sprint(i%3, ":", 9-i)
			total += b.Len()
		}
		nas.Set(simtest.Condition{Positions: positions})
		expectImport(w.Node, ImportOptions{Tar: true}, ImportReport{Files: 180})
		nas.Set(simtest.Condition{Cold: 10 * time.Second, Bandwidth: 1 << 20})
		_, _ = w.Attempt(RunOnce) // it asks for the objects
		time.Sleep(10 * time.Second)
		meter := meteredSource{nil, new(atomic.Int64), new(atomic.Int64), new(atomic.Value)}
		for _, h := range []*Node{w.Node, w.Another("second")} {
			p := h.Process()
			open := p.Env.OpenSource
			p.Env.OpenSource = func(ctx context.Context, address string, opts objects.Options) (_ source.Source,
				err error) {
				s := meter
				s.Source, err = open(ctx, address, opts)
				return s, err
			}
			h.StartAgentIn(p)
			synctest.Wait()
		}
		w.Await("all copies", 2*time.Minute, func() bool { return w.Status().States[Released-1].Files == 180 })
		t.Logf("%d of %d bytes, %d loads", meter.bytes.Load(), total, meter.loads.Load())
		if meter.bytes.Load() > int64(total) || meter.loads.Load() != 3 {
			t.Error("the source is read more than once")
		}
		expectDependants(w.Node, 0, true)
		w.ExpectData("old/3/10", Contents("10", 4096))
	})
}
