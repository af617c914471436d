// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/cluster/lock"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/txn"
)

// In these tests a commit takes commitTime of fake time, and a program needs callTime for a call.
const (
	commitTime = 10 * time.Millisecond
	callTime   = 99 * time.Microsecond
)

// gatherTest runs a test on a mount whose commits take commitTime.
func gatherTest(t *testing.T, test func(t *testing.T, m *mount)) {
	synctest.Test(t, func(t *testing.T) {
		m := newMount(t, newDisks(t), options{})
		synctest.Wait() // fake time would stand still while the first request for a merge waits for the server
		m.c.server.before = func(call string) error {
			if call == "commit" {
				time.Sleep(commitTime)
			}
			return nil
		}
		test(t, m)
		m.close()
	})
}

// touch changes the total of a program, which needs no read.
func (m *mount) touch(program uint64) {
	lk := m.lock(lock.Totl(), format.LockWriteOnly)
	key := format.KeyTotl(0, 0, program)
	m.do(func(tx *txn.Tx) error { return tx.Delta(lk, &key, 1, 1) })
	m.locks.Release(lk, format.LockWriteOnly, m.engine.Seq())
}

// syncLoop changes and syncs n times, and returns how long that has taken.
func (m *mount) syncLoop(program uint64, n int) time.Duration {
	start := time.Now()
	for range n {
		m.touch(program)
		m.sync()
	}
	return time.Since(start)
}

// busyWriter starts a program that never syncs. stop ends it, and returns the number of its calls.
func (m *mount) busyWriter() (stop func() int) {
	var isDone atomic.Bool
	calls := make(chan int)
	go func() {
		n := 0
		for ; !isDone.Load(); n++ {
			time.Sleep(callTime)
			m.touch(1000)
		}
		calls <- n
	}()
	return func() int {
		isDone.Store(true)
		return <-calls
	}
}

func TestLoneSyncIsNotDelayed(t *testing.T) {
	gatherTest(t, func(t *testing.T, m *mount) {
		if took := m.syncLoop(1, 20); took != 20*commitTime {
			t.Errorf("20 commits of %v have taken %v", commitTime, took)
		}
	})
}

func TestWriterGetsHalfOfTimeBesideSyncs(t *testing.T) {
	gatherTest(t, func(t *testing.T, m *mount) {
		stop := m.busyWriter()
		took := m.syncLoop(1, 21)
		calls := stop()
		if want := (1 + 2*20) * commitTime; took != want {
			t.Errorf("the loop has taken %v, want %v", took, want)
		}
		const inOneDelay = int(commitTime/callTime) + 1
		if calls/inOneDelay != 20 {
			t.Errorf("the writer has made %d calls, want those of 20 delays with %d each", calls, inOneDelay)
		}
	})
}

// The threads need different times before they sync, so the first could have a commit for itself.
func TestThreadsShareCommit(t *testing.T) {
	gatherTest(t, func(t *testing.T, m *mount) {
		var threads sync.WaitGroup
		start := time.Now()
		for i := range uint64(8) {
			threads.Go(func() {
				for range 20 {
					time.Sleep(time.Duration(i+1) * callTime)
					m.touch(i)
					m.sync()
				}
			})
		}
		threads.Wait()
		// The first thread is alone in the first commit, and therefore absent from the last one.
		// Only that one waits for its timer.
		if n := m.engine.Metrics().Commits; n != 21 {
			t.Errorf("%d commits, want 21", n)
		}
		if waits := time.Since(start) / commitTime; waits != 23 {
			t.Errorf("the threads have needed the time of %d commits, want 23", waits)
		}
	})
}

func TestRevocationDoesNotWaitForGathering(t *testing.T) {
	gatherTest(t, func(t *testing.T, m *mount) {
		stop := m.busyWriter()
		m.syncLoop(1, 3)
		key := format.KeyInode(5)
		lk := m.lock(rangeOf(key), format.LockWrite)
		m.do(func(tx *txn.Tx) error { return tx.Create(lk, &key, []byte("x")) })
		var loop sync.WaitGroup
		loop.Go(m.sync)
		time.Sleep(commitTime / 10)
		start := time.Now()
		if err := m.engine.Revoke(lk, format.LockWrite, format.LockRead, m.engine.Seq()); err != nil {
			t.Error(err)
		}
		if took := time.Since(start); took != commitTime {
			t.Errorf("the revocation has taken %v, want %v", took, commitTime)
		}
		loop.Wait()
		stop()
		m.do(func(tx *txn.Tx) error { return tx.Delete(lk, &key) })
		m.locks.Release(lk, format.LockWrite, m.engine.Seq())
	})
}

func TestHurryEndsGathering(t *testing.T) {
	gatherTest(t, func(t *testing.T, m *mount) {
		stop := m.busyWriter()
		defer stop()
		m.syncLoop(1, 3)
		var hurried sync.WaitGroup
		hurried.Go(func() {
			time.Sleep(commitTime / 10)
			defer m.engine.Hurry()()
			time.Sleep(5 * commitTime)
		})
		if took, want := m.syncLoop(1, 3), 3*commitTime+commitTime/10; took != want {
			t.Errorf("three commits have taken %v, want %v", took, want)
		}
		hurried.Wait()
	})
}

// One operation waits during each commit and does not come back, as the deletion after an unlink.
func TestUselessDelaysBecomeRare(t *testing.T) {
	gatherTest(t, func(t *testing.T, m *mount) {
		var background sync.WaitGroup
		m.c.disks.data.SetFault(func(simdisk.FaultOp) error { // each commit flushes the data device
			background.Go(func() { m.touch(2) })
			return nil
		})
		took := m.syncLoop(1, 130)
		m.c.disks.data.SetFault(nil)
		if delays := took/commitTime - 130; delays != 8 {
			t.Errorf("130 commits were delayed %d times, want 8", delays)
		}
		background.Wait()
	})
}

// The flush of a stream's data is the stream's own time, so it does not lengthen the next delay.
func TestDataDoesNotLengthenDelay(t *testing.T) {
	gatherTest(t, func(t *testing.T, m *mount) {
		const flushTime = 3 * commitTime
		m.c.disks.data.SetFault(func(simdisk.FaultOp) error {
			time.Sleep(flushTime)
			return nil
		})
		stop := m.busyWriter()
		took := m.syncLoop(1, 11)
		stop()
		if want := 11*(flushTime+commitTime) + 10*commitTime; took != want {
			t.Errorf("the loop has taken %v, want %v", took, want)
		}
	})
}
