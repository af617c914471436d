// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/tests/rig/testenv"
)

// until waits for a condition.
func until(holds func() bool) error {
	if !testenv.Until(limit, holds) {
		return os.ErrDeadlineExceeded
	}
	return nil
}

// waitsIn reports whether a thread sleeps in a system call.
func waitsIn(thread, call int) bool {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", thread))
	return strings.HasPrefix(string(b), fmt.Sprint(call, " "))
}

// suspend stops all threads of a daemon. A thread that waits for the daemon's own mount, as one
// does just after mounting, cannot stop before it has its reply. So the daemon continues between
// attempts.
func suspend(t *testing.T, pid int) {
	t.Helper()
	signal := func(s unix.Signal) {
		if pid == 0 || unix.Kill(pid, s) != nil {
			t.Fatalf("there is no daemon %d to stop", pid)
		}
	}
	noError(t, "stop", until(func() bool {
		signal(unix.SIGSTOP)
		if testenv.Until(slowness*250*time.Millisecond, func() bool { return isStopped(pid) }) {
			return true
		}
		signal(unix.SIGCONT)
		return false
	}))
}

// isStopped reports whether a signal has stopped all threads of a process.
func isStopped(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	for _, path := range threads {
		if b, err := os.ReadFile(path); err == nil && !strings.Contains(string(b), "\nState:\tT") {
			return false
		}
	}
	return len(threads) > 0
}

// detached returns a test for the end of a loop device's present use. Another daemon may attach
// the device again at once, which gives it another sequence number.
func detached(dir string) func() bool {
	before, _ := os.ReadFile(dir + "/diskseq")
	return func() bool {
		now, _ := os.ReadFile(dir + "/diskseq")
		_, isFree := os.Stat(dir + "/loop") // there are no such numbers before Linux 5.15
		return string(now) != string(before) || isFree != nil
	}
}

// storeMapped makes a file, and changes it through a mapping that stays. end removes the mapping.
func storeMapped(t *testing.T, path, text string) (end func()) {
	write(t, path, strings.Repeat("-", len(text)))
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0)
	noError(t, "open", err)
	defer unix.Close(fd)
	m, err := unix.Mmap(fd, 0, len(text), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		t.Fatal("mmap: ", err)
	}
	_, err = unix.Getrandom(m[:1], 0) // a store by the kernel, so the runtime need not wait for the fault
	noError(t, "fault", err)
	copy(m, text)
	return func() { noError(t, "munmap", unix.Munmap(m)) }
}

// survives writes files, calls commit and kills the daemon. The files must be there afterwards.
func (v *volume) survives(commit func()) {
	v.t.Helper()
	text := strings.Repeat("mapped", 1<<18)
	v.sh("rm -f written* mapped; sync .; for i in $(seq 20); do echo $i >written$i; done")
	end := storeMapped(v.t, v.on("mapped"), text)
	commit()
	v.kill()
	end()
	v.mount().sh("cat written* | sort -n | cmp - <(seq 20)")
	if got, err := os.ReadFile(v.on("mapped")); string(got) != text {
		v.t.Errorf("%s has lost stores to a mapping (%v)", v.mnt, err)
	}
}

func (v *volume) wantSyncStatus(want string) {
	v.t.Helper()
	if got := v.sh("cat " + v.status("sync.json")); !strings.Contains(got, want) {
		v.t.Errorf("sync.json is %s, want %s", got, want)
	}
}

// loopDir returns the directory in sysfs of the mount's loop device.
func (v *volume) loopDir() string {
	var st unix.Stat_t
	noError(v.t, "stat", unix.Stat(v.mnt, &st))
	return fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))
}

// overBothWays runs a test with the program, and with one that takes the kernel for an old one, and
// so gives its mounts a bell.
func overBothWays(t *testing.T, test func(t *testing.T, program string)) {
	t.Run("kernel", func(t *testing.T) { test(t, bin) })
	if kernelBefore(6, 18) {
		return
	}
	t.Run("bell", func(t *testing.T) {
		program := filepath.Join(t.TempDir(), "scoutfs")
		script := fmt.Sprintf("#!/bin/sh\nexec setarch --uname-2.6 %s \"$@\"\n", bin)
		noError(t, "write", os.WriteFile(program, []byte(script), 0o755))
		test(t, program)
	})
}

// TestSync calls sync(2), which commits all mounts of the host and waits for stopped daemons.
func TestSync(t *testing.T) {
	overBothWays(t, func(t *testing.T, program string) {
		v := newVolume(t)
		v.mountWith(program)
		v.wantSyncStatus(`{"sync":true,"syncfs":true}`)
		v.prints(v.data, "findmnt -n -t fuseblk.scoutfs -o SOURCE "+v.mnt)
		v.sh(fmt.Sprintf("touch one; sync; %s walk-inodes meta_seq 0 -1 %s | grep -w $(stat -c %%i one)", bin, v.mnt))

		before := v.counters("trans_commit_sync_fs", "txn_commits", "trans_commit_timer")
		unix.Sync()
		after := v.counters("trans_commit_sync_fs", "txn_commits", "trans_commit_timer")
		if after[0] <= before[0] || after[1] > before[1] && after[2] == 0 {
			t.Errorf("a sync without changes takes calls, commits and timers from %v to %v", before, after)
		}

		// A sync waits for a stopped daemon, but not for a killed one.
		suspend(t, v.pid())
		ended := startSync(t).ended
		if len(ended) > 0 {
			t.Error("sync has not waited for a stopped daemon")
		}
		v.kill()
		noError(t, "sync", <-ended)
		v.mountWith(program)
		v.survives(unix.Sync)
	})
}

// TestSyncfs also upgrades the daemon while programs call syncfs.
func TestSyncfs(t *testing.T) {
	overBothWays(t, func(t *testing.T, program string) {
		v := newVolume(t)
		v.mountWith(program)
		load := &upgradeLoad{t: t}
		for range 2 {
			load.repeat("syncfs", false, func(uint64) error { return exec.Command("sync", "-f", v.mnt).Run() })
		}
		for range 2 {
			if out, err := v.upgrade(); err != nil {
				t.Errorf("upgrade: %v %s", err, out)
			}
		}
		load.stop.Store(true)
		load.wg.Wait()
		v.survives(func() { v.sh("sync -f .") })

		v.umount()
		v.mountWith(program)
		isGone := detached(v.loopDir())
		v.must("mount", "--run-dir="+v.run, "-o", "remount,ro", v.data, v.mnt)
		v.sh("sync -f .")
		v.umount()
		noError(t, "detach", until(isGone))
	})
}

// TestSyncKeepsPages: a database that is open for writing stays cached.
func TestSyncKeepsPages(t *testing.T) {
	overBothWays(t, func(t *testing.T, program string) {
		v := newVolume(t)
		v.mountWith(program)
		v.sh("head -c 1M /dev/urandom >f; exec 3<>f; cat f >/dev/null; sync -f .;" +
			"[ $(fincore -nbo RES f) = 1048576 ]")
	})
}

// TestUnmountCallCommits uses umount2(2), as systemd does at the end of a shutdown.
func TestUnmountCallCommits(t *testing.T) {
	overBothWays(t, func(t *testing.T, program string) {
		v := newVolume(t)
		v.mountWith(program)
		for _, flags := range []int{0, unix.MNT_DETACH} {
			v.sh("rm -f f*; sync .; for i in $(seq 20); do echo $i >f$i; done")
			pid := v.pid()
			noError(t, "unmount", until(func() bool { return unix.Unmount(v.mnt, flags) == nil }))
			_ = unix.Kill(pid, unix.SIGKILL) // it may have exited
			noError(t, "exit", until(func() bool { return unix.Kill(pid, 0) != nil }))
			v.mountWith(program)
			v.sh("cat f* | sort -n | cmp - <(seq 20)")
		}
	})
}

// TestKillOfLastProcess kills a daemon whose mount ends with it, since no other process has its
// mount namespace.
func TestKillOfLastProcess(t *testing.T) {
	overBothWays(t, func(t *testing.T, program string) {
		v := newVolume(t)
		if out, err := v.scoutfsOf("unshare", append([]string{"-m", program}, v.mountArgs()...)...); err != nil {
			t.Fatalf("mount: %v %s", err, out)
		}
		pid := v.pid()
		noError(t, "anchor", until(func() bool { return !lacksAnchor(pid) }))
		noError(t, "kill", unix.Kill(pid, unix.SIGKILL))
		noError(t, "exit", until(func() bool { return unix.Kill(pid, 0) != nil }))
		v.mount()
	})
}

// TestTreeCommandsCommit: our cp, tar and rm commit before they exit, also where sync does not.
func TestTreeCommandsCommit(t *testing.T) {
	v := newVolume(t)
	v.options = "durable=fsync"
	v.mount()
	source := t.TempDir()
	mustBash(t, fmt.Sprintf("cd %s; mkdir -p %[2]s/d; echo text >%[2]s/d/f; tar -cf t.tar %[2]s",
		source, filepath.Base(v.mnt)))
	for _, c := range []struct{ command, result string }{
		{"cp -r %[1]s copy", "cmp %[1]s/t.tar copy/t.tar"},
		{"tar -xf %[1]s/t.tar -C ..", "grep text d/f; : %[1]s"}, // it enters the volume from outside
		{"tar -cf out.tar -C %[1]s t.tar", "tar -xOf out.tar | cmp - %[1]s/t.tar"},
		{"rm -r copy; : %[1]s", "test ! -e copy; : %[1]s"},
		{"rm d/f; : %[1]s", "test ! -e d/f; : %[1]s"},
	} {
		v.sh(bin + " " + fmt.Sprintf(c.command, source))
		v.kill()
		v.mount().sh(fmt.Sprintf(c.result, source))
	}
}

// TestSyncBesideRelease: a mount that the last release has made keeps its type in an upgrade, so
// only sync can commit there. That also covers mappings of files that the release has opened.
func TestSyncBesideRelease(t *testing.T) {
	old, v := releaseProgram(t), newVolume(t)
	v.mountWith(old)
	upgrade := func(program string) {
		if out, err := v.upgrade("--program", program); err != nil {
			t.Fatalf("upgrade to %s: %v %s", program, err, out)
		}
	}
	upgrade(bin)
	v.wantSyncStatus(`"sync":true,"syncfs":false`)
	if out, _ := v.scoutfs("health", "-p", v.mnt); !strings.Contains(out, "sync_not_durable") {
		t.Errorf("health: %s", out)
	}
	upgrade(old)
	v.sh("sync")
	v.survives(func() {
		upgrade(bin)
		v.sh("touch after; sync")
	})
	v.sh("test -e after")
	v.wantSyncStatus(`{"sync":true,"syncfs":true}`)
	upgrade(old)
	upgrade(bin)
	v.survives(func() { v.sh("sync -f .") })
}

type syncProcess struct {
	*os.Process
	ended <-chan error
}

// startSync starts sync(1), and returns when it waits in the kernel.
func startSync(t *testing.T) syncProcess {
	c := exec.Command("sync")
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	ended := endOf(c)
	noError(t, "sync waits", until(func() bool { return waitsIn(c.Process.Pid, unix.SYS_SYNC) || len(ended) > 0 }))
	return syncProcess{c.Process, ended}
}

// TestSyncOnHungDevice: sync waits for a commit that hangs, and can be killed. It ends with the
// mount, although the killed daemon cannot exit while it waits for the device.
func TestSyncOnHungDevice(t *testing.T) {
	v, r := mountOverRoute(t)
	counter := v.status("counters/trans_commit_sync_fs") // finding it needs the device
	start := func() syncProcess {
		calls, err := os.ReadFile(counter)
		noError(t, "counter", err)
		s := startSync(t)
		noError(t, "sync arrives",
			until(func() bool { b, _ := os.ReadFile(counter); return string(b) != string(calls) }))
		return s
	}
	timerFired := func() bool { // then there may have been nothing to commit
		b, _ := os.ReadFile(filepath.Join(counter, "../trans_commit_timer"))
		return string(b) != "0\n"
	}
	v.sh("touch first; sync .; touch first")
	r.hang()
	release := sync.OnceFunc(r.release)
	defer release() // each sync of the host would hang
	killed, waiting := start(), start()
	_ = killed.Kill() // it may have ended
	if err := <-killed.ended; (err == nil || len(waiting.ended) > 0) && !timerFired() {
		t.Errorf("sync has returned without a commit: %v", err)
	}
	pid := v.pid()
	noError(t, "kill", unix.Kill(pid, unix.SIGKILL))
	noError(t, "unmount", unix.Unmount(v.mnt, unix.MNT_FORCE|unix.MNT_DETACH))
	noError(t, "sync ends with the mount", until(func() bool { return len(waiting.ended) > 0 }))
	noError(t, "sync", <-waiting.ended)
	release()
	noError(t, "exit", until(func() bool { return unix.Kill(pid, 0) != nil }))
	v.mount()
}

// TestSyncfsHelpers uses mount(8) and umount(8), with an option of release 0.7.
func TestSyncfsHelpers(t *testing.T) {
	v := newHost(t, false)
	v.prints("fuseblk.scoutfs",
		fmt.Sprintf("mount -t scoutfs -o metadev_path=%s,quorum_slot_nr=0,durable=syncfs %s %s && "+
			"touch %[3]s/f && mount -o remount,ro %[3]s && findmnt -n -O ro -o FSTYPE %[3]s && umount %[3]s",
			v.meta, v.data, v.mnt))
	if v.pid() != 0 {
		t.Error("umount returned before the daemon had exited")
	}
}

// TestSyncWithoutLoopDevices: a mount on which sync would commit nothing needs an option.
func TestSyncWithoutLoopDevices(t *testing.T) {
	noError(t, "hide", unix.Mount("/dev/null", "/dev/loop-control", "", unix.MS_BIND, ""))
	v := newVolume(t)
	for _, v.options = range []string{"", "durable=sync", "durable=syncfs"} {
		out, err := v.scoutfs(v.mountArgs()...)
		if err == nil || !strings.Contains(out, "mount with durable=fsync") || strings.Count(out, "\n") != 1 {
			t.Errorf("mount with %q: %v %s", v.options, err, out)
		}
	}
	v.options = "durable=fsync"
	v.mount().wantSyncStatus(`"sync":false,"syncfs":false`)
	v.prints("fuse.scoutfs", "findmnt -n -o FSTYPE "+v.mnt)
	if out, _ := v.scoutfs("health", "-p", v.mnt); strings.Contains(out, "sync_not_durable") {
		t.Errorf("health: %s", out)
	}
}
