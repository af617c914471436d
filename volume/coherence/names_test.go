// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

type nameCalls []nameCall

// nameScenario starts with inode 1 in directory 0, and nothing in directory 1.
type nameScenario struct {
	name    string
	before  nameCalls
	threads []nameCalls
	faults  []string // with each of which a path finds an old name
	long    bool     // only a campaign searches it
	moves   bool     // it finishes with a round, which the faults make miss a directory instead
}

var (
	withLease    = nameCalls{walkIn(0), walkIn(1)}
	afterTimeout = nameCalls{walkIn(0), walkIn(1), outlastTimeout}
)

var nameScenarios = []nameScenario{
	{
		name: "join", before: nameCalls{beAlone},
		threads: []nameCalls{{walkIn(0)}, {walkIn(1)}, {joinThere, swapThere}},
		faults:  []string{"nothing expires"},
	},
	{
		name: "join beside a rename", before: nameCalls{beAlone, listIn(0), outlastReplies},
		threads: []nameCalls{{changeHere("rename")}, {joinThere, replaceThere(1, 2)}},
		faults:  []string{"a rename is not followed"},
	},
	{
		name: "alone again", before: afterTimeout,
		threads: []nameCalls{{walkIn(0)}, {swapThere, beAlone, walkIn(1), joinThere, swapThere}},
	},
	{
		name:    "first lookup",
		threads: []nameCalls{{walkIn(0)}, {replaceThere(0, 2), findParent}},
		faults: []string{
			"GETATTR does not wait", "any reply has valid attributes", "a lease ignores what came after the request",
		},
	},
	{
		name: "late renewal", before: afterTimeout,
		threads: []nameCalls{{walkIn(0)}, {replaceThere(0, 2), walkIn(0)}, {outlastTimeout}},
		faults:  []string{"a drop only expires"},
	},
	{
		name: "list of a moved name", before: afterTimeout,
		threads: []nameCalls{{walkIn(0)}, {swapThere, listIn(1), replaceThere(1, 2), walkIn(1)}},
		faults:  []string{"a reply moves a lent name"},
	},
	{
		name:    "late list",
		threads: []nameCalls{{listIn(0)}, {swapThere, walkIn(1)}},
		faults:  []string{"a lease ignores earlier replies"},
	},
	{
		name: "rmdir", before: withLease,
		threads: []nameCalls{{changeHere("rmdir")}, {replaceThere(0, 2), walkIn(0)}},
		faults:  []string{"nothing expires"},
	},
	{
		name: "rename of a replaced name", before: withLease,
		threads: []nameCalls{{changeHere("rename"), walkIn(1)}, {replaceThere(0, 2), walkIn(0)}},
		faults:  []string{"a rename is not followed"},
	},
	{
		name: "rename back", before: nameCalls{listIn(0)},
		threads: []nameCalls{{changeHere("rename"), walkIn(1)}, {swapThere, walkIn(0)}},
	},
	{
		name: "exchange", before: nameCalls{replaceThere(1, 2), walkIn(0), walkIn(1)},
		threads: []nameCalls{{changeHere("exchange")}, {replaceThere(0, 3), walkIn(0)}},
	},
	{
		name: "rename beside two paths", before: afterTimeout, long: true,
		threads: []nameCalls{{changeHere("rename")}, {walkIn(0)}, {swapThere, walkIn(1)}},
	},
	{
		name: "exchange beside two paths", before: nameCalls{replaceThere(1, 2), walkIn(0), listIn(1)}, long: true,
		threads: []nameCalls{{changeHere("exchange")}, {walkIn(1)}, {swapThere, walkIn(0)}},
	},
	{
		name: "two moves beside paths and a list", before: afterTimeout, long: true,
		threads: []nameCalls{{walkIn(0)}, {listIn(1), walkIn(1)}, {swapThere, swapThere}},
	},
}

// TestNamesInEveryOrder searches each scenario with the rules, and then with each of its faults.
func TestNamesInEveryOrder(t *testing.T) {
	for _, sc := range slices.Concat(nameScenarios, moveScenarios) {
		if sc.long && !*campaign {
			continue
		}
		t.Run(sc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := searchNames(&sc, "")
				if r.wrong != "" {
					t.Fatalf("%s:\n%s", r.wrong, r.trace)
				}
				t.Logf("%d states", r.states)
				want := "old name"
				if sc.moves {
					want = "old parent"
				}
				for _, fault := range sc.faults {
					if r := searchNames(&sc, fault); !strings.Contains(r.wrong, want) {
						t.Errorf("if %s, the search finds %q", fault, r.wrong)
					}
				}
			})
		})
	}
}

var nameMount = &mount{name: "A"}

func (w *nameWorld) run(nr int, calls nameCalls) {
	w.start(nameMount, threadNames[nr], 0, func() {
		for i, call := range calls {
			w.current.past = mix(3, nr, i)
			w.happen("makes a call")
			call(w)
		}
	})
}

func (w *nameWorld) begin(sc *nameScenario, fault string, trace *strings.Builder) {
	*w = nameWorld{
		spare: w.spare, began: time.Now(), trace: trace,
		fault: fault, allowed: make(map[*task]*[2]int),
		dirs:    [2]nameDir{{truth: 1, possible: 1 << 1}, {possible: 1}},
		aliases: [4]*nameDentry{nil, {ino: 1}, {ino: 2}, {ino: 3}},
	}
	if sc.moves {
		w.moves = &moveWorld{own: nameDir{away: true}}
	}
	w.names.Init(w, w, noLog)
	w.names.SetVolume(w)
	w.names.Serve(func() bool { return w.alone })
	w.run(0, sc.before)
	w.settle()
	for nr, calls := range sc.threads {
		w.run(nr, calls)
	}
}

func (w *nameWorld) finish() {
	if w.moves != nil {
		w.run(0, nameCalls{runRound, checkParents})
		w.settle()
	}
	w.run(0, nameCalls{walkIn(0)})
	w.run(1, nameCalls{walkIn(1)})
	w.settle()
}

func searchNames(sc *nameScenario, fault string) result {
	w := new(nameWorld)
	return w.explore(w, func(trace *strings.Builder) { w.begin(sc, fault, trace) })
}

// TestLeasePause: a directory in which a path has waited for a whole lease lends no names for a
// while, and an upgrade waits for the last lease.
func TestLeasePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lends := func(want bool) nameCall {
			return func(w *nameWorld) {
				if _, timeout := w.ask(0, true); (timeout > 0) != want {
					t.Errorf("after %v the timeout is %v", time.Since(w.began), timeout)
				}
			}
		}
		upgrade := func(w *nameWorld) {
			defer w.names.StopLeases()()
			if w.names.leases.find(nameIn(0)) != nil {
				t.Error("a lease outlasts the stop")
			}
			lends(false)(w)
		}
		r := searchNames(&nameScenario{before: nameCalls{
			walkIn(0), replaceThere(0, 2), walkIn(0), lends(true),
			swapThere, replaceThere(0, 3), walkIn(0), lends(false),
			func(*nameWorld) { time.Sleep(leasePause) }, lends(true), upgrade, lends(true),
		}}, "")
		if r.wrong != "" {
			t.Errorf("%s:\n%s", r.wrong, r.trace)
		}
	})
}
