// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// load is a set of actors and writers of larger files.
type load struct {
	v       *Volume
	actors  []*actor
	writers []*worker
	stop    chan struct{}
	wg      sync.WaitGroup
	slowAt  atomic.Pointer[time.Time] // nil: never

	mu   sync.Mutex
	errs []error // errors that ended actors
}

// begin starts three actors and a writer in directories of the given name.
func begin(v *Volume, name string, seed uint64, mark func() int) *load {
	v.T.Helper()
	l := &load{v: v, stop: make(chan struct{})}
	for i := range 3 {
		a := newActor(filepath.Join(v.Mnt, fmt.Sprintf("%s-%d", name, i)), seed*10+uint64(i), mark)
		if err := a.start(); err != nil {
			v.T.Fatal(err)
		}
		l.actors = append(l.actors, a)
	}
	w := &worker{
		dir: filepath.Join(v.Mnt, name+"-w"), rng: rand.New(rand.NewPCG(seed, 9)), synced: map[string]uint64{},
		gone: map[string]bool{},
	}
	if err := os.Mkdir(w.dir, 0o755); err != nil {
		v.T.Fatal(err)
	}
	l.writers = append(l.writers, w)
	for _, a := range l.actors {
		l.wg.Go(func() { l.ended(a.act(func() bool { return l.goesOn(actorPause) })) })
	}
	for _, w := range l.writers {
		l.wg.Go(func() {
			for i := 0; w.step(i) == nil && l.goesOn(writerPause); i++ {
			}
		})
	}
	return l
}

// These are the pauses between two steps of a load that has slowed down.
const actorPause, writerPause = 50 * time.Millisecond, 250 * time.Millisecond

// hurry lets the load run at full speed for a time, and slowly from then on. So a test that waits
// for a timeout keeps changes under way without taking a processor. Long runs never slow down.
func (l *load) hurry(d time.Duration) {
	if os.Getenv("SCOUTFS_ROUNDS") == "" {
		l.slowAt.Store(new(time.Now().Add(d * Slowness)))
	}
}

// goesOn reports whether the load takes another step, after the pause if it has slowed down.
func (l *load) goesOn(pause time.Duration) bool {
	if at := l.slowAt.Load(); at != nil && time.Now().After(*at) {
		time.Sleep(pause)
	}
	select {
	case <-l.stop:
		return false
	default:
		return true
	}
}

func (l *load) ended(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.errs = append(l.errs, err)
}

// wait waits until all have ended. Errors that say that the mount has ended are expected after a
// crash; all others are failures.
func (l *load) wait() {
	l.v.T.Helper()
	l.wg.Wait()
	for _, err := range l.errs {
		if err != nil && !gone(err) && !cutOff(l.v, err) {
			l.v.T.Errorf("actor: %v", err)
		}
	}
}

// cutOff reports whether an error is the EIO that the kernel returns if a daemon was killed in
// the middle of a reply. The daemon logs every EIO of its own; those are right only if it may not
// write to its devices.
func cutOff(v *Volume, err error) bool {
	if !strings.Contains(err.Error(), syscall.EIO.Error()) {
		return false
	}
	for line := range strings.Lines(v.Log()) {
		if strings.Contains(line, "failed with EIO") && !strings.Contains(line, syscall.EPERM.Error()) {
			return false
		}
	}
	return true
}

// gone reports whether an error says that the mount has ended. ECANCELED is the error of a
// request over io_uring that was on its way to a daemon when that was killed.
func gone(err error) bool {
	text := err.Error()
	for _, e := range []syscall.Errno{
		syscall.ENOTCONN, syscall.ECONNABORTED, syscall.ENODEV, syscall.ESHUTDOWN, syscall.ENOLINK, syscall.EINTR,
		syscall.ECANCELED,
	} {
		if strings.Contains(text, e.Error()) {
			return true
		}
	}
	return false
}

// verify compares everything. acked says that the effects of all completed calls must be there,
// synced or not.
func (l *load) verify(acked bool) {
	l.v.T.Helper()
	for _, a := range l.actors {
		first, last := a.window(-1)
		if acked {
			first = a.acked
		}
		if err := a.verify(first, last, true); err != nil {
			l.v.T.Errorf("%v", err)
		}
	}
	for _, w := range l.writers {
		w.verify(l.v.T)
	}
}

// move makes verify read the files of the load through another mount.
func (l *load) move(to *Volume) {
	for _, a := range l.actors {
		a.dir = to.On(strings.TrimPrefix(a.dir, l.v.Mnt))
	}
	for _, w := range l.writers {
		w.dir = to.On(strings.TrimPrefix(w.dir, l.v.Mnt))
	}
	l.v = to
}

// remove removes the files of the load.
func (l *load) remove() {
	l.v.T.Helper()
	for _, a := range l.actors {
		l.v.Sh("rm -rf " + a.dir)
	}
	for _, w := range l.writers {
		l.v.Sh("rm -rf " + w.dir)
	}
}

func (l *load) done() (n int) {
	for _, a := range l.actors {
		n += a.acked
	}
	return n
}

// TestKillRounds kills the daemon at random moments and verifies the files, also those of earlier
// rounds.
func TestKillRounds(t *testing.T) {
	seed, rng := Seeded(t)
	v := LoopVolume(t).Mount()
	var before []*load
	actions := 0
	for round := range Rounds(t) {
		l := begin(v, fmt.Sprint("r", round), seed+uint64(round), nil)
		time.Sleep(time.Duration(20+rng.IntN(1500)) * time.Millisecond)
		v.Kill()
		l.wait()
		actions += l.done()
		v.Check()
		v.Mount()
		l.verify(false)
		for _, old := range before {
			old.verify(false)
		}
		if before = append(before, l); len(before) > 4 {
			for _, a := range before[0].actors {
				v.Sh("rm -rf " + a.dir)
			}
			before = before[1:]
		}
		if t.Failed() {
			t.Fatalf("in round %d", round)
		}
	}
	v.Umount()
	v.Check()
	t.Logf("campaign: kill -9 under load: seed %d, %d rounds, %d actions", seed, Rounds(t), actions)
}

// TestSignalRounds ends the daemon by signals under load. The mount stays until the programs have
// exited, without an error for them, and the effects of all completed system calls are there
// afterwards.
func TestSignalRounds(t *testing.T) {
	seed, rng := Seeded(t)
	v := LoopVolume(t)
	for round := range max(Rounds(t), 2) {
		sig := []syscall.Signal{unix.SIGTERM, unix.SIGINT}[round%2]
		v.Mount()
		l := begin(v, fmt.Sprint("s", round), seed+uint64(round), nil)
		time.Sleep(time.Duration(20+rng.IntN(1000)) * time.Millisecond)
		pid := v.PID()
		if err := unix.Kill(pid, sig); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Duration(rng.IntN(1000)) * time.Millisecond)
		close(l.stop)
		l.wg.Wait()
		for _, err := range l.errs {
			if err != nil {
				t.Errorf("actor after %v: %v", sig, err)
			}
		}
		WaitGone(t, pid, sig.String())
		v.Check()
		v.Mount()
		l.verify(true)
		v.Umount()
		if t.Failed() {
			t.Fatalf("in round %d", round)
		}
	}
	t.Logf("campaign: SIGTERM and SIGINT under load: seed %d, %d rounds", seed, max(Rounds(t), 2))
}

// waitEnded is wait for a mount that was unmounted: the directories of the actors do not exist
// any more then.
func (l *load) waitEnded() {
	l.v.T.Helper()
	l.wg.Wait()
	for _, err := range l.errs {
		if err != nil && !gone(err) && !strings.Contains(err.Error(), syscall.ENOENT.Error()) {
			l.v.T.Errorf("actor: %v", err)
		}
	}
}

// TestUmountRounds unmounts while programs use the mount: it is busy, or the effects of all
// completed system calls are there at the next mount.
func TestUmountRounds(t *testing.T) {
	seed, rng := Seeded(t)
	v := LoopVolume(t)
	busy := 0
	for round := range Rounds(t) {
		v.Mount()
		l := begin(v, fmt.Sprint("u", round), seed+uint64(round), nil)
		time.Sleep(time.Duration(20+rng.IntN(1000)) * time.Millisecond)
		pid := v.PID()
		stop := time.AfterFunc(2*time.Second, func() { close(l.stop) }) // otherwise the mount may stay busy for ever
		for start := time.Now(); ; time.Sleep(time.Millisecond) {
			out, err := v.Scoutfs("umount", v.Mnt)
			if err == nil {
				break
			}
			if busy++; !strings.Contains(out, "busy") || time.Since(start) > 2*time.Minute {
				t.Fatalf("umount: %v %s", err, out)
			}
		}
		stop.Stop()
		if Running(pid) {
			t.Error("umount returned before the daemon had exited")
		}
		l.waitEnded()
		v.Check()
		v.Mount()
		l.verify(true)
		v.Umount()
		if t.Failed() {
			t.Fatalf("in round %d", round)
		}
	}
	t.Logf("campaign: umount under load: seed %d, %d rounds, busy %d times", seed, Rounds(t), busy)
}
