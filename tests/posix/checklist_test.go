// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// checklist is the acceptance checklist of the interfaces that archive software uses, on two mounts
// of one volume. See doc/reference/ioctls.md.
type checklist struct {
	*testing.T
	a, b *Volume
}

// TestChecklist goes through the checklist. Its last check, the S3 gateway, is `make suite
// NAME=gateway`.
func TestChecklist(t *testing.T) {
	nodes := NewCluster(t, 2)
	for i, check := range []struct {
		name string
		run  func(c *checklist)
	}{
		{"numbers and sizes", (*checklist).numbers},
		{"stat of an empty file", (*checklist).statEmpty},
		{"stat after a write", (*checklist).statWritten},
		{"release", (*checklist).release},
		{"release of another version", (*checklist).releaseStale},
		{"readers wait for data", (*checklist).readersWait},
		{"data-wait-err", (*checklist).waitErr},
		{"writers wait for the first offline block", (*checklist).writersWait},
		{"truncation of offline files", (*checklist).truncations},
		{"offline files from attributes", (*checklist).offlineFromAttributes},
		{"hidden xattrs", (*checklist).hidden},
		{"totals", (*checklist).totals},
		{"numbers in totals", (*checklist).totalNumbers},
		{"places in the index", (*checklist).indexPlaces},
		{"search", (*checklist).search},
		{"quota", (*checklist).quota},
		{"retention", (*checklist).retention},
		{"parts become one file", (*checklist).moveParts},
		{"moves that are refused", (*checklist).moveRefused},
		{"names of an inode", (*checklist).names},
		{"walk-inodes on both mounts", (*checklist).walk},
		{"handles", (*checklist).handles},
		{"O_TMPFILE and linkat", (*checklist).tmpfile},
		{"rename into itself from two mounts", (*checklist).loops},
		{"an open file that another mount removes", (*checklist).orphan},
		{"df", (*checklist).diskFree},
		{"status files", (*checklist).statusFiles},
	} {
		t.Run(fmt.Sprintf("%02d %s", i+1, check.name), func(t *testing.T) {
			for _, v := range nodes {
				v.T = t
			}
			check.run(&checklist{t, nodes[0], nodes[1]})
		})
	}
	for _, v := range nodes {
		v.T = t
	}
}

// same fails the check unless both are the same.
func (c *checklist) same(what, got, want string) {
	c.Helper()
	if got != want {
		c.Errorf("%s: %q, want %q", what, got, want)
	}
}

// wantErrno fails the check unless err is the expected error; 0 is success.
func (c *checklist) wantErrno(what string, err error, want syscall.Errno) {
	c.Helper()
	if want == 0 && err == nil || want != 0 && err == want {
		return
	}
	c.Errorf("%s: %v, want %v", what, err, want)
}

// stat is a field in the output of the command stat.
func (c *checklist) stat(path, field string) int {
	c.Helper()
	n, err := strconv.Atoi(strings.TrimSpace(c.a.Must("stat", "-s", field, c.a.On(path))))
	NoError(c.T, field, err)
	return n
}

func (c *checklist) fiemap(path string) string {
	c.Helper()
	return c.a.Must("get-fiemap", c.a.On(path))
}

// archive makes a file of n blocks of random data, copies it to PATH.copy outside of the volume,
// and releases it. It returns the copy and the data version.
func (c *checklist) archive(path string, blocks int) (copied, version string) {
	c.Helper()
	copied = filepath.Join(c.TempDir(), "copy")
	c.a.Sh(fmt.Sprintf("head -c %d /dev/urandom > %s; cp %s %s", blocks*format.SmallSize, path, path, copied))
	version = fmt.Sprint(c.stat(path, "data_version"))
	c.a.Must("release", "-V", version, c.a.On(path))
	return copied, version
}

// waiter starts a program that needs offline data, and returns when data-waiting prints the line
// for it.
func (c *checklist) waiter(line, name string, args ...string) (*exec.Cmd, <-chan error) {
	c.Helper()
	cmd := exec.Command(name, args...)
	cmd.Dir = c.a.Mnt
	NoError(c.T, name, cmd.Start())
	ended := EndOf(cmd)
	testenv.Await(c.T, line, func() bool {
		return c.a.Must("data-waiting", "-p", c.a.Mnt, "-I", "0", "-B", "0") == line+"\n"
	})
	return cmd, ended
}

// numbers compares the numbers that clients were built with: those of the original's header.
func (c *checklist) numbers() {
	if len(format.Ioctls) != 25 {
		c.Errorf("%d ioctls", len(format.Ioctls))
	}
	for _, x := range clientNumbers {
		if uint32(x.client) != uint32(x.ours) || x.size > 0 && x.size != uintptr(x.ours.Size()) {
			c.Errorf("%#x with %d bytes, the client has %#x with %d", x.ours, x.ours.Size(), x.client, x.size)
		}
	}
}

func (c *checklist) statEmpty() {
	c.a.Sh("touch empty")
	for _, field := range []string{"data_version", "online_blocks", "offline_blocks"} {
		if n := c.stat("empty", field); n != 0 {
			c.Errorf("%s %d", field, n)
		}
	}
	if m, d := c.stat("empty", "meta_seq"), c.stat("empty", "data_seq"); m != d || m <= 0 {
		c.Errorf("meta_seq %d, data_seq %d", m, d)
	}
}

func (c *checklist) statWritten() {
	c.a.Sh("head -c 1M /dev/urandom > written")
	if n, v := c.stat("written", "online_blocks"), c.stat("written", "data_version"); n != 256 || v < 1 {
		c.Errorf("online_blocks %d, data_version %d", n, v)
	}
	c.same("blocks of 512 bytes", c.a.Sh("stat -c %b written"), "2048\n")
}

func (c *checklist) release() {
	before := c.a.Sh("stat -c '%b %s %y %z' written")
	version := c.stat("written", "data_version")
	c.a.Must("release", "-V", fmt.Sprint(version), c.a.On("written"))
	if on, off, v := c.stat("written", "online_blocks"), c.stat("written", "offline_blocks"), c.stat("written",
		"data_version"); on != 0 || off != 256 || v != version {
		c.Errorf("online_blocks %d, offline_blocks %d, data_version %d, want 0, 256, %d", on, off, v, version)
	}
	c.same("blocks, size and times", c.a.Sh("stat -c '%b %s %y %z' written"), before)
	c.same("on the other mount", c.b.Sh("stat -c '%b %s %y %z' written"), before)
}

func (c *checklist) releaseStale() {
	c.a.Sh("echo data > stale")
	out, err := c.a.Scoutfs("release", "-V", fmt.Sprint(c.stat("stale", "data_version")+1), c.a.On("stale"))
	if err == nil || !strings.HasSuffix(out, "scoutfs: release failed: Stale file handle (116)\n") {
		c.Errorf("release of another version: %v %s", err, out)
	}
	c.same("the data", c.a.Sh("cat stale"), "data\n")
}

// readersWait: staging lets a reader finish, on the mount that stages and on another one; ^C ends a
// wait.
func (c *checklist) readersWait() {
	copied, version := c.archive("read", 300)
	line := "ino " + Inode(c.T, c.a, "read") + " iblock 0 ops read"
	cmd, ended := c.waiter(line, "cat", "read")
	NoError(c.T, "^C", cmd.Process.Signal(syscall.SIGINT))
	if err := <-ended; err == nil || err.Error() != "signal: interrupt" {
		c.Errorf("cat after ^C: %v", err)
	}
	f, err := os.Open(c.a.On("read"))
	NoError(c.T, "open", err)
	defer f.Close()
	_, err = Interrupted(func() (int, error) { return unix.Read(int(f.Fd()), make([]byte, 10)) })
	c.wantErrno("read with a signal that is handled", err, unix.EINTR)
	_, ended = c.waiter(line, "cmp", "read", copied)
	c.b.Must("stage", "-V", version, copied, c.b.On("read"))
	NoError(c.T, "the reader", <-ended)
	c.same("waiting", c.a.Must("data-waiting", "-p", c.a.Mnt, "-I", "0", "-B", "0"), "")
}

func (c *checklist) waitErr() {
	_, version := c.archive("lost", 1)
	ino := Inode(c.T, c.a, "lost")
	cmd, ended := c.waiter("ino "+ino+" iblock 0 ops read", "cat", "lost")
	NoError(c.T, "kill", cmd.Process.Kill())
	<-ended
	testenv.Await(c.T, "no waiter is left behind", func() bool {
		return c.a.Must("data-waiting", "-p", c.a.Mnt, "-I", "0", "-B", "0") == ""
	})
	_, ended = c.waiter("ino "+ino+" iblock 0 ops read", "sh", "-c", "cat lost 2>&1 | grep 'Input/output error'")
	out := c.a.Must("data-wait-err", "-p", c.a.Mnt, "-I", ino, "-V", version,
		"-F", "0", "-C", "4K", "-O", "read", "-E", "-5")
	c.same("data-wait-err", out, "data_wait_err found 1 waiters.\n")
	NoError(c.T, "the reader fails with EIO", <-ended)
}

func (c *checklist) writersWait() {
	copied, version := c.archive("part", 8)
	c.a.Must("stage", "-V", version, "-l", "12K", copied, c.a.On("part"))
	_, ended := c.waiter("ino "+Inode(c.T, c.a, "part")+" iblock 3 ops write",
		"dd", "if=/dev/zero", "of=part", "bs=1", "count=1", "conv=notrunc", "status=none")
	c.a.Sh(fmt.Sprintf("dd if=%s of=%s.rest bs=4k skip=3 status=none", copied, copied))
	c.a.Must("stage", "-V", version, "-o", "12K", copied+".rest", c.a.On("part"))
	NoError(c.T, "the writer", <-ended)
	c.a.Sh("cmp -i 1 part " + copied)
}

func (c *checklist) truncations() {
	copied, version := c.archive("cut", 4)
	c.a.Sh("truncate -s 16K cut") // to its own size
	if v := fmt.Sprint(c.stat("cut", "data_version")); v != version {
		c.Errorf("data_version %s after a truncation to the same size, want %s", v, version)
	}
	_, ended := c.waiter("ino "+Inode(c.T, c.a, "cut")+" iblock 0 ops change_size", "truncate", "-s", "8K", "cut")
	c.a.Must("stage", "-V", version, copied, c.a.On("cut"))
	NoError(c.T, "the truncation", <-ended)
	c.a.Sh("cmp -n 8192 cut " + copied)
	c.archive("gone", 4)
	c.a.Sh(": > gone")
	c.same("extents of an empty file", c.fiemap("gone"), "extents: 0\n")
}

func (c *checklist) offlineFromAttributes() {
	c.a.Sh("touch sparse offline")
	c.a.Must("set-attr-x", "-v", "1", "-s", "10000000", c.a.On("sparse"))
	c.same("size", c.a.Sh("stat -c %s sparse"), "10000000\n")
	c.same("extents of a hole", c.fiemap("sparse"), "extents: 0\n")
	c.a.Must("setattr", "-V", "1", "-s", "10000000", "--offline", c.a.On("offline"))
	c.same("extents", c.fiemap("offline"), "0: offset: 0 0 length: 2442 flags: O.L\nextents: 1\n")
}

func (c *checklist) hidden() {
	c.a.Sh("touch hidden; setfattr -n scoutfs.hide.x -v 1 hidden; setfattr -n user.seen hidden")
	c.same("names", c.a.Sh("getfattr -m - hidden"), "# file: hidden\nuser.seen\n\n")
	c.same("hidden names", c.b.Must("list-hidden-xattrs", c.b.On("hidden")), "scoutfs.hide.x\n")
	c.same("value", c.b.Sh("getfattr --only-values -n scoutfs.hide.x hidden"), "1")
}

func (c *checklist) totals() {
	c.a.Sh("touch t1; setfattr -n scoutfs.totl.t.1.2.3 -v 5 t1; sync .")
	c.b.Sh("touch t2; setfattr -n scoutfs.totl.t.1.2.3 -v 5 t2; sync .")
	c.a.DropWeak()
	c.same("totals", c.a.Must("read-xattr-totals", "-p", c.a.Mnt), "1.2.3 = 10, 2\n")
}

func (c *checklist) totalNumbers() {
	for _, v := range []string{"+5", " 5", "", "5x", strings.Repeat("0", 24)} {
		c.wantErrno("total "+v, unix.Setxattr(c.a.On("t1"), "scoutfs.totl.t.1.2.3", []byte(v), 0), unix.EINVAL)
	}
}

func (c *checklist) indexPlaces() {
	set := func(name, value string) error { return unix.Setxattr(c.a.On("t1"), name, []byte(value), 0) }
	c.wantErrno("place 300.1", set("scoutfs.indx.i.300.1", ""), unix.EINVAL)
	c.wantErrno("place with a value", set("scoutfs.indx.i.255.1", "x"), unix.EINVAL)
	c.wantErrno("place 255.1", set("scoutfs.indx.i.255.1", ""), 0)
	c.a.Sh("sync .")
	c.b.DropWeak()
	c.same("index", c.b.Must("read-xattr-index", "-p", c.b.Mnt), "255.1 = "+Inode(c.T, c.a, "t1")+"\n")
}

func (c *checklist) search() {
	c.a.Sh("touch found; setfattr -n scoutfs.srch.s found; sync .")
	c.same("found", c.b.Must("search-xattrs", "-p", c.b.Mnt, "scoutfs.srch.s"), Inode(c.T, c.a, "found")+"\n")
	c.b.Sh("setfattr -x scoutfs.srch.s found; sync .")
	c.same("found after removal", c.a.Must("search-xattrs", "-p", c.a.Mnt, "scoutfs.srch.s"), "")
}

func (c *checklist) quota() {
	const rule = "7 0,L,- 0,L,- 0,L,- I 1 C"
	c.a.Sh("touch counted; setfattr -n scoutfs.totl.files.0.0.0 -v 1 counted; sync .")
	c.a.Must("quota-add", "-p", c.a.Mnt, "-r", rule)
	testenv.Await(c.T, "create fails with EDQUOT", func() bool {
		c.b.DropWeak() // otherwise the data could be 10 s old
		f, err := os.CreateTemp(c.b.Mnt, "new")
		if err == nil {
			f.Close()
		}
		return err != nil && strings.Contains(err.Error(), "disk quota exceeded")
	})
	c.a.Must("quota-del", "-p", c.a.Mnt, "-r", rule)
	c.a.Sh("touch allowed")
	c.b.Sh("touch allowed-too; setfattr -x scoutfs.totl.files.0.0.0 counted")
}

func (c *checklist) retention() {
	c.a.Sh("mkdir kept; echo kept > kept/f; touch kept/other")
	path := c.a.On("kept/f")
	version := fmt.Sprint(c.stat("kept/f", "data_version"))
	c.a.Must("set-attr-x", "--retention", "1", path)
	c.same("retention", c.b.Must("get-attr-x", "--retention", c.b.On("kept/f")), "1\n")
	write := WithFile(path, unix.O_WRONLY, func(fd int) error { _, err := unix.Write(fd, []byte("x")); return err })
	for what, err := range map[string]error{
		"write": write, "truncate": unix.Truncate(path, 1), "chmod": unix.Chmod(path, 0o600),
		"unlink": unix.Unlink(path), "rename": unix.Rename(path, path+"2"),
		"rename over it": unix.Rename(c.a.On("kept/other"), path),
		"a user xattr":   unix.Setxattr(path, "user.x", nil, 0),
	} {
		c.wantErrno(what, err, unix.EPERM)
	}
	c.wantErrno("a trusted xattr", unix.Setxattr(path, "trusted.x", nil, 0), 0)
	c.same("contents", c.b.Sh("cat kept/f"), "kept\n")
	c.a.Must("release", "-V", version, path)
	c.a.Must("set-attr-x", "--retention", "0", path)
	c.a.Sh("rm -r kept")
}

func (c *checklist) names() {
	c.a.Sh("mkdir -p d/e; echo x > d/one; ln d/one d/e/two; ln d/one three")
	ino := Inode(c.T, c.a, "three")
	c.same("links", c.b.Sh("stat -c %h three"), "3\n")
	c.same("paths", c.b.Must("ino-path", "-p", c.b.Mnt, ino), "three\nd/one\nd/e/two\n")
	c.same("entries", regexp.MustCompile(`dir \d+ pos \d+ `).
		ReplaceAllString(c.b.Must("get-referring-entries", "-p", c.b.Mnt, ino), ""),
		"type 8 name three\ntype 8 name one\ntype 8 name two\n")
}

func (c *checklist) walk() {
	walk := func(v *Volume) string { return v.Must("walk-inodes", "-p", v.Mnt, "--", "meta_seq", "0", "-1") }
	testenv.Await(c.T, "both mounts list the same inodes", func() bool {
		// previously removed files may vanish meanwhile
		c.a.Sh("touch walked; sync .")
		// a transaction without changes is committed only after 10 s, and holds the walk back
		c.b.Sh("touch three; sync .")
		out := walk(c.a)
		for _, name := range []string{"walked", "three"} {
			if ino := Inode(c.T, c.a, name); !strings.Contains(out, " "+ino+" ") {
				c.Fatalf("%s, inode %s, is not in\n%s", name, ino, out)
			}
		}
		return out == walk(c.b)
	})
}

// loops moves two directories into each other at the same time. Each kernel alone sees nothing
// wrong.
func (c *checklist) loops() {
	for i := range 5 {
		dir := fmt.Sprint("loop", i)
		c.a.Sh("mkdir -p " + dir + "/x " + dir + "/y")
		c.b.Sh("ls -lR " + dir)
		errs := make([]error, 2)
		var wg sync.WaitGroup
		wg.Go(func() { errs[0] = unix.Rename(c.a.On(dir+"/x"), c.a.On(dir+"/y/x")) })
		wg.Go(func() { errs[1] = unix.Rename(c.b.On(dir+"/y"), c.b.On(dir+"/x/y")) })
		wg.Wait()
		if (errs[0] == nil) == (errs[1] == nil) {
			c.Errorf("renames of two directories into each other: %v, %v", errs[0], errs[1])
		}
		c.same("directories", c.b.Sh("find "+dir+" -type d | wc -l"), "3\n")
	}
}

// orphan: the other mount deletes its removed file when the last descriptor is closed.
func (c *checklist) orphan() {
	for _, v := range []*Volume{c.a, c.b} {
		NoError(c.T, "delay", os.WriteFile(v.Status("mount_options/orphan_scan_delay_ms"), []byte("100"), 0))
	}
	c.a.Sh("echo open > open")
	ino := Inode(c.T, c.a, "open")
	allocated := func() string { return c.b.Must("get-allocated-inos", "-s", "-i", ino, "-p", c.b.Mnt) }
	f, err := os.Open(c.a.On("open"))
	NoError(c.T, "open", err)
	defer f.Close()
	c.b.Sh("rm open; sync .")
	c.same("the inode of an open file", allocated(), ino+"\n")
	b := make([]byte, 10)
	n, err := f.Read(b)
	NoError(c.T, "read", err)
	c.same("contents", string(b[:n]), "open\n")
	f.Close()
	testenv.Await(c.T, "the inode is deleted", func() bool {
		for _, v := range []*Volume{c.a, c.b} { // one of them leads
			_ = v.Arm("log_merge_force_finalize_ours")
			v.Sh("touch t1; sync .")
		}
		return allocated() == ""
	})
}

func (c *checklist) diskFree() {
	testenv.Await(c.T, "free space falls by what a file has", func() bool {
		// blocks of removed files may become free meanwhile
		c.a.Sh("sync .")
		before := c.a.Df()
		c.a.Sh("head -c 16M /dev/zero > $(mktemp bigXXXXXXXX); sync .")
		after := c.a.Df()
		return before[1].Free-after[1].Free == 4096 && after[1].Total == before[1].Total
	})
}

// statusFiles reads the status tree as programs of the original do. TestFenceByAgent covers the
// files of a fence request.
func (c *checklist) statusFiles() {
	for name, format := range map[string]string{
		"fsid": `[0-9a-f]{16}\n`, "rid": `[0-9a-f]{16}\n`, "format_version": `2\n`, "data_device_maj_min": `\d+:\d+\n`,
		"counters/orphan_scan": `\d+\n`, "quorum/is_leader": `[01]`,
		"quorum/status": `quorum_slot_nr 0\nterm \d+\nserver_start_term \d+\nserver_event \d+\nrole [012] \((follower|candidate|leader)\)\n` +
			`vote_for -?\d+\nvote_bits 0x[0-9a-f]+ \(count \d+\)\ntimeout_in_secs \d+\.\d{9}\n` +
			`(last_(send to|recv from) \d+ term \d+ type [0-3] secs_since \d+\.\d{9}\n)*( *HB Delay\(s\) +Count +Secs Since\n( *\d+ +\d+ +\d+\.\d{9}\n)+)?`,
	} {
		b, err := os.ReadFile(c.a.Status(name))
		if err != nil || !regexp.MustCompile(`^`+format+`$`).Match(b) {
			c.Errorf("%s: %q, %v", name, b, err)
		}
	}
	l := Leader(c.T, []*Volume{c.a, c.b})
	if list, err := os.ReadDir(l.Status("fence")); err != nil || len(list) > 0 {
		c.Errorf("fence requests: %v, %v", list, err)
	}
}
