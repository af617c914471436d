// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/objects"
	"scoutfs/base/invariants"
	"scoutfs/base/spill"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/testenv"
)

// manyObjects is an archive with invented objects and 38 dumps.
type manyObjects struct {
	*World
	*invention
	memory int // of each map
}

func newManyObjects(t *testing.T, w *World, n, memory int) *manyObjects {
	m := &manyObjects{w, &invention{unused: 10, dir: t.TempDir(), sample: func() {}}, memory}
	w.KeepDeletedFor("1min")
	w.EditPolicy(`# verify_rate = "20M"`, `verify_rate = "0"`)
	w.WriteText("f", "data")
	w.Run(BackUpOnly, func(_ context.Context, a *Archive) (Report, error) {
		return Report{}, a.Dir.SetNote("restored", firstInvented+n) // so that walks go that far
	})
	if err := m.imitate(w, "f"); err != nil {
		t.Fatal(err)
	}
	m.do("dump") // a repack must look for the unused objects in all dumps from this one on
	time.Sleep(2 * time.Minute)
	m.files = n
	m.do("dump")
	if err := m.repeatDump(); err != nil {
		t.Fatal(err)
	}
	return m
}

// do runs a task or a restore, and checks that it has done all its work.
func (m *manyObjects) do(name string) {
	h := m.Node
	if name == "restore" {
		h = m.EmptyVolume("restored")
		defer h.Vol.Close()
	}
	p := m.process(h)
	defer p.Kill()
	p.Env.Spill = spill.Options{Dir: m.dir, Memory: m.memory}
	var r Report
	var err error
	if name == "restore" {
		r, err = RestoreIn(p.Ctx, p.Env, []string{Store1, Store2}, time.Time{}, false)
	} else {
		r, err = RunIn(p, Task(name))
	}
	files := int64(m.files + 1)
	want := map[string][2]int64{
		"dump": {files + 1, 2}, "repack": {0, 2 * int64(m.unused)}, "verify": {2 * files, 2 * files},
		"restore": {files, 2 * (files + int64(m.unused))},
	}[name]
	if FailureOf(r, err) != nil || [2]int64{r.Files, r.Objects} != want {
		m.T.Fatalf("%s: %+v, %v; want the files and objects %v", name, r, err, want)
	}
}

// The lists of 38 summaries would take more than 8000 bytes for each object.
func TestMemoryDoesNotGrowWithDumps(t *testing.T) {
	testenv.Slow(t)
	const n, limit = 2000, 4000 // objects, and bytes for each with all buffers
	Simulate(t, func(t *testing.T, w *World) {
		m := newManyObjects(t, w, n, 64<<10)
		for _, name := range []string{"restore", "repack"} {
			turn := make(chan struct{}, 1)
			var most int64
			m.sample = func() {
				turn <- struct{}{}
				defer func() { <-turn }()
				time.Sleep(time.Millisecond) // until all others rest, since their garbage would count
				most = max(most, LiveHeap())
			}
			m.do(name)
			held := most - LiveHeap()
			if most == 0 || held > n*limit {
				t.Errorf("a %s holds %d bytes", name, held)
			}
		}
	})
}

// TestMemoryOfManyObjects measures the tasks in TASKS with each number of objects in OBJECTS.
func TestMemoryOfManyObjects(t *testing.T) {
	if os.Getenv("OBJECTS") == "" {
		t.Skip("see doc/design/trials.md#memory")
	}
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	first := make(map[string]int)
	for field := range strings.FieldsSeq(os.Getenv("OBJECTS")) {
		n, err := strconv.Atoi(field)
		if err != nil {
			t.Fatal(err)
		}
		Simulate(t, func(t *testing.T, w *World) {
			m := newManyObjects(t, w, n, 0)
			for name := range strings.FieldsSeq(cmp.Or(os.Getenv("TASKS"), "restore verify dump repack")) {
				peak, cpu := measure(t, func() { m.do(name) })
				t.Logf("%s with %d objects: %d MiB, %v of CPU time", name, n, peak, cpu.Round(time.Second/10))
				first[name] = cmp.Or(first[name], peak)
				if peak > min(512, first[name]*3/2) {
					t.Errorf("the memory of a %s grows from %d to %d MiB", name, first[name], peak)
				}
			}
		})
	}
}

// measure returns the most resident memory of the process during a call, in MiB.
func measure(t *testing.T, fn func()) (peak int, cpu time.Duration) {
	var before, after syscall.Rusage
	debug.FreeOSMemory()
	err := errors.Join(os.WriteFile("/proc/self/clear_refs", []byte("5"), 0),
		syscall.Getrusage(syscall.RUSAGE_SELF, &before))
	fn()
	status, readErr := os.ReadFile("/proc/self/status")
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	_, scanErr := fmt.Sscan(rest, &peak)
	if err := errors.Join(err, readErr, scanErr, syscall.Getrusage(syscall.RUSAGE_SELF, &after)); err != nil {
		t.Fatal(err)
	}
	cpu = time.Duration(after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano())
	return peak >> 10, cpu
}

// unreadableFile fails all reads if it is the chosen one.
type unreadableFile struct {
	spill.File
	isChosen bool
}

func (f unreadableFile) ReadAt(b []byte, off int64) (int, error) {
	if f.isChosen {
		return 0, syscall.EIO
	}
	return f.File.ReadAt(b, off)
}

// A list whose file has failed is empty, so all objects look unused.
func TestRepackWithFailingTemporaryFiles(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.KeepDeletedFor("0")
		w.EditPolicy(`# segment_size = "16G"`, `segment_size = "16K"`)
		w.Store2.Set(ColdBucket)
		w.ArchiveAlone("small", 100)
		w.ArchiveAlone("large", 20_000)
		w.Run(Task("repack"))
		needed := func() []string {
			return slices.Concat(w.Store1.Keys(destination.ObjectsPrefix), w.Store1.Keys(container.SegmentPrefix),
				w.Store2.Keys(destination.IndexesPrefix))
		}
		want, failures := needed(), 0
		var made atomic.Int64
		for chosen := int64(0); chosen <= made.Load(); chosen += testenv.Size[int64](1, 3) {
			made.Store(0)
			p := w.Process()
			create := p.Env.Spill.Create
			p.Env.Spill = spill.Options{Memory: 1, Create: func(dir string) (spill.File, error) {
				f, err := create(dir)
				if chosen == 0 { // a full directory stops nothing
					err = syscall.ENOSPC
				}
				return unreadableFile{f, made.Add(1) == chosen}, err
			}}
			err := FailureOf(RunIn(p, Task("repack")))
			if err != nil {
				failures++
			}
			if got := needed(); !slices.Equal(got, want) || chosen == 0 && err != nil {
				t.Fatalf("with file %d the repack returns %v, and leaves %q of %q", chosen, err, got, want)
			}
		}
		if failures == 0 {
			t.Error("no repack has noticed the failure")
		}
		w.ExpectState(Releasable, "small", "large")
	})
}

// paddedSummaries lets each summary begin with 1 GiB of other objects.
type paddedSummaries struct{ objects.Store }

func (s paddedSummaries) Open(
	ctx context.Context, key string, off, n int64, opts objects.Options,
) (io.ReadCloser, error) {
	r, err := s.Store.Open(ctx, key, off, n, opts)
	if err != nil || !strings.HasSuffix(key, catalog.SummarySuffix) {
		return r, err
	}
	text, err := io.ReadAll(r)
	before, after, _ := strings.Cut(string(text), `"live":{`)
	padding := strings.Repeat(`"`+strings.Repeat("x", 1019)+`":1,`, 1<<10)
	parts := []io.Reader{strings.NewReader(before + `"live":{"other":{`)}
	for range 1 << 10 {
		parts = append(parts, strings.NewReader(padding))
	}
	all := io.MultiReader(append(parts, strings.NewReader(`"x":1},`+after))...)
	if n >= 0 {
		all = io.LimitReader(all, n)
	}
	return io.NopCloser(all), err
}

func TestSummaryHasNoLimit(t *testing.T) {
	testenv.Slow(t)
	if invariants.Enabled {
		t.Skip("it reads gigabytes")
	}
	Simulate(t, func(t *testing.T, w *World) {
		w.ArchiveAlone("f", 100)
		p := w.Process()
		open := p.Env.OpenStore
		p.Env.OpenStore = func(ctx context.Context, address string, opts objects.Options) (objects.Store, error) {
			s, err := open(ctx, address, opts)
			if address == Store1 {
				s = paddedSummaries{s}
			}
			return s, err
		}
		if err := FailureOf(RunIn(p, Task("dump"))); err != nil || DumpCount(w.Store1) != DumpCount(w.Store2) {
			t.Errorf("the dump returns %v, and leaves %q", err, w.Store1.Keys(destination.DumpsPrefix))
		}
	})
}
