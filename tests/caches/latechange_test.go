// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// starve makes a call on a thread that hardly gets a processor until finish is called.
func starve(t *testing.T, call func() error) (finish func()) {
	var all, one unix.CPUSet
	NoError(t, "get the processors", unix.SchedGetaffinity(0, &all))
	for cpu := 0; one.Count() == 0; cpu++ {
		if all.IsSet(cpu) {
			one.Set(cpu)
		}
	}
	pin := func() {
		runtime.LockOSThread() // the thread ends with its goroutine
		NoError(t, "choose a processor", unix.SchedSetaffinity(0, &one))
	}
	pinOnce := sync.OnceFunc(pin)
	stop := keepDoing(func() bool { pinOnce(); return true })
	var wg sync.WaitGroup
	wg.Go(func() {
		pin()
		NoError(t, "lower the priority", unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_IDLE}, 0))
		err := call()
		NoError(t, "the slow call", errors.Join(unix.SchedSetAttr(0, new(unix.SchedAttr), 0), err))
	})
	return func() {
		stop()
		wg.Wait()
	}
}

// TestLateReplyToChange: a thread takes the reply to its change after another mount has changed the
// file again.
func TestLateReplyToChange(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(8)) // the two threads of starve must not hold up this one
	nodes := NewCluster(t, 2, "lock_turn_ms=0")
	path := nodes[0].On("f")
	here := int(openLog(t, path, os.O_RDONLY|os.O_CREATE).Fd())
	there := int(openLog(t, nodes[1].On("f"), os.O_RDONLY).Fd())
	stat := func(fd int) (st unix.Stat_t) {
		NoError(t, "fstat", unix.Fstat(fd, &st))
		return st
	}
	round := 0
	for name, call := range map[string]func() error{
		"chown": func() error { return unix.Fchown(here, -1, round) },
		"link":  func() error { return unix.Link(path, fmt.Sprint(path, round)) },
	} {
		for range 10 * Rounds(t) {
			round++
			before := stat(there)
			finish := starve(t, call)
			for stat(there) == before && !t.Failed() {
				time.Sleep(100 * time.Microsecond)
			}
			NoError(t, "chown", unix.Fchown(there, round, -1))
			finish()
			if got := stat(here).Uid; got != uint32(round) {
				t.Errorf("after a slow %s the owner is %d, want %d", name, got, round)
			}
		}
	}
}
