// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"archive/tar"
	"bytes"
	"cmp"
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

	"scoutfs/archive/container"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/source"
	"scoutfs/archive/internal/state"
)

const oldNAS = "/nas"

// importing imports oldNAS, by default into old. result may be nil.
func importing(q ImportOptions, result *ImportReport) command {
	q.Address = cmp.Or(q.Address, oldNAS)
	q.Dir = mounted(cmp.Or(q.Dir, "old"))
	return func(ctx context.Context, a *Archive) (Report, error) {
		r, err := a.Import(ctx, q)
		if result != nil {
			*result = r
		}
		return Report{Failed: r.Failed, Error: r.Error}, err
	}
}

// expectImport compares the counts of an import, and returns its log.
func (h *host) expectImport(q ImportOptions, want ImportReport) string {
	h.t.Helper()
	var r ImportReport
	p := h.Process()
	_, err := runIn(p, importing(q, &r))
	got := ImportReport{
		Files: r.Files, Replaced: r.Replaced, Marked: r.Marked, Unchanged: r.Unchanged, Skipped: r.Skipped,
		Failed: r.Failed, Updated: r.Updated, Vanished: r.Vanished, Removed: r.Removed, Excluded: r.Excluded,
	}
	if err != nil || got != want {
		h.t.Fatalf("the import gives %+v, %v; want %+v", r, err, want)
	}
	return p.Log()
}

// fillNAS gives the source files whose contents depend on their names.
func (h *host) fillNAS(size int, names ...string) *simtest.Store {
	for _, name := range names {
		h.site.Store(oldNAS).SetBytes(name, contents(name, size))
	}
	return h.site.Store(oldNAS)
}

func (h *host) expectDependants(files int64, canSwitchOff bool) {
	h.t.Helper()
	h.run(func(_ context.Context, a *Archive) (Report, error) {
		list, err := a.Sources()
		if len(list) != 1 || list[0].Files != files || list[0].CanSwitchOff != canSwitchOff {
			err = fmt.Errorf("the sources are %+v, %v; want %d files", list, err, files)
		}
		return Report{}, err
	})
}

func (h *host) expectEIO(name string) {
	h.t.Helper()
	if err := h.Within(time.Minute).Try(func(u simtest.User) { u.Read(name) }); !errors.Is(err, syscall.EIO) {
		h.t.Fatalf("a read of %s gives %v, want EIO", name, err)
	}
}

func (h *host) expectFault(part string) {
	h.t.Helper()
	h.Sync()
	if got := strings.Join(h.faults(), "\n"); !strings.Contains(got, part) {
		h.t.Fatalf("the faults lack %q: %s", part, got)
	}
}

func listOf(text string) ImportOptions { return ImportOptions{List: strings.NewReader(text)} }

func TestImportUntilRetirement(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		names := []string{"a", "d/b c,%-segments-x-4k", "d/gone-sparse"}
		nas := w.fillNAS(5000, names...)
		w.expectImport(ImportOptions{DryRun: true}, ImportReport{Files: 3})
		if w.Exists("old") || strings.Contains(w.policyInForce().Text, oldNAS) {
			t.Fatal("a dry run has changed the volume")
		}
		w.expectImport(ImportOptions{}, ImportReport{Files: 3})
		w.expectDependants(3, false)
		w.expectState(Pending, "old/a")
		w.expectFault("archive_dump_overdue")
		if r := w.run(task("dump"), task("repack"), task("verify"), task("drill")); r.Files == 0 {
			t.Error("the drill compares no imported file")
		}
		w.Remove("old/" + names[2])
		w.run(undelete("old"))
		early := w.restore(false, store2)
		early.run(stage("."), task("scrub"))
		w.run(runNow)
		w.expectDependants(0, true)
		w.expectState(Released, "old/a")
		if !slices.Equal(nas.Keys(""), names) || len(w.ls("old/a").Copies) != 2 {
			t.Errorf("the source has %q, and a file %+v", nas.Keys(""), w.ls("old/a"))
		}
		nas.Set(simtest.Condition{Down: true})
		w.run(task("drill"))
		w.expectFaults("archive_no_agent")
		for _, h := range []*host{early, w.restore(false, store1), w.host} {
			h.run(stage("."))
			for _, name := range names {
				h.expectData("old/"+name, contents(name, 5000))
			}
		}
	})
}

func TestImportNeverGivesOtherBytes(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		nas := w.fillNAS(5000, "changed", "gone", "during", "rotten", "digest", "good")
		sum := sha256.Sum256(contents("good", 5000))
		list := fmt.Sprintf("path,sha256\nchanged,\ngone,\nduring,\nrotten,\ndigest,%x\ngood,%[1]x\n", sum)
		w.expectImport(listOf(list), ImportReport{Files: 6})
		w.run(stage("old/rotten"), task("dump"))
		w.Remove("old/rotten")
		w.run(undelete("old"))
		nas.Rot(contents("rotten", 32))
		nas.Remove("gone")
		w.fillNAS(5001, "changed")
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "store.Open" && c.Name == "during" {
				nas.SetBytes("during", contents("other", 6000))
			}
			return do()
		})
		w.startAgentIn(p)
		for _, name := range []string{"changed", "gone", "during", "rotten", "digest"} {
			w.expectEIO("old/" + name)
			w.expectFault("/mnt/old/" + name)
		}
		w.expectData("old/good", contents("good", 5000))
		if r, _ := w.try(runNow); r.Failed < 5 {
			t.Errorf("a backup reports %+v", r)
		}
		w.expectDependants(5, false)
	})
}

func TestImportSourceFails(t *testing.T) {
	for name, c := range map[string]simtest.Condition{"down": {Down: true}, "hung": {Hung: true}, "unmounted": {}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				nas := w.fillNAS(100, "a", "b")
				w.run(importing(ImportOptions{}, nil))
				w.site.SetStore(oldNAS, w.site.Store("/empty"))
				w.site.Store(oldNAS).Set(c)
				if failureOf(w.try(runNow)) == nil {
					t.Error("a backup succeeds without the source")
				}
				w.expectState(Pending, "old/a", "old/b")
				w.expectFault("source nas fails")
				w.EditPolicy("nas = ", "renamed = ")
				time.Sleep(30 * time.Second) // for the totals
				w.expectFault("a source that the policy has lost")
				w.EditPolicy("renamed = ", "nas = ")
				w.site.SetStore(oldNAS, nas)
				w.run(runNow)
				w.expectDependants(0, true)
			})
		})
	}
}

func TestImportAgainSparesUsers(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		changed := []string{"changed", "written", "chmod", "xattr", "covered", "racing"}
		w.fillNAS(100, append(changed, "same", "d/removed", "moved")...)
		w.run(importing(ImportOptions{}, nil), runNow, stage("."))
		mtime := w.Stat("old/written").Mtime
		w.WriteAt("old/written", []byte("x"), 0)
		w.Touch("old/written", time.Unix(mtime[0], mtime[1]))
		w.Chmod("old/chmod", 0o600)
		w.SetXattr("old/xattr", "user.a", "b")
		w.Rename("old/moved", "old/covered")
		w.Remove("old/d/removed")
		w.Remove("old/d")
		w.Write("old/own", []byte("own"))
		w.fillNAS(200, append(changed, "new", "own")...)
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Rename" && c.Name == "racing" {
				w.WriteAt("old/racing", []byte("x"), 0)
				defer p.Kill()
			}
			return do()
		})
		if _, err := runIn(p, importing(ImportOptions{}, nil)); err == nil || w.Exists("old/racing") {
			t.Fatalf("the import was not killed with a file aside: %v", err)
		}
		w.expectImport(ImportOptions{}, ImportReport{Unchanged: 6, Skipped: 5})
		w.run(stage("."))
		w.expectData("old/changed", contents("changed", 200))
		w.expectData("old/covered", contents("moved", 100))
		w.expectData("old/racing", append([]byte("x"), contents("racing", 100)[1:]...))
		if names := w.List("old"); len(names) != 9 {
			t.Errorf("the directory has %q", names)
		}
		w.expectImport(ImportOptions{Again: true}, ImportReport{Files: 2, Unchanged: 4, Skipped: 5})

		w.fillNAS(300, "changed")
		p = w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Rename" && c.Name == "changed" {
				w.Write("old/changed", []byte("late"))
			}
			return do()
		})
		_, _ = runIn(p, importing(ImportOptions{}, nil))
		w.expectData("old/changed", []byte("late"))
	})
}

func TestImportStaysInside(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.fillNAS(100, "k")
		w.Mkdir("outside")
		w.As(1000, 100).Mkdir("old/closed")
		w.Symlink("../outside", "old/users")
		log := w.expectImport(listOf(`path,key,target,mode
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
			{Dir: "old/users"}, {Dir: "old/users/x"}, {Dir: container.Dir + "/x"}, {Address: store1}, {Address: "/"},
			{Dir: ".", List: strings.NewReader("path,key\n" + container.Dir + "/x,k")},
		} {
			if failureOf(w.try(importing(q, nil))) == nil {
				t.Errorf("%+v succeeds", q)
			}
		}
		if len(w.List("outside"))+len(w.List("old/closed")) > 0 || w.Exists(container.Dir+"/x") {
			t.Error("a file is in a wrong place")
		}
		w.run(runNow)
		w.expectDependants(0, false)
	})
}

func TestImportInPlace(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.fillNAS(5000, "a", "longer")
		for name, size := range map[string]int{"a": 5000, "longer": 6000} {
			w.As(7, 8).Write("old/"+name, contents(name, size))
			w.run(func(_ context.Context, a *Archive) (Report, error) {
				st, err := a.env.Volume.Attrs(w.Stat("old/" + name).Ino)
				return Report{}, env.First(err, a.env.Volume.Release(st.Ino, st.Version, st.Size))
			})
		}
		before := w.Stat("old/a")
		w.expectImport(listOf("path,mtime\na,1999-01-01\nlonger,\n"), ImportReport{Failed: 2})
		w.expectImport(listOf("path\na\n"), ImportReport{Files: 1, Marked: 1})
		w.Remove("old/longer")
		w.run(runNow, stage("."))
		w.expectData("old/a", contents("a", 5000))
		if now := w.Stat("old/a"); now.Ino != before.Ino || now.UID != 7 || now.Mtime != before.Mtime {
			t.Errorf("%+v has become %+v", before, now)
		}
	})
}

func TestImportListWithShortACL(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.fillNAS(100, "k")
		const list = "path;key;acl\nprivate;k;u::rw-,g::---,o::---\n"
		w.expectImport(listOf(list), ImportReport{Files: 1})
		if mode := w.Stat("old/private").Mode & 0o777; mode != 0o600 {
			t.Errorf("the mode is %o, want 600", mode)
		}
		w.expectImport(listOf(list), ImportReport{Unchanged: 1})
	})
}

func TestImportOldListOfNewObject(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		const list = "path,key,offset,size\na,k,10,20\n"
		w.fillNAS(100, "k")
		w.expectImport(listOf(list), ImportReport{Files: 1})
		w.fillNAS(200, "k")
		w.expectImport(listOf(list), ImportReport{Unchanged: 1})
		w.startAgent()
		w.expectEIO("old/a")
		w.expectImport(ImportOptions{List: listOf(list).List, Again: true}, ImportReport{Files: 1, Replaced: 1})
		w.expectData("old/a", contents("k", 30)[10:])
	})
}

func TestImportRefusesOldAgents(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.fillNAS(100, "a")
		const home = container.Dir + "/" + state.WorkersDir + "/old"
		w.Mkdir(home)
		w.SetXattr(home, state.NotePrefix+"member",
			`{"role":"agent","level":1,"seen":"`+w.Mount.Now().Format(time.RFC3339)+`"}`)
		if _, err := w.try(importing(ImportOptions{}, nil)); !errors.Is(err, syscall.EBUSY) || w.Exists("old") {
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
	simulate(t, func(t *testing.T, w *world) {
		w.EditPolicy(`size = "256M"`, `size = "50K"`, `wait = "5m"`, `wait = "0"`, `age = "4m"`, `age = "0"`)
		nas, positions, total := w.site.Store(oldNAS), make(map[string]string), 0
		for i, numbers := range slices.Collect(slices.Chunk(rand.New(rand.NewPCG(1, 1)).Perm(180), 30)) {
			var b bytes.Buffer
			out := tar.NewWriter(&b)
			for _, n := range numbers {
				_ = out.WriteHeader(&tar.Header{Name: fmt.Sprint(n%7, "/", n), Size: 4096, Mode: 0o644})
				_, _ = out.Write(contents(fmt.Sprint(n), 4096))
			}
			_ = out.Close()
			key := fmt.Sprint(i, ".tape", i%3)
			nas.SetBytes(key, b.Bytes())
			positions[key] = fmt.Sprint(i%3, ":", 9-i)
			total += b.Len()
		}
		nas.Set(simtest.Condition{Positions: positions})
		w.expectImport(ImportOptions{Tar: true}, ImportReport{Files: 180})
		nas.Set(simtest.Condition{Cold: 10 * time.Second, Bandwidth: 1 << 20})
		_, _ = w.try(runOnce) // it asks for the objects
		time.Sleep(10 * time.Second)
		meter := meteredSource{nil, new(atomic.Int64), new(atomic.Int64), new(atomic.Value)}
		for _, h := range []*host{w.host, w.another("second")} {
			p := h.Process()
			open := p.Env.OpenSource
			p.Env.OpenSource = func(ctx context.Context, address string) (_ source.Source, err error) {
				s := meter
				s.Source, err = open(ctx, address)
				return s, err
			}
			h.startAgentIn(p)
			synctest.Wait()
		}
		w.await("all copies", 2*time.Minute, func() bool { return w.status().States[Released-1].Files == 180 })
		t.Logf("%d of %d bytes, %d loads", meter.bytes.Load(), total, meter.loads.Load())
		if meter.bytes.Load() > int64(total) || meter.loads.Load() != 3 {
			t.Error("the source is read more than once")
		}
		w.expectDependants(0, true)
		w.expectData("old/3/10", contents("10", 4096))
	})
}
