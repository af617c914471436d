// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// fileUsers is the number of programs, of which each host has half.
const fileUsers = 4

// step is a part of a sequence. Its lanes run at the same time, and the calls of a lane one after
// the other. Each lane has its own program and its own bytes, and only the first one may change the
// size. So ext4 can run the lanes one after the other, and must have the same results.
type step struct {
	lanes [][]fileCall
	busy  bool // the other lanes repeat their last call until the first one ends
	least int  // the lanes are apart only in a file of this size or more
}

func alone(calls ...fileCall) step { return step{lanes: [][]fileCall{calls}} }

func (s step) has(verb string) bool {
	return slices.ContainsFunc(slices.Concat(s.lanes...), func(c fileCall) bool { return c.verb == verb })
}

func scriptText(script []step) string {
	var lines []string
	for _, s := range script {
		var lanes []string
		for _, lane := range s.lanes {
			lanes = append(lanes, strings.Trim(fmt.Sprint(lane), "[]"))
		}
		beside := "\n  beside "
		if s.busy {
			beside += "busy "
		}
		lines = append(lines, strings.Join(lanes, beside))
	}
	return strings.Join(lines, "\n")
}

// errInvalid says that a sequence makes no sense, as can happen when it is shortened.
var errInvalid = errors.New("invalid on ext4")

// sequences plays calls on two mounts and on ext4.
type sequences struct {
	t *testing.T
	hostPair
	local    string
	carriers [fileUsers]memory
	tight    *tightPlace // if calls may lack space
	stager   *stager     // if the file may be released
	files    int

	// These count for the report.
	overlapping, repeated, refused, unread atomic.Int64
}

func newSequences(t *testing.T, options string) *sequences {
	nodes := NewCluster(t, 2, options)
	return sequencesIn(t, hostPair{nodes[0].Mnt, nodes[1].Mnt, nodes})
}

func sequencesIn(t *testing.T, p hostPair) *sequences {
	s := &sequences{t: t, hostPair: p, local: LocalFS(t)}
	for i := range s.carriers {
		fd, err := unix.MemfdCreate("carrier", unix.MFD_CLOEXEC)
		MustSucceed(t, "memfd_create", err)
		t.Cleanup(func() { unix.Close(fd) })
		s.carriers[i] = memory(fd)
	}
	return s
}

// compare plays count random sequences in each round. It shortens the first ones that differ.
func (s *sequences) compare(count, steps int, picker func(*rand.Rand) func(size int) step) {
	t := s.t
	first, _ := Seeded(t)
	count = max(1, count*Rounds(t)/int(Slowness))
	wrong := 0
	for i := range uint64(count) {
		r := rand.New(rand.NewPCG(first+i, 0))
		pick := picker(r)
		Within(t, s.nodes, Limit, func() {
			script, err := s.play(steps, func(i, size int) step {
				if i == 0 {
					return alone(fileCall{0, "write", creator, 0, 1 + r.IntN(2*PageSize)})
				}
				return pick(min(size, mappedBytes))
			})
			if err == nil {
				return
			}
			if wrong++; wrong <= 3 {
				script, err = s.shorten(script, err)
				t.Errorf("SEED=%d: %v, after:\n%s", first+i, err, scriptText(script))
			}
		})
	}
	t.Logf("campaign: %s: %d of %d sequences of %d steps differ from ext4; "+
		"%d calls overlapped, %d lacked space, %d reads too, %d were repeated after EINTR%s",
		t.Name(), wrong, count, steps, s.overlapping.Load(), s.refused.Load(), s.unread.Load(), s.repeated.Load(),
		s.stager.summary())
}

// shorten leaves out each step and each lane without which the sequence still fails.
func (s *sequences) shorten(script []step, failure error) ([]step, error) {
	end := time.Now().Add(Limit / 8)
	try := func(shorter []step) {
		if time.Now().After(end) {
			return
		}
		played, err := s.play(len(shorter), func(i, _ int) step { return shorter[i] })
		if err != nil && !errors.Is(err, errInvalid) {
			script, failure = played, err
		}
	}
	for range 3 { // a race does not fail each time
		for i := len(script) - 1; i > 0; i = min(i, len(script)) - 1 {
			try(slices.Delete(slices.Clone(script), i, i+1))
			for lane := fileUsers - 1; lane >= 0 && i < len(script); lane-- {
				if lanes := script[i].lanes; len(lanes) > max(1, lane) {
					shorter := slices.Clone(script)
					shorter[i].lanes = slices.Delete(slices.Clone(lanes), lane, lane+1)
					try(shorter)
				}
			}
		}
	}
	return script, failure
}

// game is one sequence, with its file on the volume and on ext4.
type game struct {
	*sequences
	ours, local []*fileUser
	calls       int
	before      []byte // the file before this step
	erases      bool   // the step can turn a page into a hole
}

// play makes the steps that next returns for the size of the file, and then compares the files.
func (s *sequences) play(steps int, next func(i, size int) step) (script []step, err error) {
	s.files++
	g := &game{sequences: s}
	for i, carrier := range s.carriers {
		user := func(dir string) *fileUser {
			return &fileUser{path: filepath.Join(dir, fmt.Sprint(s.files)), handles: map[int]int{}, carrier: carrier}
		}
		g.ours = append(g.ours, user([]string{s.here, s.there}[i%2]))
		g.local = append(g.local, user(s.local))
	}
	if s.tight != nil { // each sequence begins with space
		err = errors.Join(s.tight.free(0, tightSize/8), s.tight.free(1, tightSize/8))
	}
	for i := 0; i < steps && err == nil; i++ {
		script = append(script, next(i, g.size()))
		err = g.step(script[i])
	}
	if err == nil {
		err = g.compareFiles()
	}
	for _, u := range slices.Concat(g.ours, g.local) {
		err = errors.Join(err, u.close())
	}
	err = errors.Join(err, s.stager.forget())
	NoError(s.t, "remove", errors.Join(os.Remove(g.ours[0].path), os.Remove(g.local[0].path)))
	return script, err
}

// size returns the size on ext4.
func (g *game) size() int {
	var st unix.Stat_t
	_ = unix.Stat(g.local[0].path, &st) // the first call creates the file
	return int(st.Size)
}

// compareFiles has each host read what it has cached, what it keeps after a close, and what is
// stored.
func (g *game) compareFiles() error {
	for _, verb := range []string{"read", "close", "read"} {
		for user := range fileUsers {
			if err := g.step(alone(fileCall{user, verb, rdonly, 0, mappedBytes})); err != nil {
				return fmt.Errorf("at the end: %w", err)
			}
		}
	}
	want, err := os.ReadFile(g.local[0].path)
	got, ourErr := storedBytes(g.ours[1].path)
	if err := errors.Join(err, ourErr, difference(got, want)); err != nil {
		return fmt.Errorf("the stored file: %w", err)
	}
	return nil
}

// step makes the calls on the volume, and then on ext4.
func (g *game) step(s step) error {
	g.before, _ = os.ReadFile(g.local[0].path) // the first call creates the file
	g.erases = s.has("punch") || s.has("zero") || s.has("truncate")
	sizes := []int{len(g.before)}
	if sizes[0] < s.least {
		return errInvalid
	}
	if err := g.stager.prepare(s, g.ours[0].path, g.before); err != nil {
		return err
	}
	for lane, results := range g.runLanes(s) {
		for _, r := range results {
			if err := g.judge(r, sizes); err != nil {
				return fmt.Errorf("%v: %w", r.call, err)
			}
			if lane == 0 {
				sizes = append(sizes, g.size())
			}
		}
	}
	return nil
}

// callResult is a call on the volume, with the value that it writes.
type callResult struct {
	call  fileCall
	value byte
	outcome
}

func (g *game) runLanes(s step) [][]callResult {
	results := make([][]callResult, len(s.lanes))
	overlaps := len(s.lanes) > 1
	var lanes sync.WaitGroup
	var firstEnded atomic.Bool
	for lane, calls := range s.lanes {
		before := g.calls
		g.calls += len(calls)
		lanes.Go(func() {
			last := len(calls) - 1
			repeats := s.busy && lane > 0 && !slices.Contains(hostVerbs, calls[last].verb)
			for i := 0; i <= last || repeats && !firstEnded.Load(); i++ {
				if overlaps {
					g.overlapping.Add(1)
					pauseUpTo([]time.Duration{50, 500, 2000}[rand.N(3)] * time.Microsecond)
				}
				c, value := calls[min(i, last)], byte(1+(before+min(i, last))%255)
				results[lane] = append(results[lane], callResult{c, value, g.onVolume(c, value, overlaps)})
			}
			if lane == 0 {
				firstEnded.Store(true)
			}
		})
	}
	lanes.Wait()
	return results
}

// hostVerbs change nothing that a program sees of the file, so ext4 leaves them out.
var hostVerbs = []string{"release", "fill", "free"}

func (g *game) onVolume(c fileCall, value byte, overlaps bool) outcome {
	switch c.verb {
	case "release":
		return outcome{err: g.stager.release(c.user % 2)}
	case "fill":
		return outcome{err: g.tight.fill(c.user % 2)}
	case "free":
		return outcome{err: g.tight.free(c.user%2, c.n)}
	}
	u := g.ours[c.user]
	o := u.do(c, value)
	// A signal of the Go runtime ends a wait for a recall. A write may also fail so while another
	// mount truncates the file: see doc/reference/limits.md.
	mayRepeat := g.stager != nil || overlaps && c.verb == "write"
	for tries := 0; mayRepeat && o.err == unix.EINTR && tries < 3; tries++ {
		g.repeated.Add(1)
		o = u.do(c, value)
	}
	if g.tight != nil && isShortage(o.err) && (c.verb == "allocate" || c.verb == "zero") {
		g.refused.Add(1)
		o.err = u.finishWithoutSpace(c)
	}
	return o
}

// finishWithoutSpace gives the file the contents that a failed fallocate should have given it.
func (u *fileUser) finishWithoutSpace(c fileCall) (err error) {
	if learn(u.handles[c.handle]) < c.off+c.n {
		err = unix.Ftruncate(u.handles[c.handle], int64(c.off+c.n))
	}
	if c.verb == "zero" && err == nil {
		c.verb = "punch"
		err = u.do(c, 1).err
	}
	return err
}

// judge repeats on ext4 as much of a call as the volume has done, and compares the results. The
// file has had some sizes during the step.
func (g *game) judge(r callResult, sizes []int) error {
	c, got := r.call, r.outcome
	if slices.Contains(hostVerbs, c.verb) {
		return got.err
	}
	if g.lacksSpace(c, got) {
		g.refused.Add(1)
		c.n, got.err = got.done, nil
	}
	want := g.local[c.user].do(c, r.value)
	if g.readLacksSpace(c, got, want) {
		g.unread.Add(1)
		got.err = nil
		want.read = want.read[:len(got.read)]
	}
	switch {
	case want.err != nil:
		return fmt.Errorf("%w: %w", errInvalid, want.err)
	case got.err != nil:
		return got.err
	case got.done != want.done:
		return fmt.Errorf("%d bytes are done, and %d on ext4", got.done, want.done)
	case slices.Contains(sizeVerbs, c.verb) && !wasSize(got.size, sizes):
		return fmt.Errorf("the size is %d, and on ext4 it was %d", got.size, sizes)
	}
	return difference(got.read, want.read)
}

// wasSize reports whether a call could see a size. A write raises the size page by page.
func wasSize(size int, sizes []int) bool {
	return slices.Contains(sizes, size) || size%PageSize == 0 && slices.Min(sizes) < size && size < slices.Max(sizes)
}

// lacksSpace reports whether a call has stopped as it may without space. An access to a mapping may
// do so only at a page that can be a hole.
func (g *game) lacksSpace(c fileCall, got outcome) bool {
	if g.tight == nil || got.done == c.n {
		return false
	}
	if c.verb == "write" {
		return got.err == nil || isShortage(got.err)
	}
	if got.err != ErrBus && got.err != unix.EFAULT {
		return false
	}
	return c.off+c.n <= len(g.before) && g.canBeHole(c.off+got.done)
}

// readLacksSpace reports whether a read has stopped at a hole. A mapping could store to the cached
// page, which therefore needs a block. Only a full volume can refuse that: see
// doc/reference/limits.md.
func (g *game) readLacksSpace(c fileCall, got, want outcome) bool {
	stopped := isShortage(got.err) || got.err == nil && len(got.read) > 0 && len(got.read) < len(want.read)
	mayStop := g.tight != nil && !g.tight.project && (c.verb == "read" || c.verb == "skim")
	return mayStop && stopped && g.canBeHole(c.off+len(got.read))
}

func (g *game) canBeHole(off int) bool {
	start := off / PageSize * PageSize
	page := g.before[min(start, len(g.before)):min(start+PageSize, len(g.before))]
	return g.erases || bytes.Count(page, []byte{0}) == len(page)
}
