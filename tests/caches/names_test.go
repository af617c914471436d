// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bufio"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// cacheNames shows the kernel of v names of each kind in a new directory. check lets another mount
// change them, and looks again.
func cacheNames(v *Volume, dir string) (check func(other *Volume)) {
	t := v.T
	v.Sh("mkdir " + dir + "; cd " + dir + "; mkdir dir point; touch unused open dir/f; ln open link; test ! -e missing")
	var held []int
	for _, name := range []string{"open", "link", "dir/f"} {
		fd, err := unix.Open(v.On(dir+"/"+name), unix.O_PATH|unix.O_CLOEXEC, 0)
		NoError(t, "open", err)
		held = append(held, fd)
	}
	// No daemon sees this mount, which its own namespace keeps until the input ends.
	inside := exec.Command("unshare", "-m", "sh", "-ec",
		`mount -t tmpfs none "$0"; touch "$0/f"; echo; cat; test -e "$0/f"`, v.On(dir+"/point"))
	finish := startUntilLine(t, inside)
	return func(other *Volume) {
		t.Helper()
		defer func() {
			for _, fd := range held {
				unix.Close(fd)
			}
		}()
		other.Sh("cd " + dir + "; rm unused link; mv open missing; mv dir moved")
		got := v.Sh("cd " + dir + "; for n in unused link open missing dir moved; do test ! -e $n || echo $n; done")
		if got != "missing\nmoved\n" {
			t.Errorf("%s has the names %q", dir, got)
		}
		finish()
	}
}

// startUntilLine starts a command and waits for its first line. finish closes its input, and
// expects it to succeed.
func startUntilLine(t *testing.T, cmd *exec.Cmd) (finish func()) {
	var said LockedBuffer
	cmd.Stderr = &said
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	finish = sync.OnceFunc(func() {
		in.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("%s: %v\n%s", cmd, err, said.String())
		}
	})
	t.Cleanup(finish)
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatalf("%s has not started: %v", cmd, err)
	}
	return finish
}

// TestNamesOfLoneMount: a mount keeps its names whenever it is alone, also across an upgrade and
// without their locks, and gives them up for each mount that joins.
func TestNamesOfLoneMount(t *testing.T) {
	if KernelBefore(6, 16) {
		t.Skip("this kernel keeps no names")
	}
	v := NewVolume(t).Mount()
	other := v.NewPeer("")
	trace := NewRequestTrace(t)
	trace.Follow(v.Mnt)
	for _, dir := range []string{"first", "again"} {
		check := cacheNames(v, dir)
		v.Sh("echo 1 >" + v.Run + "/debugfs/*/trigger/statfs_lock_purge; stat -f .")
		if dir == "again" {
			out, err := v.Upgrade()
			NoError(t, out, err)
		}
		n := trace.Count(func() { NoError(t, "stat", unix.Stat(v.On(dir+"/dir/f"), new(unix.Stat_t))) })
		if n["LOOKUP"] != 0 {
			t.Errorf("%s: a path needs the requests %v", dir, n)
		}
		check(other.Mount())
		other.Umount()
	}
}

// TestJoinBesideRenames: no name escapes the expiry while a program keeps moving it, also if the
// mount that joins is read-only at first.
func TestJoinBesideRenames(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("mkdir p q; touch p/f")
	fd, err := unix.Open(v.On("p/f"), unix.O_PATH|unix.O_CLOEXEC, 0)
	NoError(t, "open", err)
	defer unix.Close(fd)
	stop := keepDoing(func() bool {
		_, _ = os.Lstat(v.On("p/missing"))
		return NoError(t, "rename", errors.Join(
			unix.Rename(v.On("p/f"), v.On("q/f")), unix.Rename(v.On("q/f"), v.On("p/f"))))
	})
	other := v.NewPeer("ro").Mount()
	stop()
	other.Sh("mount -i -o remount,rw " + other.Mnt + "; mv p/f p/missing")
	v.Sh("test ! -e p/f; test -e p/missing")
	if strings.Contains(v.Log(), "locked directories") {
		t.Error("the renames have kept the expiry from finishing")
	}
}

// TestNamesBesideRelease: the names of a lone mount expire for a mount like that of the original.
func TestNamesBesideRelease(t *testing.T) {
	old, v := Release02(t), NewKeylessVolume(t).Mount()
	other := v.NewPeer("")
	check := cacheNames(v, "joined")
	other.MountWith(old)
	check(other)
}

// TestContainerKeepsItsMounts runs a container with a second volume, a read-only directory and a
// hidden one inside the volume. Then a second mount joins, and changes their neighbours.
func TestContainerKeepsItsMounts(t *testing.T) {
	if _, err := exec.LookPath("runc"); err != nil {
		testenv.Missing(t, "needs the package runc")
	}
	v := NewVolume(t).Mount()
	v.Sh("mkdir -p app/{out,fixed,hidden,work,old}; touch app/hidden/key; cp /bin/bash app/work")
	bundle := OpenDir(t)
	v.Sh("cd " + bundle + "; mkdir root second; for d in bin lib lib64; do ln -s usr/$d root; done")
	const script = `echo
		while read -t 0.01; [ $? -gt 128 ]; do test -d /app/old || true; test ! -e /app/hidden/key; done; set -x
		test -e /app/new; test ! -e /app/hidden/key; test ! -w /app/fixed; echo >/app/out/result
		test -e /app/work/bash; test "$(readlink /proc/$$/exe /proc/$$/cwd | xargs)" = "/app/work/bash /app/work"`
	Write(t, bundle+"/config.json", fmt.Sprintf(`{
		"ociVersion": "1.0.0", "root": {"path": "root"},
		"process": {"args": ["/app/work/bash", "-ec", %q], "cwd": "/app/work", "env": ["PATH=/usr/bin"]},
		"mounts": [
			{"destination": "/proc", "type": "proc", "source": "proc"},
			{"destination": "/dev", "type": "tmpfs", "source": "tmpfs"},
			{"destination": "/usr", "source": "/usr", "options": ["rbind", "ro"]},
			{"destination": "/app", "source": %q, "options": ["bind"]},
			{"destination": "/app/out", "source": %q, "options": ["bind"]}],
		"linux": {
			"namespaces": [{"type": "mount"}, {"type": "pid"}, {"type": "network"}],
			"readonlyPaths": ["/app/fixed"], "maskedPaths": ["/app/hidden"]}}`,
		script, v.On("app"), bundle+"/second"))
	finish := startUntilLine(t, exec.Command("runc", "--root", bundle+"/state",
		"run", "--bundle", bundle, filepath.Base(bundle)))
	v.NewPeer("").Mount().Sh("cd app; for i in 1 2 3; do rmdir old; mkdir old; touch new {work,out,fixed}/$i; done")
	finish()
	v.Sh("test -e " + bundle + "/second/result")
}

// TestServiceKeepsReadOnlyPaths is the same for a service of systemd.
func TestServiceKeepsReadOnlyPaths(t *testing.T) {
	RunUnderSystemd(t, `
mount /mnt/archive
mkdir -p /mnt/archive/app/fixed /mnt/other
mkfifo /run/ready /run/go
systemd-run --wait -p ReadOnlyPaths=/mnt/archive/app/fixed bash -ec '
  echo >/run/ready; read </run/go; cd /mnt/archive/app; test -e fixed/new; test -w .; test ! -w fixed' &
read </run/ready
scoutfs mount -o metadev_path=/volume/meta /volume/data /mnt/other
touch /mnt/other/{.,app,app/fixed}/new
echo >/run/go
wait $!
umount /mnt/other /mnt/archive
`)
}

// TestRequestsOfPathInCluster: a repeated path needs a request only for its file, also after
// another mount has changed other names in its directories. With nopagecache it needs one for each
// component.
func TestRequestsOfPathInCluster(t *testing.T) {
	if KernelBefore(6, 18) {
		t.Skip("the counts are for Linux 6.18 and later")
	}
	v := NewVolume(t).Mount()
	exact := v.NewPeer("nopagecache").Mount()
	v.Sh("mkdir -p a/b/c/d; touch a/b/c/d/file")
	trace := NewRequestTrace(t)
	for _, c := range []struct {
		here, there *Volume
		lookups     int
	}{{v, exact, 1}, {exact, v, 5}} {
		trace.Follow(c.here.Mnt)
		stat := func() { NoError(t, "stat", unix.Stat(c.here.On("a/b/c/d/file"), new(unix.Stat_t))) }
		stat()
		c.there.Sh("touch new a/new a/b/new; rm new a/new a/b/new")
		// The first call renews the leases. A round can outlast them on a busy machine.
		const calls = 10
		want := map[string]int{"LOOKUP": 5 + (calls-1)*c.lookups}
		testenv.Await(t, fmt.Sprint("the requests are ", want), func() bool {
			time.Sleep(100 * time.Millisecond)
			return maps.Equal(want, trace.Count(func() {
				for range calls {
					stat()
				}
			}))
		})
	}
}

// TestLentNames: the very next path sees what another mount has done to a directory whose name the
// kernel has just got, also if this mount has moved that name since.
func TestLentNames(t *testing.T) {
	v := NewVolume(t).Mount()
	other := v.NewPeer("").Mount()
	for _, c := range []struct{ name, last string }{{"rmdir", "p/d"}, {"rename", "p/d"}, {"moved", "q/d"}} {
		other.Sh("mkdir -p " + c.name + "/{p/d,q}")
		first, last := c.name+"/p/d", c.name+"/"+c.last
		fd, err := unix.Open(v.On(first), unix.O_PATH|unix.O_CLOEXEC, 0)
		NoError(t, "open", err)
		defer unix.Close(fd)
		if last != first {
			NoError(t, "rename", unix.Rename(v.On(first), v.On(last)))
		}
		if c.name == "rename" {
			err = unix.Rename(other.On(last), other.On(last+".old"))
		} else {
			err = unix.Rmdir(other.On(last))
		}
		NoError(t, c.name, err)
		if _, err := os.Lstat(v.On(last)); !os.IsNotExist(err) {
			t.Errorf("%s: the old name gives %v", c.name, err)
		}
	}
}
