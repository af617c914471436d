// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/tests/rig/testenv"
)

// systemdCgroups returns the control groups of this process in the hierarchies that systemd uses.
func systemdCgroups(t *testing.T) (dirs []string) {
	t.Helper()
	own, err := os.ReadFile("/proc/self/cgroup")
	NoError(t, "read the control groups", err)
	mounts := map[string][]string{"name=systemd": {"systemd"}, "": {"unified", "."}}
	for line := range strings.Lines(string(own)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		for _, mount := range mounts[fields[1]] {
			dir := filepath.Join("/sys/fs/cgroup", mount, fields[2])
			if _, err := os.Stat(filepath.Join(dir, "cgroup.procs")); err == nil {
				dirs = append(dirs, dir)
			}
		}
	}
	return dirs
}

// inNewCgroup returns a command that runs in a control group of its own. The end of the test kills
// the processes in that group, and removes it.
func inNewCgroup(t *testing.T, name string, args ...string) *exec.Cmd {
	t.Helper()
	var script string
	for _, parent := range systemdCgroups(t) {
		dir, err := os.MkdirTemp(parent, "scoutfs-test")
		NoError(t, "make a control group", errors.Join(err, os.Chmod(dir, 0o755)))
		script += fmt.Sprintf("echo $$ >'%s/cgroup.procs'; ", dir)
		t.Cleanup(func() {
			if !testenv.Until(Limit, func() bool { return RemoveCgroup(dir) == nil }) {
				t.Errorf("processes remain in %s", dir)
			}
		})
	}
	return exec.Command("sh", append([]string{"-ec", script + `exec "$0" "$@"`, name}, args...)...)
}

// RemoveCgroup kills the processes of a control group and of all groups below it, and removes the
// groups. It fails until the processes have exited.
func RemoveCgroup(dir string) error {
	pids, _ := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
	for text := range strings.FieldsSeq(string(pids)) {
		if pid, _ := strconv.Atoi(text); pid > 0 {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			_ = RemoveCgroup(filepath.Join(dir, e.Name())) // then its parent is busy
		}
	}
	if err := os.Remove(dir); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// LockedBuffer is the output of a command so far.
type LockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

// Write appends to the buffer.
func (l *LockedBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

// String returns all that was written.
func (l *LockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// systemdHost is a container that acts as a separate host with this host's programs: systemd runs
// the units of the test.
type systemdHost struct {
	t     *testing.T
	Root  string
	binds []string
}

// NewSystemdHost makes the root directory of a container. The volume's files are in /volume there.
func NewSystemdHost(v *Volume) *systemdHost {
	v.T.Helper()
	if _, err := exec.LookPath("systemd-nspawn"); err != nil {
		testenv.Missing(v.T, "needs the package systemd-container")
	}
	c := &systemdHost{t: v.T, Root: OpenDir(v.T)}
	for _, dir := range []string{
		"etc/systemd/system", "mnt/archive", "root", "run", "tmp", "usr/sbin", "var/log/journal", "volume",
	} {
		if err := os.MkdirAll(filepath.Join(c.Root, dir), 0o755); err != nil {
			v.T.Fatal(err)
		}
	}
	for _, name := range []string{"bin", "sbin", "lib", "lib32", "lib64", "libx32"} {
		if to, err := os.Readlink("/" + name); err == nil {
			c.symlink(to, name)
		}
	}
	dirs, _ := filepath.Glob("/usr/*")
	for _, dir := range dirs {
		if dir != "/usr/sbin" { // it gets the mount helpers
			c.binds = append(c.binds, "--bind-ro="+dir)
		}
	}
	for _, file := range []string{
		"/etc/passwd", "/etc/group", "/etc/ld.so.cache", Bin, "../packaging/umount.fuse.scoutfs",
	} {
		to := file
		if !strings.HasPrefix(file, "/etc/") {
			to = "usr/sbin/" + filepath.Base(file)
		}
		b, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(filepath.Join(c.Root, to), b, 0o755)
		}
		if err != nil {
			v.T.Fatal(err)
		}
	}
	c.symlink("scoutfs", "usr/sbin/mount.scoutfs")
	c.symlink("umount.fuse.scoutfs", "usr/sbin/umount.fuseblk.scoutfs")
	c.Write("etc/machine-id", strings.Repeat("1", 32)+"\n")
	c.binds = append(c.binds, "--bind="+filepath.Dir(v.Meta)+":/volume", "--bind=/dev/fuse", "--bind=/dev/loop-control")
	return c
}

func (c *systemdHost) symlink(to, name string) {
	c.t.Helper()
	if err := os.Symlink(to, filepath.Join(c.Root, name)); err != nil {
		c.t.Fatal(err)
	}
}

func (c *systemdHost) Write(name, text string) {
	c.t.Helper()
	if err := os.WriteFile(filepath.Join(c.Root, name), []byte(text), 0o755); err != nil {
		c.t.Fatal(err)
	}
}

// Boot starts the container with a unit and its dependencies. The returned function shuts it down
// like a host, and waits for that. Containers must not share a control group, since each systemd
// removes the empty groups in which the other is about to start a service.
func (c *systemdHost) Boot(unit string) (shutdown func()) {
	c.t.Helper()
	args := append([]string{"-q", "-D", c.Root,
		"--register=no", "--keep-unit", "--private-network", "--capability=all", "--console=pipe",
		"--system-call-filter=open_by_handle_at", // the archiver opens inodes by number
		"--kill-signal=SIGRTMIN+4"}, c.binds...)
	AllowTmp(c.t)
	cmd := inNewCgroup(c.t, "systemd-nspawn",
		append(args, "/usr/lib/systemd/systemd", "--unit="+unit, "--show-status=no")...)
	var out LockedBuffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	ended := EndOf(cmd)
	c.t.Cleanup(func() {
		_ = cmd.Process.Kill()
		if c.t.Failed() {
			journal, _ := Command(Limit, "journalctl", "--root", c.Root, "-o", "cat", "-n", "40")
			c.t.Logf("the container:\n%s%s", out.String(), journal)
		}
	})
	return func() {
		c.t.Helper()
		if err := cmd.Process.Signal(unix.SIGTERM); err != nil {
			c.t.Fatal(err)
		}
		select {
		case <-ended: // its exit code also reports directories that it left in /run
		case <-time.After(5 * time.Minute):
			c.t.Fatal("the container does not shut down")
		}
	}
}

// scriptHead begins the scripts that run in the container. Each step waits for a state, not for a
// time.
const scriptHead = `#!/bin/bash
exec >/volume/log 2>&1
# The status only helps a reader of the log. It fails if a unit is stopping or has just gone.
trap '{ rc=$?; set +x; } 2>/dev/null; systemctl status "scoutfs*" || true
  echo $rc >/volume/rc; mv /volume/rc /volume/result' EXIT
` + StrictBash + `set -x
dir=/mnt/archive
# Commands such as systemctl status fail in some awaited states, so only the grep after them counts.
await() { local -; set +x +o pipefail; until eval "$1" &>/dev/null; do ((SECONDS < 240)); sleep 0.2; done; }
shows() { await "systemctl status 'scoutfs*' | grep '$1'"; }
crash() { pid=$(grep -oP '"pid":\K\d+' /run/scoutfs/mounts/*.json); kill -9 $pid; await "test ! -e /proc/$pid"; }
works() { await "stat -f $dir && grep kept $dir/file"; shows "Status: .$1"; await "systemctl is-active mnt-archive.mount"; }
# Failed units are listed too. In a container with cgroup v1 systemd may not learn that a scope is empty.
no_units() {
  local units
  units=$(systemctl list-units --no-legend "$@") || return
  lacks . sed '/\.scope  *loaded  *active  *running/d' <<<"$units"
}
gone() { await "no_units 'scoutfs*' $* && lacks '^scoutfs$' cat /proc/[0-9]*/comm"; }
unmounted() { lacks " $dir " cat /proc/mounts; }
unmount() {
  umount $dir
  gone mnt-archive.mount
  unmounted
}
agent=scoutfs-archive@mnt-archive
serves() { await "scoutfs archive status $dir | grep '^agent .*process'"; }
`

// RunUnderSystemd runs a script on a host with the installed units, and with a volume in fstab.
func RunUnderSystemd(t *testing.T, script string) {
	v := NewVolume(t)
	c := NewSystemdHost(v)
	out, err := Command(Limit, "env", "-C", "..", "DESTDIR="+c.Root, "PREFIX=/opt", "PROGRAM="+Bin, "packaging/install")
	NoError(t, out, err)
	for _, unit := range []string{
		"scoutfs@.service", "scoutfs-archive@.service", "scoutfs-tape.service", "scoutfs-mounted@.target",
		"scoutfs-recalls@.target", "scoutfs-alive@.service",
	} {
		c.symlink("/opt/lib/systemd/system/"+unit, "etc/systemd/system/"+unit)
	}
	if err := os.Mkdir(filepath.Join(c.Root, "etc/systemd/system/service.d"), 0o755); err != nil {
		t.Fatal(err)
	}
	c.Write("etc/systemd/system/service.d/soon.conf", "[Service]\nRestartSec=1\n")
	const options = "metadev_path=/volume/meta,quorum_slot_nr=0"
	c.Write("etc/fstab", "/volume/data /mnt/archive scoutfs "+options+",nosuid,_netdev 0 0\n")
	c.Write("etc/scoutfs/mnt-archive.conf", "DATA=/volume/data\nDIR=/mnt/archive\nOPTIONS="+options+"\n")
	c.Write("etc/systemd/system/test.service", "[Unit]\nRequires=basic.target\n[Service]\nExecStart=/root/test\n")
	c.Write("root/test", scriptHead+script)
	defer c.Boot("test.service")()
	var result []byte
	for end := time.Now().Add(5 * time.Minute); result == nil &&
		time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		result, _ = os.ReadFile(filepath.Join(filepath.Dir(v.Meta), "result"))
	}
	if string(result) != "0\n" {
		log, _ := os.ReadFile(filepath.Join(filepath.Dir(v.Meta), "log"))
		// The report of CI has only the first line of a message.
		last, _, _ := bytes.Cut(log[bytes.LastIndex(log, []byte("\n+"))+1:], []byte("\n"))
		t.Errorf("exit code %q after %q:\n%s", result, last, log)
	}
}

// WhileAlive runs the command of scoutfs-alive@.service. The result waits until it has exited.
func (v *Volume) WhileAlive() (wait func()) {
	c := exec.Command(Bin, "while-alive", "--run-dir="+v.Run, v.Mnt)
	c.Stderr = os.Stderr
	ready, err := net.ListenPacket("unixgram", filepath.Join(OpenDir(v.T), "notify"))
	NoError(v.T, "listen", err)
	defer ready.Close()
	c.Env = append(os.Environ(), "NOTIFY_SOCKET="+ready.LocalAddr().String())
	NoError(v.T, "start while-alive", c.Start())
	exited := make(chan error, 1)
	go func() {
		exited <- c.Wait()
		ready.Close()
	}()
	_, _, err = ready.ReadFrom(make([]byte, 100))
	NoError(v.T, "wait until while-alive is ready", err)
	return func() { NoError(v.T, "while-alive", <-exited) }
}
