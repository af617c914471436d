// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

const tryExclusive = unix.LOCK_EX | unix.LOCK_NB

// TestFileLocks has what depends on the kernel. Package filelock tests the rules themselves.
func TestFileLocks(t *testing.T) {
	nodes := newCluster(t, 2)
	a, b, near := newLocker(t, nodes[0]), newLocker(t, nodes[1]), newLocker(t, nodes[0])
	for name, test := range map[string]func(a, b *locker, name string){
		"ranges": testLockRanges, "any close": testAnyClose, "last close": testLastClose,
		"conversion": testConversion, "deadlock": testDeadlock, "signals": testLockSignals,
	} {
		for where, other := range map[string]*locker{"two mounts": b, "one mount": near} {
			t.Run(name+" on "+where, func(t *testing.T) {
				a.t, other.t = t, t
				within(t, nodes, limit, func() { test(a, other, name+where) })
			})
		}
	}
	t.Run("sqlite", func(t *testing.T) { testSQLite(t, nodes) })
	t.Run("readers", func(t *testing.T) { testReadersSendNothing(t, a, b) })
}

func testLockRanges(a, b *locker, name string) {
	x, y := a.open(name), b.open(name)
	a.do(rangeCall(x, unix.F_SETLK, unix.F_WRLCK, 10, 10), 0)
	a.do(rangeCall(a.open(name), unix.F_SETLK, unix.F_WRLCK, 20, 0), 0)
	a.do(rangeCall(x, unix.F_SETLK, unix.F_RDLCK, 30, 5), 0)
	want := unix.Flock_t{Type: unix.F_WRLCK, Start: 10, Len: 20}
	if a.v == b.v {
		want.Pid = int32(a.cmd.Process.Pid)
	}
	if got := b.do(rangeCall(y, unix.F_GETLK, unix.F_RDLCK, 0, 0), 0).Lock; got != want {
		a.t.Errorf("F_GETLK finds %+v, want %+v", got, want)
	}
	if got := a.do(rangeCall(x, unix.F_GETLK, unix.F_WRLCK, 0, 0), 0).Lock; got.Type != unix.F_UNLCK {
		a.t.Errorf("F_GETLK finds the caller's own lock %+v", got)
	}
	b.do(rangeCall(y, unix.F_SETLK, unix.F_WRLCK, 0, 10), 0)
	b.do(rangeCall(y, unix.F_SETLK, unix.F_RDLCK, 30, 5), 0)
	b.do(rangeCall(y, unix.F_OFD_SETLK, unix.F_RDLCK, 1<<62, 1), unix.EAGAIN)
	b.do(flockCall(y, tryExclusive), 0)
	b.start(rangeCall(y, unix.F_SETLKW, unix.F_WRLCK, 15, 1))
	b.v.awaitLockWaiters(1)
	a.do(rangeCall(x, unix.F_SETLK, unix.F_UNLCK, 15, 1), 0)
	b.ends(0)
}

func testAnyClose(a, b *locker, name string) {
	x, earlier, y := a.open(name), a.open(name), b.open(name)
	for _, other := range []int{earlier, a.dup(x), x} {
		a.do(rangeCall(x, unix.F_SETLK, unix.F_WRLCK, 0, 0), 0)
		a.close(a.open(name + " other"))
		b.close(b.open(name))
		b.do(rangeCall(y, unix.F_SETLK, unix.F_WRLCK, 0, 0), unix.EAGAIN)
		a.close(other)
		b.do(rangeCall(y, unix.F_SETLK, unix.F_WRLCK, 0, 0), 0)
		b.do(rangeCall(y, unix.F_SETLK, unix.F_UNLCK, 0, 0), 0)
	}
}

func testLastClose(a, b *locker, name string) {
	ofd := func(cmd int) lockCall { return rangeCall(0, cmd, unix.F_WRLCK, 0, 0) }
	for try, wait := range map[lockCall]lockCall{
		flockCall(0, tryExclusive): flockCall(0, unix.LOCK_EX), ofd(unix.F_OFD_SETLK): ofd(unix.F_OFD_SETLKW),
	} {
		x, y := a.open(name), b.open(name)
		a.do(try.on(x), 0)
		a.do(try.on(a.open(name)), unix.EAGAIN)
		last := a.dup(x)
		a.close(x)
		b.do(try.on(y), unix.EAGAIN)
		b.start(wait.on(y))
		a.close(last)
		b.ends(0)
		b.close(y)
	}
	// A child keeps the lock of its parent, and the lock ends with the child.
	child := `exec 9>"$0"; flock 9; exec 8<&0; cat <&8 >/dev/null &`
	holder := exec.Command("sh", "-c", child, a.v.on(name+" child"))
	input, output, err := os.Pipe()
	noError(a.t, "pipe", err)
	holder.Stdin = input
	noError(a.t, "sh", holder.Run())
	y := b.open(name + " child")
	b.do(flockCall(y, tryExclusive), unix.EAGAIN)
	input.Close()
	output.Close()
	b.do(flockCall(y, unix.LOCK_EX), 0)
}

func testConversion(a, b *locker, name string) {
	x, y := a.open(name), b.open(name)
	a.do(flockCall(x, unix.LOCK_SH), 0)
	b.do(flockCall(y, unix.LOCK_SH), 0)
	a.do(flockCall(x, tryExclusive), unix.EAGAIN) // and the shared lock is gone
	b.do(flockCall(y, tryExclusive), 0)
	a.start(flockCall(x, unix.LOCK_SH))
	b.do(flockCall(y, unix.LOCK_SH), 0)
	a.ends(0)
}

func testDeadlock(a, b *locker, name string) {
	x, y := a.open(name), b.open(name)
	a.do(rangeCall(x, unix.F_SETLK, unix.F_WRLCK, 0, 1), 0)
	b.do(rangeCall(y, unix.F_SETLK, unix.F_WRLCK, 1, 1), 0)
	a.start(rangeCall(x, unix.F_SETLKW, unix.F_WRLCK, 1, 1))
	a.v.awaitLockWaiters(1)
	a.v.sh("flock -n '" + name + "' true") // the leader has the earlier request when it has answered this one
	b.do(rangeCall(y, unix.F_SETLKW, unix.F_WRLCK, 0, 1), unix.EDEADLK)
	b.close(y)
	a.ends(0)

	// Two open files wait for each other, until other threads release their locks.
	var fds [2]int
	var wg sync.WaitGroup
	ofd := func(i, cmd int, kind int16, start int) {
		lock := unix.Flock_t{Type: kind, Start: int64(start), Len: 1}
		noError(a.t, "lock of an open file", unix.FcntlFlock(uintptr(fds[i]), cmd, &lock))
	}
	for i := range fds {
		f, err := os.OpenFile(b.v.on(name+" ofd"), os.O_RDWR|os.O_CREATE, 0o644)
		noError(a.t, "open", err)
		defer f.Close()
		fds[i] = int(f.Fd())
		ofd(i, unix.F_OFD_SETLK, unix.F_WRLCK, i)
	}
	for i := range fds {
		wg.Go(func() { ofd(i, unix.F_OFD_SETLKW, unix.F_WRLCK, 1-i) })
	}
	b.v.awaitLockWaiters(2)
	for i := range fds {
		ofd(i, unix.F_OFD_SETLK, unix.F_UNLCK, i)
	}
	wg.Wait()
}

func testLockSignals(a, b *locker, name string) {
	x := a.open(name)
	a.do(flockCall(x, unix.LOCK_EX), 0)
	const script = `import fcntl, signal, sys
signal.signal(signal.SIGUSR1, lambda *_: sys.exit(7))
fcntl.flock(open(sys.argv[1]), fcntl.LOCK_EX)`
	for signal, want := range map[unix.Signal]int{unix.SIGUSR1: 7, unix.SIGKILL: -1} {
		waiter := exec.Command("python3", "-S", "-c", script, b.v.on(name))
		noError(a.t, "start", waiter.Start())
		b.v.awaitLockWaiters(1)
		noError(a.t, "signal", waiter.Process.Signal(signal))
		if err := waiter.Wait(); waiter.ProcessState.ExitCode() != want {
			a.t.Errorf("after %v the waiter exits with %v", signal, err)
		}
		b.v.awaitLockWaiters(0)
	}
	a.do(flockCall(x, unix.LOCK_UN), 0)
	b.do(flockCall(b.open(name), unix.LOCK_EX), 0)
}

// testReadersSendNothing lets two mounts take shared locks at once. It needs one round without any
// message, since mounts also send some in the background.
func testReadersSendNothing(t *testing.T, a, b *locker) {
	a.t = t
	b.t = t
	fds := map[*locker]int{a: a.open("read"), b: b.open("read")}
	sent := func() int { return a.v.counter("net_send_messages") + b.v.counter("net_send_messages") }
	for range 50 {
		before := sent()
		for _, kind := range []int16{unix.F_RDLCK, unix.F_UNLCK, unix.F_RDLCK, unix.F_UNLCK} {
			for l, fd := range fds {
				l.do(rangeCall(fd, unix.F_SETLK, kind, 0, 0), 0)
			}
		}
		if sent() == before {
			return
		}
	}
	t.Error("each round sends messages")
}

// testSQLite increments a counter from two mounts. Each transaction reads what the last one wrote.
func testSQLite(t *testing.T, nodes []*volume) {
	const (
		rows   = 10
		sqlite = "sqlite3 -bail -cmd '.timeout 600000' db "
		insert = "begin immediate; insert into t select count(*) from t; commit;"
	)
	nodes[0].sh(sqlite + "'create table t(n)'")
	var wg sync.WaitGroup
	for _, v := range nodes {
		wg.Go(func() {
			if out, err := v.trySh(sqlite + "'" + strings.Repeat(insert, rows) + "'"); err != nil {
				t.Errorf("%v: %s", err, out)
			}
		})
	}
	wg.Wait()
	got := nodes[1].sh(sqlite + "'pragma integrity_check; select count(distinct n) from t'")
	if want := fmt.Sprintf("ok\n%d\n", rows*len(nodes)); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestFileLocksOutlive keeps a lock and a waiter over upgrades and a change of the leader. The
// waiter gets the lock when the holder's mount is dead.
func TestFileLocksOutlive(t *testing.T) {
	nodes := newCluster(t, 3)
	first := leader(t, nodes)
	rest := others(nodes, first)
	holder, waiter, third := newLocker(t, rest[0]), newLocker(t, rest[1]), newLocker(t, first)
	within(t, nodes, fenceLimit, func() {
		x, y, z := holder.open("f"), waiter.open("f"), third.open("f")
		holder.do(flockCall(x, unix.LOCK_EX), 0)
		holder.do(rangeCall(x, unix.F_SETLK, unix.F_WRLCK, 5, 5), 0)
		waiter.start(flockCall(y, unix.LOCK_EX))
		waiter.v.awaitLockWaiters(1)
		for i, v := range []*volume{holder.v, waiter.v, first} {
			holder.do(flockCall(holder.openDelegated(fmt.Sprint(i)), tryExclusive), 0)
			if out, err := v.upgrade(); err != nil {
				t.Errorf("upgrade: %v: %s", err, out)
			}
			third.do(flockCall(z, unix.LOCK_SH|unix.LOCK_NB), unix.EAGAIN)
			third.do(rangeCall(z, unix.F_SETLK, unix.F_RDLCK, 9, 1), unix.EAGAIN)
			third.do(flockCall(third.open(fmt.Sprint(i)), tryExclusive), unix.EAGAIN)
			waiter.v.awaitLockWaiters(1)
		}
		holder.close(holder.dup(x))
		third.do(rangeCall(z, unix.F_SETLK, unix.F_RDLCK, 9, 1), 0)
		delegated := third.open("delegated")
		holder.do(flockCall(holder.openDelegated("delegated"), tryExclusive), 0)
		holder.v.kill()
		third.do(flockCall(delegated, tryExclusive), 0)
		waiter.ends(0)
		third.do(flockCall(z, unix.LOCK_SH|unix.LOCK_NB), unix.EAGAIN)
	})
}

// TestLocalFileLocks: with locks=local the kernel keeps the locks.
func TestLocalFileLocks(t *testing.T) {
	nodes := newCluster(t, 2, "locks=local")
	a, b := newLocker(t, nodes[0]), newLocker(t, nodes[1])
	a.do(flockCall(a.open("f"), tryExclusive), 0)
	b.do(flockCall(b.open("f"), tryExclusive), 0)
	b.do(flockCall(b.open("f"), tryExclusive), unix.EAGAIN)
}
