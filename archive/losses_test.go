// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/internal/simtest"
)

func (h *host) hasFault(code string) bool {
	h.t.Helper()
	return slices.ContainsFunc(h.faults(), func(line string) bool { return strings.HasPrefix(line, code+" ") })
}

func TestDumpNoticesLosses(t *testing.T) {
	remove := (*simtest.Store).Remove
	cut := func(s *simtest.Store, key string) { s.SetBytes(key, s.Bytes(key)[:2000]) }
	for name, c := range map[string]struct {
		task, prefix string
		size         int
		store        simtest.Condition
		lose         func(*simtest.Store, string)
	}{
		"object":   {task: "dump", prefix: destination.ObjectsPrefix, size: 9000, lose: remove},
		"cold":     {task: "repack", prefix: destination.ObjectsPrefix, size: 9000, lose: remove, store: coldBucket},
		"short":    {task: "dump", prefix: destination.ObjectsPrefix, size: 9000, lose: cut},
		"segments": {task: "dump", prefix: layout.SegmentPrefix, size: 40_000, lose: remove},
		"cut set":  {task: "dump", prefix: layout.SegmentPrefix, size: 40_000, lose: cut},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				w.store2.Set(c.store)
				w.EditPolicy(`# segment_size = "16G"`, `segment_size = "16K"`)
				data := w.archiveAlone("f", c.size)
				w.run(release("f"))
				for _, key := range w.store2.Keys(c.prefix) {
					c.lose(w.store2, key)
				}
				w.expectFailure(task(c.task), "copy2: 1 copies are gone")
				w.expectFaults("archive_no_agent", "archive_damaged */mnt/f")
				w.run(runNow, task("dump"))
				w.expectFaults("archive_no_agent")
				restored := w.restore(false, store2)
				restored.run(stage("f"))
				restored.expectData("f", data)
			})
		})
	}
}

// An object that the listing lacks may be new, and a store that fails says nothing about it.
func TestDumpTakesNoNewObjectForLost(t *testing.T) {
	for _, statErr := range []error{nil, syscall.EIO} {
		simulate(t, func(t *testing.T, w *world) {
			w.archiveAlone("f", 100)
			key := w.store2.Keys(destination.ObjectsPrefix)[0]
			object := w.store2.Bytes(key)
			w.store2.Remove(key)
			p := w.Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				if isOfColdObject(c, "store.Stat") && statErr != nil {
					return statErr
				}
				if isOfColdObject(c, "store.List") {
					defer w.store2.SetBytes(key, object)
				}
				return do()
			})
			if err := failureOf(runIn(p, task("dump"))); (err == nil) != (statErr == nil) {
				t.Errorf("with %v the dump returns %v", statErr, err)
			}
			w.expectState(Releasable, "f")
			if w.hasFault("archive_dump_overdue") != (statErr != nil) {
				t.Errorf("with %v health says %q", statErr, w.faults())
			}
		})
	}
}

func TestHealthKnowsThatVerifyCannotFinish(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		expect := func(faults ...string) {
			t.Helper()
			w.run(task("dump"))
			w.expectFaults(append([]string{"archive_no_agent"}, faults...)...)
		}
		w.archiveAlone("f", 100<<10)
		expect()
		w.EditPolicy(`verify_every = "180d"`, `verify_every = "75s"`, `verify_rate = "20M"`, `verify_rate = "2K"`)
		expect(`archive_verify_slow *verify_rate to at least "1M"`)
		w.store2.Set(coldBucket) // its copies are not read
		expect()
		w.EditPolicy("[objects]", "[limits]\ncopy1 = { read = \"1K\" }\n[objects]")
		expect("archive_verify_slow *limits.copy1.read")
		w.EditPolicy(`verify_every = "75s"`, `verify_every = "0"`)
		expect()
	})
}
