// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package jobs

import (
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"testing"
)

// Thread n belongs to the group n/10 of the session n/100. These numbers are no processes.
const firstThread = 10_000_000

func jobOfNumber(thread int32) Job { return Job{Session: thread / 100, Group: thread / 10} }

func open(t *testing.T, o Options) *Table {
	t.Helper()
	o.Log = slog.New(slog.DiscardHandler)
	table, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	table.jobOf = jobOfNumber
	t.Cleanup(func() { table.file.Close() })
	return table
}

// model says what the sessions have to lose, without records and slots.
type model struct {
	seq       uint64
	changed   map[int32]bool // by session
	hasStores bool
	holds     map[Hold]int32
	lost      map[int32]bool
}

func (m *model) commit() {
	m.seq++
	m.changed, m.hasStores = map[int32]bool{}, false
}

// After any calls, crashes and upgrades, exactly the sessions that have lost something are refused.
func TestAgainstModel(t *testing.T) {
	const sessions = 6
	random, o := rand.New(rand.NewPCG(1, 2)), Options{Path: filepath.Join(t.TempDir(), "jobs")}
	table := open(t, o)
	m := &model{seq: 1, changed: map[int32]bool{}, holds: map[Hold]int32{}, lost: map[int32]bool{}}
	for step := range 3000 {
		thread := firstThread + random.Int32N(sessions)*100 + random.Int32N(3)*10 + random.Int32N(2)
		session, hold := thread/100, Hold{Handle: random.Uint64N(3), IsLock: random.IntN(2) == 0}
		holder, isHeld := m.holds[hold]
		switch n := random.IntN(40); {
		case n < 10:
			table.NoteChange(thread, m.seq)
			m.changed[session] = true
		case n < 12:
			table.NoteStores(m.seq)
			m.hasStores = true
		case n < 16 && !isHeld:
			table.Hold(thread, hold)
			m.holds[hold] = session
		case n < 26:
			table.Release(hold)
			m.changed[holder] = m.changed[holder] || isHeld && !hold.IsLock && m.hasStores
			delete(m.holds, hold)
		case n < 32:
			table.NoteCommit(m.seq)
			m.commit()
		case n < 38:
			if table.Resume(session) != m.lost[session] {
				t.Fatalf("step %d: Resume is wrong about session %d", step, session)
			}
			delete(m.lost, session)
		case n < 39:
			table.NoteCommit(m.seq)
			m.commit()
			table = open(t, Options{Path: o.Path, IsUpgrade: true, Holds: table.Holds()})
		default:
			table = open(t, o)
			for session, hasChanged := range m.changed {
				m.lost[session] = m.lost[session] || hasChanged
			}
			for _, session := range m.holds {
				m.lost[session] = true
			}
			clear(m.holds)
			m.commit()
		}
		for i := range int32(sessions) {
			thread := firstThread + i*100 + 90 // of a new group
			if got, want := table.Refuses(thread), m.lost[thread/100]; got != want {
				t.Fatalf("step %d: session %d is refused: %v, want %v", step, thread/100, got, want)
			}
		}
	}
}

// The mount command goes on, and so does its shell. A job in the background of that shell does not.
func TestSessionOfMounter(t *testing.T) {
	const mounter, background, next = firstThread, firstThread + 10, firstThread + 20
	o := Options{Path: filepath.Join(t.TempDir(), "jobs"), Mounter: jobOfNumber(mounter)}
	table := open(t, o)
	table.NoteChange(mounter, 1)
	table.NoteChange(background, 1)
	table = open(t, o)
	for thread, want := range map[int32]bool{mounter: false, background + 1: true, next: false} {
		if table.Refuses(thread) != want {
			t.Errorf("thread %d is refused: %v", thread, !want)
		}
	}
}

func TestFileOfAnotherVolume(t *testing.T) {
	o := Options{Path: filepath.Join(t.TempDir(), "jobs")}
	open(t, o).NoteChange(firstThread, 1)
	o.Fsid++
	if open(t, o).HasLost() {
		t.Error("a job is refused for what it has lost on another volume")
	}
}

// A thread costs one look at its job for each transaction.
func TestFurtherChangesAreFree(t *testing.T) {
	table, looks := open(t, Options{Path: filepath.Join(t.TempDir(), "jobs")}), 0
	table.jobOf = func(thread int32) Job { looks++; return jobOfNumber(thread) }
	for seq := range uint64(3) {
		allocations := testing.AllocsPerRun(100, func() {
			table.Refuses(firstThread)
			table.NoteChange(firstThread, seq+1)
		})
		if allocations != 0 {
			t.Errorf("a change takes %v allocations", allocations)
		}
		table.NoteCommit(seq + 1)
	}
	if looks != 3 {
		t.Errorf("three transactions have taken %d looks", looks)
	}
}

// Without its file, a table would let the jobs go on that the next crash harms.
func TestOpenNeedsItsFile(t *testing.T) {
	o := Options{Path: filepath.Join(t.TempDir(), "missing", "jobs"), Log: slog.New(slog.DiscardHandler)}
	if _, err := Open(o); err == nil {
		t.Error("a new mount starts without the file")
	}
	o.IsUpgrade = true
	if _, err := Open(o); err != nil {
		t.Errorf("an upgrade fails: %v", err)
	}
}

// A run directory that fills up later takes no record away.
func TestRecordsNeedNoSpace(t *testing.T) {
	table := open(t, Options{Path: filepath.Join(t.TempDir(), "jobs")})
	for n := range int32(4094) {
		table.NoteChange(firstThread+n*100, 1)
	}
	if info, err := table.file.Stat(); err != nil || info.Size() != leastSize || table.slots != 4094 {
		t.Errorf("%d records have changed the size of the file: %v, %v", table.slots, info, err)
	}
}
