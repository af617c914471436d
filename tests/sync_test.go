// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/internal/test/testenv"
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

// loopsOf returns the directories in sysfs that exist while the loop devices of a daemon's relay
// are attached. It finds them by the mounts that the daemon's threads have open.
func loopsOf(pid int) (dirs []string) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/fd/*", pid))
	for _, f := range files {
		var st unix.Statx_t
		if to, _ := os.Readlink(f); to == "/" && unix.Statx(0, f, unix.AT_STATX_DONT_SYNC, 0, &st) == nil &&
			st.Dev_major == 7 {
			dirs = append(dirs, fmt.Sprintf("/sys/dev/block/7:%d", st.Dev_minor))
		}
	}
	return dirs
}

// detached returns a test for the end of a loop device's present use. Another daemon may attach
// the device again at once, which gives it another sequence number.
func detached(dir string) func() bool {
	before, _ := os.ReadFile(dir + "/diskseq")
	return func() bool {
		now, _ := os.ReadFile(dir + "/diskseq")
		return string(now) != string(before)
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

// survives writes files, calls commit and kills the daemons. The files must be there afterwards.
func survives(t *testing.T, commit func(), volumes ...*volume) {
	t.Helper()
	text := strings.Repeat("mapped", 1<<18)
	var ends []func()
	for _, v := range volumes {
		v.sh("rm -f written mapped; sync .; echo written >written")
		ends = append(ends, storeMapped(t, v.on("mapped"), text))
	}
	commit()
	for _, v := range volumes {
		v.kill()
	}
	for i, v := range volumes {
		ends[i]()
		v.mount().sh("[ $(cat written) = written ]")
		if got, err := os.ReadFile(v.on("mapped")); string(got) != text {
			t.Errorf("%s has lost stores to a mapping (%v)", v.mnt, err)
		}
	}
}

// wantSyncStatus checks the status file, and reports whether this kernel lets sync commit.
func (v *volume) wantSyncStatus(want string) bool {
	v.t.Helper()
	old := kernelBefore(6, 18)
	if old {
		want = "it needs Linux 6.18"
	}
	if got := v.sh("cat " + v.status("sync.json")); !strings.Contains(got, want) {
		v.t.Errorf("sync.json is %s, want %s", got, want)
	}
	return !old
}

// TestSync calls sync(2), which commits all mounts of the host and waits for stopped daemons.
func TestSync(t *testing.T) {
	v, other := newVolume(t).mount(), newVolume(t).mount()
	if !v.wantSyncStatus(`"sync":true`) {
		return
	}
	v.sh(fmt.Sprintf("touch one; sync; %s walk-inodes meta_seq 0 -1 %s | grep -w $(stat -c %%i one)", bin, v.mnt))

	before := v.counters("trans_commit_sync_fs", "txn_commits", "trans_commit_timer")
	unix.Sync()
	after := v.counters("trans_commit_sync_fs", "txn_commits", "trans_commit_timer")
	if after[0] <= before[0] || after[1] > before[1] && after[2] == 0 {
		t.Errorf("a sync without changes takes calls, commits and timers from %v to %v", before, after)
	}

	loops := loopsOf(v.pid())
	if out, err := v.upgrade(); err != nil {
		t.Fatalf("upgrade: %v %s", err, out)
	}
	if now := loopsOf(v.pid()); len(now) != len(loops) || len(now) > 1 {
		t.Errorf("an upgrade changes the loop devices from %v to %v", loops, now)
	}
	survives(t, unix.Sync, v, other)

	// A sync waits for a stopped daemon, but not for a killed one, which leaves no loop device.
	pid := v.pid()
	var gone []func() bool
	for _, dir := range loopsOf(pid) {
		gone = append(gone, detached(dir))
	}
	if len(gone) == 0 && !strings.Contains(v.sh("cat "+v.status("sync.json")), `"syncfs":true`) {
		t.Error("the daemon has no relay")
	}
	suspend(t, pid)
	ended := startSync(t).ended
	if len(ended) > 0 {
		t.Error("sync has not waited for a stopped daemon")
	}
	v.kill()
	noError(t, "sync", <-ended)
	for _, isGone := range gone {
		noError(t, "detach", until(isGone))
	}
	v.mount()
}

// TestSyncBesideRelease: release 0.2 leaves no relay that sync would wait for, and the next
// upgrade makes a new one. That also covers mappings of files that the release has opened.
func TestSyncBesideRelease(t *testing.T) {
	old, v := release02(t), newKeylessVolume(t)
	v.mountWith(old)
	upgrade := func(program string) {
		if out, err := v.upgrade("--program", program); err != nil {
			t.Fatalf("upgrade to %s: %v %s", program, err, out)
		}
	}
	upgrade(bin)
	if !v.wantSyncStatus(`"sync":true`) {
		return
	}
	upgrade(old)
	v.sh("sync")
	survives(t, func() {
		upgrade(bin)
		v.sh("touch after; sync")
	}, v)
	v.sh("test -e after")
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
// daemon, although that process cannot exit while it waits for the device.
func TestSyncOnHungDevice(t *testing.T) {
	v, r := mountOverRoute(t)
	if !v.wantSyncStatus(`"sync":true`) {
		return
	}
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
	killed, waiting := start(), start()
	_ = killed.Kill() // it may have ended
	if err := <-killed.ended; (err == nil || len(waiting.ended) > 0) && !timerFired() {
		t.Errorf("sync has returned without a commit: %v", err)
	}
	pid := v.pid()
	noError(t, "kill", unix.Kill(pid, unix.SIGKILL))
	noError(t, "sync ends with the daemon", until(func() bool { return len(waiting.ended) > 0 }))
	noError(t, "sync", <-waiting.ended)
	r.release()
	noError(t, "exit", until(func() bool { return unix.Kill(pid, 0) != nil }))
	v.mount()
}

// TestSyncfs has the option durable=syncfs, with which the mount has another type.
func TestSyncfs(t *testing.T) {
	v := newVolume(t)
	v.options = "durable=syncfs"
	v.mount()
	if got := v.sh("findmnt -n -t fuseblk.scoutfs -o SOURCE " + v.mnt); strings.TrimSpace(got) != v.data {
		t.Errorf("the source is %q", got)
	}
	works := v.wantSyncStatus(`{"sync":true,"syncfs":true}`)
	if out, _ := v.scoutfs("health", "-p", v.mnt); strings.Contains(out, "sync_not_durable") == works {
		t.Errorf("health: %s", out)
	}
	if !works {
		return
	}
	if out, err := v.upgrade(); err != nil {
		t.Fatalf("upgrade: %v %s", err, out)
	}
	survives(t, func() { v.sh("sync -f .") }, v)

	var st unix.Stat_t
	noError(t, "stat", unix.Stat(v.mnt, &st))
	isGone := detached(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev)))
	v.must("mount", "--run-dir="+v.run, "-o", "remount,ro,durable=syncfs", v.data, v.mnt)
	v.sh("sync -f .")
	v.umount()
	noError(t, "detach", until(isGone))
}

// TestSyncfsHelpers uses mount(8) and umount(8) with the option durable=syncfs.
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

// TestSyncWithoutLoopDevices: the default takes what the host allows, and an option that cannot be
// met is reported.
func TestSyncWithoutLoopDevices(t *testing.T) {
	noError(t, "hide", unix.Mount("/dev/null", "/dev/loop-control", "", unix.MS_BIND, ""))
	v := newVolume(t)
	for _, v.options = range []string{"", "durable=sync", "durable=fsync"} {
		status := v.mount().sh("cat " + v.status("sync.json"))
		direct := strings.Contains(status, `"syncfs":true`) // the kernel offers FUSE_HAS_SYNCFS
		out, _ := v.scoutfs("health", "-p", v.mnt)
		warned := strings.Contains(out, "sync_not_durable")
		if !direct && !strings.Contains(status, `"sync":false`) || warned != (!direct && v.options == "durable=sync") {
			t.Errorf("with %q: %s%s", v.options, status, out)
		}
		if warned {
			v.sh("echo kept > f")
			v.runAdvised("sync_not_durable")
			v.kill()
			v.mount().sh("grep kept f")
		}
		v.umount()
	}
	v.options = "durable=syncfs"
	if out, err := v.scoutfs(v.mountArgs()...); err == nil || !strings.Contains(out, "no loop device") {
		t.Errorf("mount: %v %s", err, out)
	}
}
