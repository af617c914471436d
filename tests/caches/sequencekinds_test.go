// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"math/rand/v2"
	"testing"

	. "scoutfs/tests/harness"
)

// stepPicker chooses the steps of one sequence.
type stepPicker struct {
	*rand.Rand
	overlaps, releases, fills bool

	user    int
	planned []step
}

func anyOf[T any](p *stepPicker, list ...T) T { return list[p.IntN(len(list))] }

// pick returns a step that is valid for a file of a size.
func (p *stepPicker) pick(size int) step {
	if p.IntN(3) == 0 {
		p.user = p.IntN(fileUsers)
	}
	switch dice := p.IntN(100); {
	case len(p.planned) > 0:
	case dice < 14 && p.releases:
		p.planRelease(size)
	case dice >= 88 && p.fills:
		return alone(p.spaceCalls(p.user)...)
	case dice%2 == 0 && p.overlaps && size > 1:
		return p.overlap(size)
	default:
		return alone(p.call(size))
	}
	next := p.planned[0]
	p.planned = p.planned[1:]
	return next
}

// planRelease often closes the file first, since a release may refuse a file that can be written.
func (p *stepPicker) planRelease(size int) {
	if p.IntN(3) > 0 {
		var closes []fileCall
		for user := range fileUsers {
			verb := anyOf(p, "close", "close", "close", "close", "close", "msync")
			closes = append(closes, fileCall{user: user, verb: verb, handle: rdwr})
		}
		p.planned = append(p.planned, alone(closes...))
	}
	p.planned = append(p.planned, alone(fileCall{user: p.IntN(2), verb: "release"}))
	off := p.IntN(max(1, size))
	for _, c := range []fileCall{{p.user, "read", rdonly, off, 1}, {p.user, "poke", rdwr, off, 1}} {
		if size > 0 && p.IntN(2) == 0 { // only this page needs to be online
			p.planned = append(p.planned, alone(c))
		}
	}
}

// spaceCalls take the space away, or give some back. Each mount has blocks that only it can use.
func (p *stepPicker) spaceCalls(user int) []fileCall {
	both := func(verb string, n int) []fileCall {
		return []fileCall{{user: user, verb: verb, n: n}, {user: user ^ 1, verb: verb, n: n}}[:anyOf(p, 1, 2, 2, 2)]
	}
	if p.IntN(2) == 0 {
		return both("fill", 0)
	}
	return both("free", anyOf(p, PageSize, 3*PageSize, tightSize/8))
}

// call returns one of the calls of [TestSequences], or a variant of it.
func (p *stepPicker) call(size int) fileCall {
	c := randomFileCall(p.Rand, p.user, size)
	variants := map[string][]string{
		"store": {"store", "poke", "poke"},
		"load":  {"load", "peek", "skim"},
		"read":  {"read", "skim"},
		"msync": {"msync", "flush", "evict"},
		"stat":  {"stat", "lookup", "list"},
	}
	if verbs := variants[c.verb]; verbs != nil {
		c.verb = anyOf(p, verbs...)
	}
	if c.verb == "punch" && p.IntN(2) == 0 { // a true hole
		c.off -= c.off % PageSize
		c.n = anyOf(p, 1, 1, 2) * PageSize
	}
	if c.verb == "truncate" && p.IntN(4) == 0 {
		c.off = p.IntN(mappedBytes)
	}
	return c
}

// overlap splits the file in three parts, most often inside of its last page. One program changes
// the last part and the size, two others use the other parts, and a fourth one watches.
func (p *stepPicker) overlap(size int) step {
	upper := max(1, size-p.IntN(anyOf(p, 100, 1000, size)))
	lower := max(0, upper-1-p.IntN(anyOf(p, 100, 1000, size)))
	users := p.Perm(fileUsers)
	s := step{least: upper, busy: p.IntN(3) > 0}
	s.lanes = [][]fileCall{p.changesBehind(users[0], upper), p.callsIn(users[1], lower, upper)}
	if s.busy {
		s.lanes[1] = append(s.lanes[1], fileCall{users[1], "poke", rdwr, upper - 1, 1})
	}
	if lower > 0 && p.IntN(2) == 0 {
		s.lanes = append(s.lanes, p.callsIn(users[2], 0, lower))
	}
	watcher := []fileCall{{user: users[3], verb: anyOf(p, sizeVerbs...), handle: rdonly}}
	if dice := p.IntN(10); dice < 2 && p.releases {
		watcher[0].verb = "release"
	} else if dice == 2 && p.fills {
		watcher = p.spaceCalls(users[3])
	}
	s.lanes = append(s.lanes, watcher)
	return s
}

// changesBehind returns two or three calls that leave the bytes before an offset alone.
func (p *stepPicker) changesBehind(user, start int) (calls []fileCall) {
	if p.IntN(3) == 0 { // the kernel may clear its page too late for these
		erase := fileCall{user, anyOf(p, "truncate", "truncate", "punch"), rdwr, start + p.IntN(50), 100}
		write := fileCall{user, "write", anyOf(p, appender, rdwr), erase.off, 1 + p.IntN(500)}
		return anyOf(p, []fileCall{write, erase, write}, []fileCall{erase, write, erase})
	}
	for i := range 2 + p.IntN(2) {
		reach := anyOf(p, 100, 1000, 2*PageSize)
		c := fileCall{user, "write", appender, min(start+p.IntN(reach), mappedBytes), 1 + p.IntN(reach)}
		switch dice := p.IntN(10); {
		case dice < 2 || i == 0 && dice < 6:
			c.verb = "truncate"
			c.off = anyOf(p, start, c.off)
		case dice < 7:
			c.handle = anyOf(p, appender, appender, rdwr, creator)
		default:
			c.verb = p.known(anyOf(p, "allocate", "zero", "punch", "read", "fsync"))
			c.handle = rdwr
		}
		calls = append(calls, c)
	}
	return calls
}

// callsIn returns calls that touch only a range of the file.
func (p *stepPicker) callsIn(user, start, end int) (calls []fileCall) {
	for range 1 + p.IntN(5) {
		verb := anyOf(p, "poke", "poke", "poke", "poke", "store", "peek", "read", "skim", "write", "punch", "zero",
			"flush", "msync", "close")
		off := start + p.IntN(end-start)
		calls = append(calls, fileCall{user, p.known(verb), rdwr, off, 1 + p.IntN(min(end-off, anyOf(p, 8, end)))})
	}
	return calls
}

// known replaces ZERO_RANGE where FUSE lacks it.
func (p *stepPicker) known(verb string) string {
	if verb == "zero" && KernelBefore(5, 13) {
		return "punch"
	}
	return verb
}

func (p stepPicker) with(r *rand.Rand) func(size int) step {
	p.Rand = r
	if p.releases { // a file of one page cannot be partly offline
		p.planned = append(p.planned, alone(fileCall{1, "write", appender, 0, PageSize}))
	}
	if p.fills {
		p.planned = append(p.planned, alone(fileCall{user: 1, verb: "fill"}, fileCall{user: 0, verb: "fill"}))
	}
	return p.pick
}

// TestSequencesOverlap has calls that overlap, but whose results have one right answer. Only a call
// that asks for the size beside changes may see any of their sizes.
func TestSequencesOverlap(t *testing.T) {
	forHostPairs(t, func(t *testing.T, p hostPair) {
		sequencesIn(t, p).compare(10, 16, stepPicker{overlaps: true}.with)
	}, "pagecache", "nopagecache", NoTurns, loneMount)
}

// TestSequencesWithReleases has both mounts release the file, and recall it block by block.
func TestSequencesWithReleases(t *testing.T) {
	AllowWaitingFaults(t)
	for _, option := range []string{"pagecache", "nopagecache"} {
		t.Run(option, func(t *testing.T) {
			s := newSequences(t, option)
			s.stager = newStager(t, s.nodes)
			s.compare(15, 24, stepPicker{releases: true, overlaps: option == "nopagecache"}.with)
		})
	}
}

// TestSequencesWithoutSpace has both mounts fill a volume or a project. A call may then do only a
// part, and ext4 repeats that part. So whatever has not failed must be in the file.
func TestSequencesWithoutSpace(t *testing.T) {
	forTightPlaces(t, func(t *testing.T, p tightPlace) {
		s := sequencesIn(t, p.hostPair)
		s.tight = &p
		count := 2 // a volume takes long to fill
		if p.project {
			count = 6
		}
		s.compare(count, 40, stepPicker{fills: true}.with)
	})
}

// TestSequencesOfAllKinds has all of that at once. It fills a project, in which a recall has room.
func TestSequencesOfAllKinds(t *testing.T) {
	AllowWaitingFaults(t)
	p := newTightPlace(t, true, "")
	s := sequencesIn(t, p.hostPair)
	s.tight = &p
	s.stager = newStager(t, s.nodes)
	s.compare(10, 32, stepPicker{overlaps: true, releases: true, fills: true}.with)
}
