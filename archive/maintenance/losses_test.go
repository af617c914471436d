// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

import (
	"bytes"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

func TestDumpNoticesLosses(t *testing.T) {
	remove := (*simtest.Store).Remove
	cut := func(s *simtest.Store, key string) { s.SetBytes(key, s.Bytes(key)[:2000]) }
	for name, c := range NamedCases(map[string]struct {
		task, prefix string
		size         int
		store        simtest.Condition
		lose         func(*simtest.Store, string)
	}{
		"object":   {task: "dump", prefix: destination.ObjectsPrefix, size: 9000, lose: remove},
		"cold":     {task: "repack", prefix: destination.ObjectsPrefix, size: 9000, lose: remove, store: ColdBucket},
		"short":    {task: "dump", prefix: destination.ObjectsPrefix, size: 9000, lose: cut},
		"segments": {task: "dump", prefix: container.SegmentPrefix, size: 40_000, lose: remove},
		"cut set":  {task: "dump", prefix: container.SegmentPrefix, size: 40_000, lose: cut},
	}) {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				w.Store2.Set(c.store)
				w.EditPolicy(`# segment_size = "16G"`, `segment_size = "16K"`)
				data := w.ArchiveAlone("f", c.size)
				w.Run(Release("f"))
				for _, key := range w.Store2.Keys(c.prefix) {
					c.lose(w.Store2, key)
				}
				w.ExpectFailure(Task(c.task), "copy2: 1 copies are gone")
				w.ExpectFaults("archive_no_agent", "archive_damaged */mnt/f")
				w.Run(RunNow, Task("dump"))
				w.ExpectFaults("archive_no_agent")
				restored := w.Restore(false, Store2)
				restored.Run(Stage("f"))
				restored.ExpectData("f", data)
			})
		})
	}
}

// An object that the listing lacks may be new, and a store that fails says nothing about it.
func TestDumpTakesNoNewObjectForLost(t *testing.T) {
	for _, statErr := range []error{nil, syscall.EIO} {
		Simulate(t, func(t *testing.T, w *World) {
			w.ArchiveAlone("f", 100)
			key := w.Store2.Keys(destination.ObjectsPrefix)[0]
			object := w.Store2.Bytes(key)
			w.Store2.Remove(key)
			p := w.Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				if IsOfColdObject(c, "store.Stat") && statErr != nil {
					return statErr
				}
				if IsOfColdObject(c, "store.List") {
					defer w.Store2.SetBytes(key, object)
				}
				return do()
			})
			if err := FailureOf(RunIn(p, Task("dump"))); (err == nil) != (statErr == nil) {
				t.Errorf("with %v the dump returns %v", statErr, err)
			}
			w.ExpectState(Releasable, "f")
			if w.HasFault("archive_dump_overdue") != (statErr != nil) {
				t.Errorf("with %v health says %q", statErr, w.Faults())
			}
		})
	}
}

func TestHealthKnowsThatVerifyCannotFinish(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		expect := func(faults ...string) {
			t.Helper()
			w.Run(Task("dump"))
			w.ExpectFaults(append([]string{"archive_no_agent"}, faults...)...)
		}
		w.ArchiveAlone("f", 100<<10)
		expect()
		w.EditPolicy(`verify_every = "180d"`, `verify_every = "75s"`, `# verify_rate = "20M"`, `verify_rate = "2K"`)
		expect(`archive_verify_slow *verify_rate to at least "1M"`)
		w.Store2.Set(ColdBucket) // its copies are not read
		expect()
		w.EditPolicy("[objects]", "[limits]\ncopy1 = { read = \"1K\" }\n[objects]")
		expect("archive_verify_slow *limits.copy1.read")
		w.EditPolicy(`verify_every = "75s"`, `verify_every = "0"`)
		expect()
	})
}

// At 20M a second, each task would take 6.4 s. Time is fake, so only the rate makes it pass.
func TestRatesFollowFromBytesAndInterval(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		OneCopy(w)
		w.Write("f", bytes.Repeat(Contents("f", 1<<20), 128))
		w.Run(RunNow)
		expect := func(setting string, least, most time.Duration) {
			t.Helper()
			for _, task := range []string{"verify", "scrub"} {
				began := time.Now()
				w.Run(Task(task))
				if took := time.Since(began); took < least || took > most {
					t.Errorf("with %s, %s takes %v", setting, task, took)
				}
			}
		}
		expect("the defaults", 6*time.Second, 7*time.Second)
		w.EditPolicy(`verify_every = "180d"`, `verify_every = "4s"`, `# scrub_every = "180d"`, `scrub_every = "4s"`)
		expect("short intervals", 1500*time.Millisecond, 2500*time.Millisecond)
		if w.HasFault("archive_verify_slow") {
			t.Errorf("health says %q", w.Faults())
		}
		w.EditPolicy(`dump_every = "1d"`, `dump_every = "0"`)
		expect("no dumps", 500*time.Millisecond, 2500*time.Millisecond)
		w.EditPolicy(`# verify_rate = "20M"`, `verify_rate = "8M"`, `# scrub_rate = "20M"`, `scrub_rate = "8M"`)
		expect("rates", 15*time.Second, 17*time.Second)
	})
}
