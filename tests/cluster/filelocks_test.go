// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// TestFileLocks has what depends on the kernel. Package filelock tests the rules themselves.
func TestFileLocks(t *testing.T) {
	nodes := NewCluster(t, 2)
	a, b, near := NewLocker(t, nodes[0]), NewLocker(t, nodes[1]), NewLocker(t, nodes[0])
	for name, test := range map[string]func(a, b *Locker, name string){
		"ranges": testLockRanges, "any close": testAnyClose, "last close": testLastClose,
		"conversion": testConversion, "deadlock": testDeadlock, "signals": testLockSignals,
	} {
		for where, other := range map[string]*Locker{"two mounts": b, "one mount": near} {
			t.Run(name+" on "+where, func(t *testing.T) {
				a.T, other.T = t, t
				Within(t, nodes, Limit, func() { test(a, other, name+where) })
			})
		}
	}
	t.Run("sqlite", func(t *testing.T) { testSQLite(t, nodes) })
	t.Run("readers", func(t *testing.T) { testReadersSendNothing(t, a, b) })
}

func testLockRanges(a, b *Locker, name string) {
	x, y := a.Open(name), b.Open(name)
	a.Do(rangeCall(x, unix.F_SETLK, unix.F_WRLCK, 10, 10), 0)
	a.Do(rangeCall(a.Open(name), unix.F_SETLK, unix.F_WRLCK, 20, 0), 0)
	a.Do(rangeCall(x, unix.F_SETLK, unix.F_RDLCK, 30, 5), 0)
	want := unix.Flock_t{Type: unix.F_WRLCK, Start: 10, Len: 20}
	if a.V == b.V {
		want.Pid = int32(a.Cmd.Process.Pid)
	}
	if got := b.Do(rangeCall(y, unix.F_GETLK, unix.F_RDLCK, 0, 0), 0).Lock; got != want {
		a.T.Errorf("F_GETLK finds %+v, want %+v", got, want)
	}
	if got := a.Do(rangeCall(x, unix.F_GETLK, unix.F_WRLCK, 0, 0), 0).Lock; got.Type != unix.F_UNLCK {
		a.T.Errorf("F_GETLK finds the caller's own lock %+v", got)
	}
	b.Do(rangeCall(y, unix.F_SETLK, unix.F_WRLCK, 0, 10), 0)
	b.Do(rangeCall(y, unix.F_SETLK, unix.F_RDLCK, 30, 5), 0)
	b.Do(rangeCall(y, unix.F_OFD_SETLK, unix.F_RDLCK, 1<<62, 1), unix.EAGAIN)
	b.Do(FlockCall(y, TryExclusive), 0)
	b.Start(rangeCall(y, unix.F_SETLKW, unix.F_WRLCK, 15, 1))
	b.V.AwaitLockWaiters(1)
	a.Do(rangeCall(x, unix.F_SETLK, unix.F_UNLCK, 15, 1), 0)
	b.Ends(0)
}

func testAnyClose(a, b *Locker, name string) {
	x, earlier, y := a.Open(name), a.Open(name), b.Open(name)
	for _, other := range []int{earlier, dup(a, x), x} {
		a.Do(rangeCall(x, unix.F_SETLK, unix.F_WRLCK, 0, 0), 0)
		a.Close(a.Open(name + " other"))
		b.Close(b.Open(name))
		b.Do(rangeCall(y, unix.F_SETLK, unix.F_WRLCK, 0, 0), unix.EAGAIN)
		a.Close(other)
		b.Do(rangeCall(y, unix.F_SETLK, unix.F_WRLCK, 0, 0), 0)
		b.Do(rangeCall(y, unix.F_SETLK, unix.F_UNLCK, 0, 0), 0)
	}
}

func testLastClose(a, b *Locker, name string) {
	ofd := func(cmd int) LockCall { return rangeCall(0, cmd, unix.F_WRLCK, 0, 0) }
	for try, wait := range map[LockCall]LockCall{
		FlockCall(0, TryExclusive): FlockCall(0, unix.LOCK_EX), ofd(unix.F_OFD_SETLK): ofd(unix.F_OFD_SETLKW),
	} {
		x, y := a.Open(name), b.Open(name)
		a.Do(on(try, x), 0)
		a.Do(on(try, a.Open(name)), unix.EAGAIN)
		last := dup(a, x)
		a.Close(x)
		b.Do(on(try, y), unix.EAGAIN)
		b.Start(on(wait, y))
		a.Close(last)
		b.Ends(0)
		b.Close(y)
	}
	// A child keeps the lock of its parent, and the lock ends with the child.
	child := `exec 9>"$0"; flock 9; exec 8<&0; cat <&8 >/dev/null &`
	holder := exec.Command("sh", "-c", child, a.V.On(name+" child"))
	input, output, err := os.Pipe()
	NoError(a.T, "pipe", err)
	holder.Stdin = input
	NoError(a.T, "sh", holder.Run())
	y := b.Open(name + " child")
	b.Do(FlockCall(y, TryExclusive), unix.EAGAIN)
	input.Close()
	output.Close()
	b.Do(FlockCall(y, unix.LOCK_EX), 0)
}

func testConversion(a, b *Locker, name string) {
	x, y := a.Open(name), b.Open(name)
	a.Do(FlockCall(x, unix.LOCK_SH), 0)
	b.Do(FlockCall(y, unix.LOCK_SH), 0)
	a.Do(FlockCall(x, TryExclusive), unix.EAGAIN) // and the shared lock is gone
	b.Do(FlockCall(y, TryExclusive), 0)
	a.Start(FlockCall(x, unix.LOCK_SH))
	b.Do(FlockCall(y, unix.LOCK_SH), 0)
	a.Ends(0)
}

func testDeadlock(a, b *Locker, name string) {
	x, y := a.Open(name), b.Open(name)
	a.Do(rangeCall(x, unix.F_SETLK, unix.F_WRLCK, 0, 1), 0)
	b.Do(rangeCall(y, unix.F_SETLK, unix.F_WRLCK, 1, 1), 0)
	a.Start(rangeCall(x, unix.F_SETLKW, unix.F_WRLCK, 1, 1))
	a.V.AwaitLockWaiters(1)
	a.V.Sh("flock -n '" + name + "' true") // the leader has the earlier request when it has answered this one
	b.Do(rangeCall(y, unix.F_SETLKW, unix.F_WRLCK, 0, 1), unix.EDEADLK)
	b.Close(y)
	a.Ends(0)

	// Two open files wait for each other, until other threads release their locks.
	var fds [2]int
	var wg sync.WaitGroup
	ofd := func(i, cmd int, kind int16, start int) {
		lock := unix.Flock_t{Type: kind, Start: int64(start), Len: 1}
		NoError(a.T, "lock of an open file", unix.FcntlFlock(uintptr(fds[i]), cmd, &lock))
	}
	for i := range fds {
		f, err := os.OpenFile(b.V.On(name+" ofd"), os.O_RDWR|os.O_CREATE, 0o644)
		NoError(a.T, "open", err)
		defer f.Close()
		fds[i] = int(f.Fd())
		ofd(i, unix.F_OFD_SETLK, unix.F_WRLCK, i)
	}
	for i := range fds {
		wg.Go(func() { ofd(i, unix.F_OFD_SETLKW, unix.F_WRLCK, 1-i) })
	}
	b.V.AwaitLockWaiters(2)
	for i := range fds {
		ofd(i, unix.F_OFD_SETLK, unix.F_UNLCK, i)
	}
	wg.Wait()
}

func testLockSignals(a, b *Locker, name string) {
	x := a.Open(name)
	a.Do(FlockCall(x, unix.LOCK_EX), 0)
	const script = `import fcntl, signal, sys
signal.signal(signal.SIGUSR1, lambda *_: sys.exit(7))
fcntl.flock(open(sys.argv[1]), fcntl.LOCK_EX)`
	for signal, want := range map[unix.Signal]int{unix.SIGUSR1: 7, unix.SIGKILL: -1} {
		waiter := exec.Command("python3", "-S", "-c", script, b.V.On(name))
		NoError(a.T, "start", waiter.Start())
		b.V.AwaitLockWaiters(1)
		NoError(a.T, "signal", waiter.Process.Signal(signal))
		if err := waiter.Wait(); waiter.ProcessState.ExitCode() != want {
			a.T.Errorf("after %v the waiter exits with %v", signal, err)
		}
		b.V.AwaitLockWaiters(0)
	}
	a.Do(FlockCall(x, unix.LOCK_UN), 0)
	b.Do(FlockCall(b.Open(name), unix.LOCK_EX), 0)
}

// testReadersSendNothing lets two mounts take shared locks at once. It needs one round without any
// message, since mounts also send some in the background.
func testReadersSendNothing(t *testing.T, a, b *Locker) {
	a.T = t
	b.T = t
	fds := map[*Locker]int{a: a.Open("read"), b: b.Open("read")}
	sent := func() int { return a.V.Counter("net_send_messages") + b.V.Counter("net_send_messages") }
	for range 50 {
		before := sent()
		for _, kind := range []int16{unix.F_RDLCK, unix.F_UNLCK, unix.F_RDLCK, unix.F_UNLCK} {
			for l, fd := range fds {
				l.Do(rangeCall(fd, unix.F_SETLK, kind, 0, 0), 0)
			}
		}
		if sent() == before {
			return
		}
	}
	t.Error("each round sends messages")
}

// testSQLite increments a counter from two mounts. Each transaction reads what the last one wrote.
func testSQLite(t *testing.T, nodes []*Volume) {
	const (
		rows   = 10
		sqlite = "sqlite3 -bail -cmd '.timeout 600000' db "
		insert = "begin immediate; insert into t select count(*) from t; commit;"
	)
	nodes[0].Sh(sqlite + "'create table t(n)'")
	var wg sync.WaitGroup
	for _, v := range nodes {
		wg.Go(func() {
			if out, err := v.TrySh(sqlite + "'" + strings.Repeat(insert, rows) + "'"); err != nil {
				t.Errorf("%v: %s", err, out)
			}
		})
	}
	wg.Wait()
	got := nodes[1].Sh(sqlite + "'pragma integrity_check; select count(distinct n) from t'")
	if want := fmt.Sprintf("ok\n%d\n", rows*len(nodes)); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestFileLocksOutlive keeps a lock and a waiter over upgrades and a change of the leader. The
// waiter gets the lock when the holder's mount is dead.
func TestFileLocksOutlive(t *testing.T) {
	nodes := NewCluster(t, 3)
	first := Leader(t, nodes)
	rest := Others(nodes, first)
	holder, waiter, third := NewLocker(t, rest[0]), NewLocker(t, rest[1]), NewLocker(t, first)
	Within(t, nodes, FenceLimit, func() {
		x, y, z := holder.Open("f"), waiter.Open("f"), third.Open("f")
		holder.Do(FlockCall(x, unix.LOCK_EX), 0)
		holder.Do(rangeCall(x, unix.F_SETLK, unix.F_WRLCK, 5, 5), 0)
		waiter.Start(FlockCall(y, unix.LOCK_EX))
		waiter.V.AwaitLockWaiters(1)
		for i, v := range []*Volume{holder.V, waiter.V, first} {
			holder.Do(FlockCall(holder.OpenDelegated(fmt.Sprint(i)), TryExclusive), 0)
			if out, err := v.Upgrade(); err != nil {
				t.Errorf("upgrade: %v: %s", err, out)
			}
			third.Do(FlockCall(z, unix.LOCK_SH|unix.LOCK_NB), unix.EAGAIN)
			third.Do(rangeCall(z, unix.F_SETLK, unix.F_RDLCK, 9, 1), unix.EAGAIN)
			third.Do(FlockCall(third.Open(fmt.Sprint(i)), TryExclusive), unix.EAGAIN)
			waiter.V.AwaitLockWaiters(1)
		}
		holder.Close(dup(holder, x))
		third.Do(rangeCall(z, unix.F_SETLK, unix.F_RDLCK, 9, 1), 0)
		delegated := third.Open("delegated")
		holder.Do(FlockCall(holder.OpenDelegated("delegated"), TryExclusive), 0)
		holder.V.Kill()
		third.Do(FlockCall(delegated, TryExclusive), 0)
		waiter.Ends(0)
		third.Do(FlockCall(z, unix.LOCK_SH|unix.LOCK_NB), unix.EAGAIN)
	})
}

// TestLocalFileLocks: with locks=local the kernel keeps the locks.
func TestLocalFileLocks(t *testing.T) {
	nodes := NewCluster(t, 2, "locks=local")
	a, b := NewLocker(t, nodes[0]), NewLocker(t, nodes[1])
	a.Do(FlockCall(a.Open("f"), TryExclusive), 0)
	b.Do(FlockCall(b.Open("f"), TryExclusive), 0)
	b.Do(FlockCall(b.Open("f"), TryExclusive), unix.EAGAIN)
}
