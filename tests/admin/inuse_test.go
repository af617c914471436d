// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/host/mountpoint"
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// A process in another mount namespace keeps a volume mounted after its unmount here. umount
// names the process, and so does a second umount that finds the directory unmounted.
func TestUmountNamesOtherNamespace(t *testing.T) {
	v := NewVolume(t).Mount()
	user := exec.Command("unshare", "-m", "--propagation", "private", "sleep", "1000")
	if err := user.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = user.Process.Kill(); _ = user.Wait() }()
	for end := time.Now().Add(Limit); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if comm, _ := Command(Limit, "cat", fmt.Sprintf("/proc/%d/comm", user.Process.Pid)); comm == "sleep\n" {
			break
		}
	}
	var commands [2]*exec.Cmd
	var out [2]LockedBuffer
	for i := range commands {
		commands[i] = exec.Command(Bin, "umount", "--run-dir="+v.Run, v.Mnt)
		commands[i].Stdout, commands[i].Stderr = &out[i], &out[i]
		NoError(t, "umount", commands[i].Start())
		for end := time.Now().Add(Limit); mountpoint.IsMounted(v.Mnt) && time.Now().Before(end); {
			time.Sleep(10 * time.Millisecond)
		}
	}
	want := fmt.Sprintf("sleep (pid %d) in another mount namespace", user.Process.Pid)
	for i := range commands {
		for end := time.Now().Add(Limit); !strings.Contains(out[i].String(), want); time.Sleep(10 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("umount %d says %q, not %q", i, out[i].String(), want)
			}
		}
	}
	if err := user.Process.Signal(unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	for i, c := range commands {
		if err := c.Wait(); err != nil {
			t.Errorf("umount %d: %v %s", i, err, out[i].String())
		}
	}
}

// A volume has the same device number at its next mount, although other file systems were mounted
// meanwhile: tar -g saves all files again if the number changes.
func TestDeviceNumber(t *testing.T) {
	t.Run("loop device", func(t *testing.T) { testDeviceNumber(t, "", 7, 2256) })
	t.Run("durable=fsync", func(t *testing.T) { testDeviceNumber(t, "durable=fsync", 0, 256) })
}

func testDeviceNumber(t *testing.T, options string, major, firstMinor uint32) {
	var v *Volume
	var want uint64
	number := func() uint64 {
		var st unix.Stat_t
		v.Mount()
		if err := unix.Stat(v.Mnt, &st); err != nil {
			t.Fatal(err)
		}
		fsid, err := strconv.ParseUint(strings.TrimSpace(v.Must("statfs", "-s", "fsid", "-p", v.Mnt)), 16, 64)
		NoError(t, "fsid", err)
		want = unix.Mkdev(major, firstMinor+uint32(fsid%500))
		v.Umount()
		return st.Dev
	}
	var got []uint64
	for range 5 { // another program of the host may take the number at the wrong moment
		v = NewVolume(t)
		v.Options = options
		got = append(got, number())
		other := OpenDir(t)
		if err := unix.Mount("tmpfs", other, "tmpfs", 0, ""); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = unix.Unmount(other, unix.MNT_DETACH) }()
		if n := number(); n == want && n == got[len(got)-1] {
			return
		}
	}
	t.Errorf("device numbers %d and others", got)
}

// umount of a volume in use fails at once and names the program.
func TestUmountNamesUser(t *testing.T) {
	v := NewVolume(t).Mount()
	user := exec.Command("sleep", "1000")
	user.Dir = v.Mnt
	if err := user.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = user.Process.Kill(); _ = user.Wait() }()
	// The command gives its search two seconds, which may be too little on an overloaded host.
	testenv.Await(t, "umount names the program", func() bool {
		out, err := v.Scoutfs("umount", "--run-dir="+v.Run, v.Mnt)
		if err == nil {
			t.Fatal("a volume in use was unmounted")
		}
		return strings.Contains(out, fmt.Sprintf("in use by sleep (pid %d)", user.Process.Pid))
	})
}

// The only member is unmounted before its client. umount -a then ends both, and their status trees.
func TestUmountAll(t *testing.T) {
	v := NewHost(t, false)
	v.Prints("", fmt.Sprintf(`
mount -t scoutfs -o metadev_path=%[1]s,quorum_slot_nr=0 %[2]s %[3]s
mkdir %[3]s2
mount -t scoutfs -o metadev_path=%[1]s %[2]s %[3]s2
echo kept >%[3]s/file
says 'unmount %[3]s2 too' umount %[3]s
grep -q kept %[3]s2/file
umount -a -t fuseblk.scoutfs,fuse.scoutfs-status
lacks " fuse[a-z]*.scoutfs" cat /proc/mounts`, v.Meta, v.Data, v.Mnt))
	v.Check()
}

// The unmount of a dead mount also ends the daemon that waits for a server to replace it.
func TestUmountDuringRestart(t *testing.T) {
	nodes := FormatCluster(t, 3, "127.0.0")[:2]
	MountAll(nodes)
	v := nodes[0]
	nodes[1].Kill()
	v.Kill()
	c := exec.Command(Bin, v.MountArgs()...)
	NoError(t, "mount", c.Start())
	ended := EndOf(c)
	defer c.Process.Kill()
	v.Prints("", fmt.Sprintf("until [ -e %s/waiting/%s.json ]; do sleep 0.1; done", v.Run, v.Escaped()))
	v.Umount()
	if <-ended == nil {
		t.Error("the mount has succeeded")
	}
	v.Prints("", "lacks ' "+v.Mnt+" ' cat /proc/mounts")
	MountAll(nodes)
}

// A daemon is dead before its parent has collected it, which the first process of a container may
// never do. It counts for no majority, and its umount removes its status trees.
func TestUmountWithZombie(t *testing.T) {
	nodes := NewCluster(t, 3)
	dead := nodes[0]
	dead.Umount()
	daemon := exec.Command(Bin, append(dead.MountArgs(), "-f")...)
	NoError(t, "mount", daemon.Start())
	defer func() { _ = daemon.Process.Kill(); _ = daemon.Wait() }()
	for end := time.Now().Add(Limit); dead.PID() != daemon.Process.Pid; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the daemon does not serve its mount")
		}
	}
	rid := dead.Total("rid")[:6]
	NoError(t, "kill", daemon.Process.Kill())
	NoError(t, "wait", unix.Waitid(unix.P_PID, daemon.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil))
	if out := nodes[1].Must("umount", nodes[1].Mnt); !strings.HasSuffix(out, "unmount "+nodes[2].Mnt+" too\n") {
		t.Errorf("umount says %q", out)
	}
	dead.Umount()
	if table, _ := os.ReadFile("/proc/mounts"); strings.Contains(string(table), ".r."+rid) {
		t.Errorf("a status tree of %s is still mounted", rid)
	}
}

// A daemon that is killed while umount waits for it leaves no status trees.
func TestUmountOfKilledDaemon(t *testing.T) {
	v := NewVolume(t).Mount()
	rid, pid := v.Total("rid")[:6], v.PID()
	NoError(t, "stop", unix.Kill(pid, unix.SIGSTOP))
	time.AfterFunc(time.Second, func() { _ = unix.Kill(pid, unix.SIGKILL) }) // sooner than umount does
	v.Must("umount", "-f", v.Mnt)
	if table, _ := os.ReadFile("/proc/mounts"); strings.Contains(string(table), ".r."+rid) {
		t.Errorf("a status tree of %s is still mounted", rid)
	}
	v.Mount()
}
