// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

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
	Write(t, path, strings.Repeat("-", len(text)))
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0)
	NoError(t, "open", err)
	defer unix.Close(fd)
	m, err := unix.Mmap(fd, 0, len(text), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		t.Fatal("mmap: ", err)
	}
	_, err = unix.Getrandom(m[:1], 0) // a store by the kernel, so the runtime need not wait for the fault
	NoError(t, "fault", err)
	copy(m, text)
	return func() { NoError(t, "munmap", unix.Munmap(m)) }
}

// survives writes files, calls commit and kills the daemon. The files must be there afterwards.
func survives(v *Volume, commit func()) {
	v.T.Helper()
	text := strings.Repeat("mapped", 1<<18)
	v.Sh("rm -f written* mapped; sync .; for i in $(seq 20); do echo $i >written$i; done")
	end := storeMapped(v.T, v.On("mapped"), text)
	commit()
	v.Kill()
	end()
	v.Mount().Sh("cat written* | sort -n | cmp - <(seq 20)")
	if got, err := os.ReadFile(v.On("mapped")); string(got) != text {
		v.T.Errorf("%s has lost stores to a mapping (%v)", v.Mnt, err)
	}
}

func wantSyncStatus(v *Volume, want string) {
	v.T.Helper()
	if got := v.Sh("cat " + v.Status("sync.json")); !strings.Contains(got, want) {
		v.T.Errorf("sync.json is %s, want %s", got, want)
	}
}

// loopDir returns the directory in sysfs of the mount's loop device.
func loopDir(v *Volume) string {
	var st unix.Stat_t
	NoError(v.T, "stat", unix.Stat(v.Mnt, &st))
	return fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))
}

// overBothWays runs a test with the program, and with one that takes the kernel for an old one, and
// so gives its mounts a bell.
func overBothWays(t *testing.T, test func(t *testing.T, program string)) {
	t.Run("kernel", func(t *testing.T) { test(t, Bin) })
	if KernelBefore(6, 18) {
		return
	}
	t.Run("bell", func(t *testing.T) {
		program := filepath.Join(t.TempDir(), "scoutfs")
		script := fmt.Sprintf("#!/bin/sh\nexec setarch --uname-2.6 %s \"$@\"\n", Bin)
		NoError(t, "write", os.WriteFile(program, []byte(script), 0o755))
		test(t, program)
	})
}

// TestSync calls sync(2), which commits all mounts of the host and waits for stopped daemons.
func TestSync(t *testing.T) {
	overBothWays(t, func(t *testing.T, program string) {
		v := NewVolume(t)
		v.MountWith(program)
		wantSyncStatus(v, `{"sync":true,"syncfs":true}`)
		v.Prints(v.Data, "findmnt -nv -t fuseblk.scoutfs -o SOURCE "+v.Mnt)
		v.Sh(fmt.Sprintf("touch one; sync; %s walk-inodes meta_seq 0 -1 %s | grep -w $(stat -c %%i one)", Bin, v.Mnt))

		before := v.Counters("trans_commit_sync_fs", "txn_commits", "trans_commit_timer")
		unix.Sync()
		after := v.Counters("trans_commit_sync_fs", "txn_commits", "trans_commit_timer")
		if after[0] <= before[0] || after[1] > before[1] && after[2] == 0 {
			t.Errorf("a sync without changes takes calls, commits and timers from %v to %v", before, after)
		}

		// A sync waits for a stopped daemon, but not for a killed one.
		Suspend(t, v.PID())
		ended := startSync(t).ended
		if len(ended) > 0 {
			t.Error("sync has not waited for a stopped daemon")
		}
		v.Kill()
		NoError(t, "sync", <-ended)
		v.MountWith(program)
		survives(v, unix.Sync)
	})
}

// TestSyncfs also upgrades the daemon while programs call syncfs. The next program then gets a ring
// of the bell, behind which another call waits.
func TestSyncfs(t *testing.T) {
	overBothWays(t, func(t *testing.T, program string) {
		v := NewVolume(t)
		v.MountWith(program)
		load := &UpgradeLoad{T: t}
		for range 4 {
			load.Repeat("syncfs", false, func(uint64) error { return exec.Command("sync", "-f", v.Mnt).Run() })
		}
		for range 6 {
			if out, err := v.Upgrade(); err != nil {
				t.Errorf("upgrade: %v %s", err, out)
			}
		}
		load.Stop.Store(true)
		load.Running.Wait()
		survives(v, func() { v.Sh("sync -f .") })

		v.Umount()
		v.MountWith(program)
		isGone := detached(loopDir(v))
		v.Must("mount", "--run-dir="+v.Run, "-o", "remount,ro", v.Data, v.Mnt)
		v.Sh("sync -f .")
		v.Umount()
		NoError(t, "detach", Until(isGone))
	})
}

// TestSyncBesideCompaction: a full compaction of memory locks a page that is being written, and
// waits for that write.
func TestSyncBesideCompaction(t *testing.T) {
	if !Emulated {
		t.Skip("it compacts the memory of the whole host: make suite NAME=kernels")
	}
	v := NewVolume(t).Mount()
	load := &UpgradeLoad{T: t}
	load.Repeat("compaction", false, func(uint64) error {
		return os.WriteFile("/proc/sys/vm/compact_memory", []byte("1"), 0)
	})
	v.Sh("for i in $(seq 100); do echo $i >f; sync -f .; done")
	load.Stop.Store(true)
	load.Running.Wait()
}

// TestSyncKeepsPages: a database that is open for writing stays cached.
func TestSyncKeepsPages(t *testing.T) {
	overBothWays(t, func(t *testing.T, program string) {
		v := NewVolume(t)
		v.MountWith(program)
		v.Sh("head -c 1M /dev/urandom >f; exec 3<>f; cat f >/dev/null; sync -f .;" +
			"[ $(fincore -nbo RES f) = 1048576 ]")
	})
}

// TestUnmountCallCommits uses umount2(2), as systemd does at the end of a shutdown.
func TestUnmountCallCommits(t *testing.T) {
	overBothWays(t, func(t *testing.T, program string) {
		v := NewVolume(t)
		v.MountWith(program)
		for _, flags := range []int{0, unix.MNT_DETACH} {
			v.Sh("rm -f f*; sync .; for i in $(seq 20); do echo $i >f$i; done")
			pid := v.PID()
			NoError(t, "unmount", Until(func() bool { return unix.Unmount(v.Mnt, flags) == nil }))
			_ = unix.Kill(pid, unix.SIGKILL) // it may have exited
			NoError(t, "exit", Until(func() bool { return unix.Kill(pid, 0) != nil }))
			v.MountWith(program)
			v.Sh("cat f* | sort -n | cmp - <(seq 20)")
		}
	})
}

// TestKillOfLastProcess kills a daemon whose mount ends with it, since no other process has its
// mount namespace.
func TestKillOfLastProcess(t *testing.T) {
	overBothWays(t, func(t *testing.T, program string) {
		v := NewVolume(t)
		if out, err := v.ScoutfsOf("unshare", append([]string{"-m", program}, v.MountArgs()...)...); err != nil {
			t.Fatalf("mount: %v %s", err, out)
		}
		pid := v.PID()
		NoError(t, "anchor", Until(func() bool { return !LacksAnchor(pid) }))
		NoError(t, "kill", unix.Kill(pid, unix.SIGKILL))
		NoError(t, "exit", Until(func() bool { return unix.Kill(pid, 0) != nil }))
		v.Mount()
	})
}

// TestTreeCommandsCommit: our cp, tar and rm commit before they exit, also where sync does not.
func TestTreeCommandsCommit(t *testing.T) {
	v := NewVolume(t)
	v.Options = "durable=fsync"
	v.Mount()
	source := t.TempDir()
	MustBash(t, fmt.Sprintf("cd %s; mkdir -p %[2]s/d; echo text >%[2]s/d/f; tar -cf t.tar %[2]s",
		source, filepath.Base(v.Mnt)))
	for _, c := range []struct{ command, result string }{
		{"cp -r %[1]s copy", "cmp %[1]s/t.tar copy/t.tar"},
		{"tar -xf %[1]s/t.tar -C ..", "grep text d/f; : %[1]s"}, // it enters the volume from outside
		{"tar -cf out.tar -C %[1]s t.tar", "tar -xOf out.tar | cmp - %[1]s/t.tar"},
		{"rm -r copy; : %[1]s", "test ! -e copy; : %[1]s"},
		{"rm d/f; : %[1]s", "test ! -e d/f; : %[1]s"},
	} {
		v.Sh(Bin + " " + fmt.Sprintf(c.command, source))
		v.Kill()
		v.Mount().Sh(fmt.Sprintf(c.result, source))
	}
}

// TestSyncBesideRelease: a mount that the last release has made keeps its type in an upgrade, so
// only sync can commit there. That also covers mappings of files that the release has opened.
func TestSyncBesideRelease(t *testing.T) {
	old, v := ReleaseProgram(t), NewVolume(t)
	v.MountWith(old)
	upgrade := func(program string) {
		if out, err := v.Upgrade("--program", program); err != nil {
			t.Fatalf("upgrade to %s: %v %s", program, err, out)
		}
	}
	upgrade(Bin)
	wantSyncStatus(v, `"sync":true,"syncfs":false`)
	if out, _ := v.Scoutfs("health", "-p", v.Mnt); !strings.Contains(out, "sync_not_durable") {
		t.Errorf("health: %s", out)
	}
	upgrade(old)
	v.Sh("sync")
	survives(v, func() {
		upgrade(Bin)
		v.Sh("touch after; sync")
	})
	v.Sh("test -e after")
	wantSyncStatus(v, `{"sync":true,"syncfs":true}`)
	v.Options = "plainroot"
	v.Remount()
	upgrade(old)
	upgrade(Bin)
	survives(v, func() { v.Sh("sync -f .") })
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
	ended := EndOf(c)
	NoError(t, "sync waits", Until(func() bool { return WaitsIn(c.Process.Pid, unix.SYS_SYNC) || len(ended) > 0 }))
	return syncProcess{c.Process, ended}
}

// TestSyncOnHungDevice: sync waits for a commit that hangs, and can be killed. It ends with the
// mount, although the killed daemon cannot exit while it waits for the device.
func TestSyncOnHungDevice(t *testing.T) {
	v, r := MountOverRoute(t)
	counter := v.Status("counters/trans_commit_sync_fs") // finding it needs the device
	start := func() syncProcess {
		calls, err := os.ReadFile(counter)
		NoError(t, "counter", err)
		s := startSync(t)
		NoError(t, "sync arrives",
			Until(func() bool { b, _ := os.ReadFile(counter); return string(b) != string(calls) }))
		return s
	}
	timerFired := func() bool { // then there may have been nothing to commit
		b, _ := os.ReadFile(filepath.Join(counter, "../trans_commit_timer"))
		return string(b) != "0\n"
	}
	v.Sh("touch first; sync .; touch first")
	r.Hang()
	release := sync.OnceFunc(r.Release)
	defer release() // each sync of the host would hang
	killed, waiting := start(), start()
	_ = killed.Kill() // it may have ended
	if err := <-killed.ended; (err == nil || len(waiting.ended) > 0) && !timerFired() {
		t.Errorf("sync has returned without a commit: %v", err)
	}
	pid := v.PID()
	NoError(t, "kill", unix.Kill(pid, unix.SIGKILL))
	NoError(t, "unmount", unix.Unmount(v.Mnt, unix.MNT_FORCE|unix.MNT_DETACH))
	NoError(t, "sync ends with the mount", Until(func() bool { return len(waiting.ended) > 0 }))
	NoError(t, "sync", <-waiting.ended)
	release()
	NoError(t, "exit", Until(func() bool { return unix.Kill(pid, 0) != nil }))
	v.Mount()
}

// TestSyncfsHelpers uses mount(8) and umount(8), with an option of release 0.7.
func TestSyncfsHelpers(t *testing.T) {
	v := NewHost(t, false)
	v.Prints("fuseblk.scoutfs",
		fmt.Sprintf("mount -t scoutfs -o metadev_path=%s,quorum_slot_nr=0,durable=syncfs %s %s && "+
			"touch %[3]s/f && mount -o remount,ro %[3]s && findmnt -n -O ro -o FSTYPE %[3]s && umount %[3]s",
			v.Meta, v.Data, v.Mnt))
	if v.PID() != 0 {
		t.Error("umount returned before the daemon had exited")
	}
}

// TestSyncWithoutLoopDevices: a mount on which sync would commit nothing needs an option.
func TestSyncWithoutLoopDevices(t *testing.T) {
	NoError(t, "hide", unix.Mount("/dev/null", "/dev/loop-control", "", unix.MS_BIND, ""))
	v := NewVolume(t)
	for _, v.Options = range []string{"", "durable=sync", "durable=syncfs"} {
		out, err := v.Scoutfs(v.MountArgs()...)
		if err == nil || !strings.Contains(out, "mount with durable=fsync") || strings.Count(out, "\n") != 1 {
			t.Errorf("mount with %q: %v %s", v.Options, err, out)
		}
	}
	v.Options = "durable=fsync"
	wantSyncStatus(v.Mount(), `"sync":false,"syncfs":false`)
	v.Prints("fuse.scoutfs", "findmnt -n -o FSTYPE "+v.Mnt)
	if out, _ := v.Scoutfs("health", "-p", v.Mnt); strings.Contains(out, "sync_not_durable") {
		t.Errorf("health: %s", out)
	}
}
