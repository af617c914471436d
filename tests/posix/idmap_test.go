// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// idOffset is the difference between ids outside and inside of the container.
const idOffset = 100000

// container is a user namespace with an idmapped mount of a directory, as podman and
// Kubernetes make them: users have the same ids in it as on the volume.
type container struct {
	t       *testing.T
	userns  string
	mounted string
}

func newContainer(t *testing.T, dir string) container {
	t.Helper()
	c := exec.Command("cat")
	ids := []syscall.SysProcIDMap{{ContainerID: 0, HostID: idOffset, Size: 65536}}
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, UidMappings: ids, GidMappings: ids}
	in, err := c.StdinPipe()
	NoError(t, "user namespace", err)
	if err := c.Start(); err != nil {
		t.Fatal("user namespace: ", err)
	}
	t.Cleanup(func() {
		in.Close()
		NoError(t, "user namespace", c.Wait())
	})
	x := container{t, fmt.Sprintf("/proc/%d/ns/user", c.Process.Pid), OpenDir(t)}
	ns, err := os.Open(x.userns)
	if err != nil {
		t.Fatal(err)
	}
	defer ns.Close()
	tree, err := unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		t.Fatal("open_tree: ", err)
	}
	defer unix.Close(tree)
	err = unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH,
		&unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(ns.Fd())})
	if errors.Is(err, unix.EINVAL) && KernelBefore(6, 12) {
		t.Skip("idmapped FUSE mounts need Linux 6.12")
	}
	if err == nil {
		err = unix.MoveMount(tree, "", unix.AT_FDCWD, x.mounted, unix.MOVE_MOUNT_F_EMPTY_PATH)
	}
	if err != nil {
		t.Fatal("idmapped mount: ", err)
	}
	t.Cleanup(func() { NoError(t, "umount", unix.Unmount(x.mounted, unix.MNT_DETACH)) })
	return x
}

// as runs a script as a user of the container, in the mounted directory.
func (c container) as(uid int, script string) (string, error) {
	id := fmt.Sprint(uid)
	out, err := Command(Limit, "nsenter", "--user="+c.userns, "-S", id, "-G", id,
		"--", "bash", "-c", StrictBash+"cd "+c.mounted+"; "+script)
	return strings.TrimSpace(out), err
}

func (c container) allowed(uid int, script, want string) {
	c.t.Helper()
	if out, err := c.as(uid, script); err != nil || out != want {
		c.t.Errorf("user %d: %s: %v %q, want %q", uid, script, err, out, want)
	}
}

func (c container) refused(uid int, script, want string) {
	c.t.Helper()
	if out, err := c.as(uid, script); err == nil || !strings.Contains(out, want) {
		c.t.Errorf("user %d: %s: %v %q, want %q", uid, script, err, out, want)
	}
}

// Files of a container's users have the users' ids in the container as owners. The checks of
// owners, modes, ACLs, set-group-id directories and quota use those.
func TestIdmappedMount(t *testing.T) {
	nodes := NewCluster(t, 2)
	v := nodes[0]
	v.Sh("mkdir c; chmod 755 c")
	c := newContainer(t, filepath.Join(v.Mnt, "c"))
	c.allowed(0, "id -u; mkdir open; chmod 1777 open; mkdir team; chgrp 30 team; chmod 2777 team; "+
		"stat -c %u:%g:%a open team", "0\n0:0:1777\n0:30:2777")
	c.allowed(1000, "umask 022; echo x > open/f; ln -s f open/l; mkfifo open/p; mkdir open/d team/d; touch team/f; "+
		"stat -c %u:%g:%a open/f open/p open/d team/d team/f",
		"1000:1000:644\n1000:1000:644\n1000:1000:755\n1000:30:2755\n1000:30:644")
	if out := v.Sh("stat -c %u:%g c/open/f c/open/l c/team/f"); out != "1000:1000\n1000:1000\n1000:30\n" {
		t.Errorf("on the volume: %q", out)
	}
	c.refused(0, "mknod open/null c 1 3", "not permitted")
	c.refused(1001, "touch open/../g", "Permission denied")

	// The other mount has changed the files, so that the daemon checks owners too.
	nodes[1].Sh("chmod 4600 c/open/f; chown 1000 c/team/d")
	c.refused(1001, "chmod 666 open/f", "not permitted")
	c.refused(1001, "cat open/f", "Permission denied")
	c.allowed(1000, "chmod 640 open/f; touch -d @1 open/f; setfacl -m u:1001:r open/f; stat -c %a:%Y open/f", "640:1")
	outside := fmt.Sprint(idOffset + 1000) // the same owner, seen from the host
	if out, err := Command(Limit, "setpriv", "--reuid="+outside, "--regid="+outside,
		"--clear-groups", "chmod", "640", c.mounted+"/open/f"); err != nil {
		t.Errorf("the owner on the host: %v %s", err, out)
	}
	c.allowed(1001, "cat open/f", "x")
	c.refused(1001, "setfacl -b open/f", "not permitted")
	if out := v.Sh("getfacl -nc c/open/f | grep user:1001"); out != "user:1001:r--\n" {
		t.Errorf("ACL on the volume: %q", out)
	}
	c.allowed(0, "chown 1001:1001 open/f; stat -c %u open/f", "1001")

	v.Sh("touch counted; setfattr -n scoutfs.totl.files.7.1000.0 -v 1 counted")
	v.Must("quota-add", "-p", v.Mnt, "-r", "9 7,L,- 1000,U,S 0,L,- I 1 C")
	testenv.Await(t, "creates of one user fail", func() bool {
		out, err := c.as(1000, "mkdir $(mktemp -u open/XXXXXXXX)")
		return err != nil && strings.Contains(out, "quota exceeded")
	})
	c.allowed(1001, "touch open/g; stat -c %u open/g", "1001")
}

// After another mount has given a file to another owner, the old one cannot change the file any
// more, even though this kernel has the old owner in its cache.
func TestEarlierOwner(t *testing.T) {
	nodes := NewCluster(t, 2)
	a, b := nodes[0], nodes[1]
	a.Sh("echo x > f; chown 1000:1000 f; chmod 600 f")
	c := exec.Command("setpriv", "--reuid=1000", "--regid=1000", "--clear-groups", "bash", "-c",
		"exec 3< "+a.Mnt+"/f; echo open; read; chmod 666 /proc/self/fd/3")
	in, err := c.StdinPipe()
	NoError(t, "pipe", err)
	out, err := c.StdoutPipe()
	NoError(t, "pipe", err)
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "open\n" {
		t.Fatalf("%q %v", line, err)
	}
	b.Sh("chown 1001:1001 f")
	in.Close()
	if c.Wait() == nil {
		t.Error("an earlier owner could change the mode")
	}
	if mode := b.Sh("stat -c %a f"); mode != "600\n" {
		t.Errorf("mode %s", mode)
	}
	a.Sh("chmod 640 f") // root has permission
}
