// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archiverig

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/pipeline"
	"scoutfs/base/syncs"
	"scoutfs/format"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

const lastRuleComment = "# A copy is made when"

// AddRule puts a rule before that for all files.
func (h *Node) AddRule(text string) {
	h.EditPolicy(lastRuleComment, "[[rule]]\n"+text+"\n"+lastRuleComment)
}

// CopyAtOnce lets agents copy files of any age without waiting for more.
func (h *Node) CopyAtOnce() {
	h.EditPolicy(`wait = "5m"`, `wait = "0"`, `"copy1", age = "4m"`, `"copy1"`, `"copy2", age = "4m"`, `"copy2"`)
}

// GoodCopies returns the destinations that have a verified copy of a file as it is.
func (h *Node) GoodCopies(name string) string {
	var list []string
	s := h.Ls(name)
	for _, c := range s.Copies {
		if c.Version == s.Version && c.Verified != 0 && !c.Damaged {
			list = append(list, c.Destination)
		}
	}
	return strings.Join(list, " ")
}

// ExpectFailure runs a command that must fail with a text.
func (h *Node) ExpectFailure(c Command, text string) {
	h.T.Helper()
	if err := FailureOf(h.Attempt(c)); err == nil || !strings.Contains(err.Error(), text) {
		h.T.Fatalf("got %v, want a failure with %q", err, text)
	}
}

// BackUpOnly is runNow without the maintenance, which would heal files and write a dump.
func BackUpOnly(ctx context.Context, a *archive.Archive) (r archive.Report, _ error) {
	err := a.As(ctx, "test", func(own *archive.Parts) error {
		return own.Copier.Backup(ctx, true, (*env.Report)(&r))
	})
	return r, err
}

// The tests in this file count how many calls of one kind wait at once, and how many waits follow
// each other. doc/design/archive.md#the-pipeline turns the counts into rates.

// Bucket makes a store serve ranges in parallel.
var Bucket = simtest.Condition{Traits: objects.Traits{HasRanges: true}}

// Waves is what calls of equal duration have done.
type Waves struct{ Calls, Waits, Widest int }

// gauge gives calls a duration, and counts them.
type gauge struct {
	Duration time.Duration

	mu      sync.Mutex
	running int       // guarded by mu
	free    time.Time // when the last counted wait is over; guarded by mu
	Seen    Waves     // guarded by mu
}

func (g *gauge) wait() {
	g.mu.Lock()
	g.running++
	g.Seen.Calls++
	g.Seen.Widest = max(g.Seen.Widest, g.running)
	if now := time.Now(); !now.Before(g.free) {
		g.Seen.Waits++
		g.free = now.Add(g.Duration)
	}
	g.mu.Unlock()
	time.Sleep(g.Duration - time.Nanosecond)
	g.mu.Lock()
	g.running--
	g.mu.Unlock()
	time.Sleep(time.Nanosecond) // all calls of a wave have left before the next one begins
}

func (g *gauge) isBusy() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.running > 0
}

func (g *gauge) Expect(t *testing.T, what string, want Waves) {
	t.Helper()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.Seen != want {
		t.Errorf("%s: %+v, want %+v", what, g.Seen, want)
	}
}

// Mover is a process with latency on the data device and on the objects of the first store.
type Mover struct {
	*simtest.Process
	Reads, Puts, Gets gauge
	Fetched           atomic.Int64 // the bytes that the gets have asked for
	ExclusiveReads    atomic.Int64 // in the daemon, each of them waits for all others of its file
	PutsBesideGets    atomic.Int64
}

// SlowStore lets the requests of a [Mover] take time.
type SlowStore struct {
	objects.Store
	*Mover
}

type slowVolume struct {
	env.Volume
	*Mover
	witness format.Ino // its reads do not count
}

func (v slowVolume) ReadOnline(ino format.Ino, version uint64, off int64, b []byte) (int, error) {
	v.awaitRead(ino, version)
	return v.Volume.ReadOnline(ino, version, off, b)
}

func (v slowVolume) ReadAndSum(ino format.Ino, version, seen uint64, off int64, b []byte) (int, error) {
	v.awaitRead(ino, version)
	return v.Volume.ReadAndSum(ino, version, seen, off, b)
}

func (v slowVolume) awaitRead(ino format.Ino, version uint64) {
	if ino == v.witness {
		return
	}
	if version != 0 {
		v.ExclusiveReads.Add(1)
	}
	v.Reads.wait()
}

func hasData(key string) bool {
	return strings.HasPrefix(key, destination.ObjectsPrefix) || strings.HasPrefix(key, container.SegmentPrefix)
}

// Open reads a range of an object.
func (s SlowStore) Open(ctx context.Context, key string, off, n int64, opts objects.Options) (io.ReadCloser, error) {
	if hasData(key) {
		s.Fetched.Add(n)
		s.Gets.wait()
	}
	return s.Store.Open(ctx, key, off, n, opts)
}

// Put takes no time for an object that has only names.
func (s SlowStore) Put(ctx context.Context, key string, body io.Reader, size int64, opts objects.Options) error {
	b, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	if hasData(key) && len(b) > 2*Piece {
		halfway := time.AfterFunc(s.Puts.Duration/2, func() {
			if s.Gets.isBusy() {
				s.PutsBesideGets.Add(1)
			}
		})
		defer halfway.Stop()
		s.Puts.wait()
	}
	return s.Store.Put(ctx, key, bytes.NewReader(b), size, opts)
}

// Mover starts a process on a host with that many cores.
func (h *Node) Mover(cores int) *Mover {
	m := &Mover{Process: h.Process()}
	m.Env.Host = &pipeline.Host{Cores: cores}
	m.Reads.Duration = 5 * time.Millisecond
	m.Gets.Duration = 80 * time.Millisecond
	m.Puts.Duration = time.Second
	open := m.Env.OpenStore
	m.Env.OpenStore = func(ctx context.Context, address string, opts objects.Options) (objects.Store, error) {
		s, err := open(ctx, address, opts)
		return SlowStore{s, m}, err
	}
	m.Env.Volume = slowVolume{m.Env.Volume, m, h.Stat(WitnessPath).Ino}
	return m
}

// Run runs a command that must succeed, and must give all memory back.
func (m *Mover) Run(t *testing.T, c Command) *Mover {
	t.Helper()
	if err := FailureOf(RunIn(m.Process, c)); err != nil {
		t.Fatal(err)
	}
	if n := m.Env.Host.Used(); n != 0 {
		t.Errorf("%d bytes of the budget are not free", n)
	}
	return m
}

// SetStreams sets the streams in the policy.
func (h *Node) SetStreams(n int) {
	h.EditPolicy("[destinations]", fmt.Sprintf("[limits]\ncopy1 = { streams = %d }\ncopy2 = { streams = %[1]d }\n"+
		"[destinations]", n))
}

// WithBucket runs a test in which only the first store gets copies, and has ranges.
func WithBucket(t *testing.T, test func(t *testing.T, w *World)) {
	Simulate(t, func(t *testing.T, w *World) {
		OneCopy(w)
		w.Store1.Set(Bucket)
		w.Site.PieceSize = Piece
		test(t, w)
	})
}

// CountTables counts the bytes that are fetched for the table of pieces of a file with a size.
func (m *Mover) CountTables(size int64) *atomic.Int64 {
	n, open := new(atomic.Int64), m.Env.OpenStore
	m.Env.OpenStore = func(ctx context.Context, address string, opts objects.Options) (objects.Store, error) {
		s, err := open(ctx, address, opts)
		return tableCounter{s.(SlowStore), container.PiecesSize(Piece, size), n}, err
	}
	return n
}

type tableCounter struct {
	SlowStore
	size  int64
	bytes *atomic.Int64
}

func (s tableCounter) Open(ctx context.Context, key string, off, n int64, opts objects.Options) (io.ReadCloser, error) {
	if n == s.size {
		s.bytes.Add(n)
	}
	return s.SlowStore.Open(ctx, key, off, n, opts)
}

// SegmentBytes is the size of a segment in tests.
const SegmentBytes = 2 * Piece

// CutFile makes the file "f" of n segments, the last of which is short.
func (w *World) CutFile(n int) []byte {
	w.Site.PieceSize = Piece
	w.EditPolicy(`# segment_size = "16G"`, `segment_size = "16K"`, "\ncopies = ", "\nfixity = \"sha256\"\ncopies = ")
	data := Contents("f", n*SegmentBytes-100)
	w.Write("f", data)
	return data
}

// ExpectSegments counts the segments of a store.
func ExpectSegments(t testing.TB, s *simtest.Store, want int) {
	t.Helper()
	if keys := s.Keys(container.SegmentPrefix); len(keys) != want {
		t.Fatalf("the store has the segments %q, want %d", keys, want)
	}
}

// IsOfSegment reports whether a call does op to a segment.
func IsOfSegment(c simtest.Call, op string) bool {
	return c.Op == op && c.Store == Store1 && strings.HasPrefix(c.Name, container.SegmentPrefix)
}

// Counting runs a command that must succeed, and counts one kind of its calls for segments of
// copy1.
func (h *Node) Counting(op string, c Command) int {
	h.T.Helper()
	var n atomic.Int64
	p := h.Process()
	p.SetHook(func(c simtest.Call, do func() error) error {
		if IsOfSegment(c, op) {
			n.Add(1)
		}
		return do()
	})
	if err := FailureOf(RunIn(p, c)); err != nil {
		h.T.Fatal(err)
	}
	return int(n.Load())
}

// Interrupt runs a command until it would use segment 5 of copy1 or a later one. When all else is
// done, these calls fail, after blow has run.
func (h *Node) Interrupt(op string, c Command, blow func(*simtest.Process)) {
	h.T.Helper()
	p := h.Process()
	p.SetHook(func(c simtest.Call, do func() error) error {
		if _, i := container.ParseSegmentKey(PlainKey(c.Name)); !IsOfSegment(c, op) || i < 5 {
			return do()
		}
		time.Sleep(time.Second)
		blow(p)
		return syscall.ECONNREFUSED
	})
	if FailureOf(RunIn(p, c)) == nil {
		h.T.Fatal("the interrupted command succeeds")
	}
}

// Loads counts how often a cartridge was loaded.
func (w *TapeWorld) Loads() (n int) {
	w.Library.With(func() { n = w.Library.Loads })
	return n
}

// StartCalmAgent starts an agent that looks for changed files only each 15 s. Each look commits,
// which takes most of the processor's time in a long test.
func (w *TapeWorld) StartCalmAgent() {
	p := w.Process()
	p.SetHook(func(c simtest.Call, do func() error) error {
		if c.Op == "StableSeq" {
			syncs.Sleep(p.Ctx, 15*time.Second)
		}
		return do()
	})
	w.StartAgentIn(p)
}

var tarRecipes = [][]string{{"tar", "--xattrs", "--xattrs-include=*", "--acls", "-xpf"}, {"bsdtar", "-xpf"}}

// UnpackAll follows the manual with each program, and calls check with the result.
func UnpackAll(t *testing.T, s *simtest.Store, check func(program, out string)) {
	t.Helper()
	keys, in := s.Keys(destination.ObjectsPrefix), t.TempDir()
	for _, key := range keys {
		if err := os.WriteFile(filepath.Join(in, path.Base(key)), s.Bytes(key), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, recipe := range tarRecipes {
		if _, err := exec.LookPath(recipe[0]); err != nil { // bsdtar comes last
			testenv.Missing(t, "needs %s", recipe[0])
		}
		out := t.TempDir()
		for _, key := range keys {
			c := exec.Command(recipe[0], append(slices.Clone(recipe[1:]), filepath.Join(in, path.Base(key)))...)
			c.Dir = out
			c.Env = []string{"LC_ALL=C.UTF-8"}
			if text, err := c.CombinedOutput(); err != nil {
				t.Fatalf("%s of %s: %v: %s", recipe[0], key, err, text)
			}
		}
		check(recipe[0], out)
	}
}

// NamesBelow returns the paths below a directory of the volume, each directory before its entries.
func NamesBelow(w *World, dir string) (list []string) {
	for _, name := range slices.Sorted(slices.Values(w.List(dir))) {
		if name = path.Join(dir, name); name == container.Dir {
			continue
		}
		if list = append(list, name); w.Stat(name).Mode&unix.S_IFMT == unix.S_IFDIR {
			list = append(list, NamesBelow(w, name)...)
		}
	}
	return list
}

// ExpectUnpacked compares all names of the volume with what tar has made. Only at a path that was a
// directory may an inode have the other name that the manual gives.
func ExpectUnpacked(t *testing.T, w *World, wasDir map[string]bool) {
	t.Helper()
	UnpackAll(t, w.Store1, func(program, out string) {
		t.Helper()
		for _, name := range NamesBelow(w, ".") {
			want, at := w.Stat(name), filepath.Join(out, name)
			kind := want.Mode & unix.S_IFMT
			if other := fmt.Sprintf("%s.~%d~", at, want.Ino); kind != unix.S_IFDIR && wasDir[name] {
				if _, err := os.Lstat(other); err == nil {
					at = other
				}
			}
			var got unix.Stat_t
			if err := unix.Lstat(at, &got); err != nil || got.Mode != want.Mode ||
				os.Geteuid() == 0 && got.Uid != want.UID {
				t.Fatalf("%s: %q has mode %o and user %d (%v), want %o and %d", program, name, got.Mode, got.Uid, err,
					want.Mode, want.UID)
			}
			switch kind {
			case unix.S_IFLNK:
				if target, _ := os.Readlink(at); target != w.Readlink(name) {
					t.Fatalf("%s: %q points to %q", program, name, target)
				}
			case unix.S_IFREG:
				if data, err := os.ReadFile(at); err != nil || !bytes.Equal(data, w.Read(name)) {
					t.Fatalf("%s: %q has %.20q (%v), want %.20q", program, name, data, err, w.Read(name))
				}
			}
		}
	})
}

// RunLater runs commands so that the names of their objects come after all others.
func RunLater(w *World, commands ...Command) (r archive.Report) {
	w.T.Helper()
	for _, c := range commands {
		time.Sleep(time.Second)
		r = w.Run(c)
	}
	return r
}
