// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/tests/rig/testenv"
)

// generator makes a world that has too many orders for the search.
type generator func(*rand.Rand) *scenario

var generators = []struct {
	name string
	make generator
}{
	{"one mount", changingFile(1, 1)},
	{"readers on both mounts", changingFile(2, 1)},
	{"changes on both mounts", changingFile(2, 2)},
	{"write behind an append during a revocation", always(scenario{
		size:   1,
		before: []program{onA(openToWrite)},
		threads: []program{
			onA(appendCells(2, 2), write(3, 1, 3)), onA(askSize, read(4)), onA(askSize, read(4)), onB(askSize),
		},
	})},
	{"append lands before its offset", always(scenario{
		size:    4,
		before:  []program{onA(openToWrite), onB(openToWrite, truncate(1))},
		threads: []program{onA(appendCells(1, 2)), onA(stat), onA(read(0), askSize, read(1))},
	})},
	{"append waits for readahead", blockedAppend(3, 0, 1, onA(read(1)))},
	{"append waits for the last page", blockedAppend(2, 1, 2, onA(read(2), read(3), read(3)), onA(stat, read(3)))},
	{"append waits for two readers", blockedAppend(3, 1, 2, onA(read(2), read(3), read(4)), onA(read(0), read(3)))},
	{"two reads of a log that another mount has cut", always(scenario{
		size:    4,
		before:  []program{onA(openToWrite), onB(openToWrite, truncate(0)), onA(appendCells(1, 2))},
		threads: []program{onA(read(4)), onA(read(2)), onA(read(1))},
	})},
	{"appends follow a cut", always(appendsAfterCut(4, 0, false))},
	{"appends follow a cut, on a kernel that drops again", always(appendsAfterCut(3, 1, true))},
	{"late write to a new file beside a reader", cutBesideWrite(writeNew(1, 1, 2))},
	{"late write beside a reader", cutBesideWrite(write(1, 1, 2))},
	{"truncation beside a size on its way", always(scenario{
		size:    1,
		before:  []program{onA(openToWrite), onB(openToWrite, appendCells(1, 2))},
		threads: []program{onA(truncate(1)), onA(stat), onA(read(0), read(1))},
	})},
}

func always(sc scenario) generator { return func(*rand.Rand) *scenario { return &sc } }

// cutBesideWrite lets a write return after another mount's truncation.
func cutBesideWrite(write call) generator {
	return always(scenario{
		size: 2, lateWriters: true, racingWrites: true,
		before:  []program{onA(openToWrite), onB(openToWrite)},
		threads: []program{onA(write), onB(truncate(1)), onA(read(0))},
	})
}

// blockedAppend appends n cells to a file that another mount has cut, on a kernel in which the
// append can wait for the pages of the readers before it sets the size.
func blockedAppend(size, cut, n int, readers ...program) generator {
	return always(scenario{
		size: size, dropsAfterWrites: true,
		before:  []program{onA(openToWrite), onB(openToWrite, truncate(cut))},
		threads: append([]program{onA(appendCells(n, 2))}, readers...),
	})
}

// appendsAfterCut appends twice beside two readers, after another mount has cut the file.
func appendsAfterCut(size, cut int, dropsAfterWrites bool) scenario {
	return scenario{
		size: size, dropsAfterWrites: dropsAfterWrites,
		before: []program{onA(openToWrite), onB(openToWrite, truncate(cut))},
		threads: []program{
			onA(appendCells(1, 2), appendCells(1, 3)), onA(read(0), read(1), read(1+2*cut)), onA(read(1), read(2)),
		},
	}
}

// changingFile has one thread that cuts and extends a file, and three that read it. The arguments
// say how many mounts they use.
func changingFile(reading, changing int) generator {
	return func(r *rand.Rand) *scenario {
		sc := &scenario{size: 1 + r.IntN(maxCells), before: []program{onA(openToWrite), onB(openToWrite)}[:changing]}
		sc.dropsAfterWrites = r.IntN(2) == 0
		var changes []call
		size := sc.size
		for i := range uint8(2 + r.IntN(3)) {
			var change call
			change, size = randomChange(r, size, 2+i)
			changes = append(changes, moveTo(r.IntN(changing)), change)
		}
		sc.threads = []program{onA(changes...)}
		for range 3 {
			p := program{mount: r.IntN(reading)}
			for range 4 {
				look := read(r.IntN(maxCells))
				if r.IntN(4) == 0 {
					look = stat
				}
				p.calls = append(p.calls, look)
			}
			sc.threads = append(sc.threads, p)
		}
		return sc
	}
}

// randomChange returns a call that changes the size of a file and leaves no hole.
func randomChange(r *rand.Rand, size int, value uint8) (_ call, newSize int) {
	if size == maxCells || size > 1 && r.IntN(2) == 0 {
		size = r.IntN(size)
		return truncate(size), size
	}
	n := 1 + r.IntN(maxCells-size)
	switch r.IntN(3) {
	case 0:
		n = min(n, pageCells-size%pageCells)
		return write(size, n, value), size + n
	case 1:
		return writeNew(size, n, value), size + n
	}
	return func(th *thread) {
		if th.size+n <= maxCells {
			appendCells(n, value)(th)
		} else { // the kernel still has a greater size, and would count beyond the pages of the model
			writeNew(size, n, value)(th)
		}
	}, size + n
}

// moveTo makes the next calls of a thread use a mount.
func moveTo(nr int) call { return func(th *thread) { th.mount = &th.w.mounts[nr] } }

// eventTime lets the short limits of the rules expire while a task polls.
const eventTime = 20 * time.Microsecond

// sample runs a world in one random order. Some events are put off for long, as on a busy host.
func (w *world) sample(generate generator, seed uint64, trace *strings.Builder) {
	r := rand.New(rand.NewPCG(seed, 0))
	w.begin(generate(r), trace)
	defer w.abort()
	w.fine, w.mounts[1].quiet = true, false
	due := make(map[*task]int)
	var events []*task
	for now := range 10 * maxDepth {
		if events = w.events(events[:0]); len(events) == 0 {
			w.finish()
			return
		}
		next := events[0]
		for _, t := range events {
			if due[t] == 0 {
				due[t] = now + 1 + r.IntN(4<<max(0, r.IntN(16)-10))
			}
			if due[t] < due[next] {
				next = t
			}
		}
		delete(due, next)
		time.Sleep(eventTime)
		w.resume(next)
	}
	w.failf("the threads do not finish")
}

// firstViolation samples orders with the seeds from first on. It returns "" if all are right.
func firstViolation(t *testing.T, generate generator, first, orders uint64) (report string) {
	synctest.Test(t, func(*testing.T) {
		w := new(world)
		defer w.stopCoroutines()
		for seed := first; seed < first+orders && report == ""; seed++ {
			w.sample(generate, seed, nil)
			if w.wrong != "" {
				var trace strings.Builder
				w.sample(generate, seed, &trace)
				report = fmt.Sprintf("SEED=%d: %s:\n%s", seed, w.wrong, &trace)
			}
		}
	})
	return report
}

// TestRandomOrders samples the worlds that have too many orders for the search.
func TestRandomOrders(t *testing.T) {
	testenv.Slow(t)
	orders := uint64(3000)
	if *campaign {
		orders = 50_000
	}
	for _, g := range generators {
		t.Run(g.name, func(t *testing.T) {
			if report := firstViolation(t, g.make, testenv.Seed(t), orders); report != "" {
				t.Fatal(report)
			}
		})
	}
	t.Logf("campaign: %d random orders", int(orders)*len(generators))
}

// TestSamplesFindPlantedFaults takes one step of overlong.go away at a time.
func TestSamplesFindPlantedFaults(t *testing.T) {
	for _, c := range []struct {
		fault    string
		generate generator
		plant    plant
	}{
		{"a READ does not wait for an append", always(appendsAfterCut(3, 1, true)), plant{readsOnce: true}},
		{"an append does not wait for stat", always(appendsAfterCut(3, 1, true)), plant{ignoresStats: true}},
		{"an append does not lower the size", blockedAppend(3, 0, 1, onA(read(1))), plant{keepsOldSize: true}},
	} {
		t.Run(c.fault, func(t *testing.T) {
			planted := func(r *rand.Rand) *scenario {
				sc := *c.generate(r)
				sc.plant = c.plant
				return &sc
			}
			report := firstViolation(t, planted, 1, 3000)
			if !strings.Contains(report, "sees zeros") {
				t.Fatalf("want zeros, found: %s", report)
			}
			t.Log(report)
		})
	}
}
