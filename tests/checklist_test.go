// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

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
	"scoutfs/tests/rig/testenv"
)

// checklist is the acceptance checklist of the interfaces that archive software uses, on two mounts
// of one volume. See doc/reference/interfaces.md#ioctls.
type checklist struct {
	*testing.T
	a, b *volume
}

// TestChecklist goes through the checklist. Its last check, the S3 gateway, is `make gateway`.
func TestChecklist(t *testing.T) {
	nodes := newCluster(t, 2)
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
				v.t = t
			}
			check.run(&checklist{t, nodes[0], nodes[1]})
		})
	}
	for _, v := range nodes {
		v.t = t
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
	n, err := strconv.Atoi(strings.TrimSpace(c.a.must("stat", "-s", field, c.a.on(path))))
	noError(c.T, field, err)
	return n
}

func (c *checklist) fiemap(path string) string {
	c.Helper()
	return c.a.must("get-fiemap", c.a.on(path))
}

// archive makes a file of n blocks of random data, copies it to PATH.copy outside of the volume,
// and releases it. It returns the copy and the data version.
func (c *checklist) archive(path string, blocks int) (copied, version string) {
	c.Helper()
	copied = filepath.Join(c.TempDir(), "copy")
	c.a.sh(fmt.Sprintf("head -c %d /dev/urandom > %s; cp %s %s", blocks*format.SmallSize, path, path, copied))
	version = fmt.Sprint(c.stat(path, "data_version"))
	c.a.must("release", "-V", version, c.a.on(path))
	return copied, version
}

// waiter starts a program that needs offline data, and returns when data-waiting prints the line
// for it.
func (c *checklist) waiter(line, name string, args ...string) (*exec.Cmd, <-chan error) {
	c.Helper()
	cmd := exec.Command(name, args...)
	cmd.Dir = c.a.mnt
	noError(c.T, name, cmd.Start())
	ended := endOf(cmd)
	testenv.Await(c.T, line, func() bool {
		return c.a.must("data-waiting", "-p", c.a.mnt, "-I", "0", "-B", "0") == line+"\n"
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
	c.a.sh("touch empty")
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
	c.a.sh("head -c 1M /dev/urandom > written")
	if n, v := c.stat("written", "online_blocks"), c.stat("written", "data_version"); n != 256 || v < 1 {
		c.Errorf("online_blocks %d, data_version %d", n, v)
	}
	c.same("blocks of 512 bytes", c.a.sh("stat -c %b written"), "2048\n")
}

func (c *checklist) release() {
	before := c.a.sh("stat -c '%b %s %y %z' written")
	version := c.stat("written", "data_version")
	c.a.must("release", "-V", fmt.Sprint(version), c.a.on("written"))
	if on, off, v := c.stat("written", "online_blocks"), c.stat("written", "offline_blocks"), c.stat("written",
		"data_version"); on != 0 || off != 256 || v != version {
		c.Errorf("online_blocks %d, offline_blocks %d, data_version %d, want 0, 256, %d", on, off, v, version)
	}
	c.same("blocks, size and times", c.a.sh("stat -c '%b %s %y %z' written"), before)
	c.same("on the other mount", c.b.sh("stat -c '%b %s %y %z' written"), before)
}

func (c *checklist) releaseStale() {
	c.a.sh("echo data > stale")
	out, err := c.a.scoutfs("release", "-V", fmt.Sprint(c.stat("stale", "data_version")+1), c.a.on("stale"))
	if err == nil || !strings.HasSuffix(out, "scoutfs: release failed: Stale file handle (116)\n") {
		c.Errorf("release of another version: %v %s", err, out)
	}
	c.same("the data", c.a.sh("cat stale"), "data\n")
}

// readersWait: staging lets a reader finish, on the mount that stages and on another one; ^C ends a
// wait.
func (c *checklist) readersWait() {
	copied, version := c.archive("read", 300)
	line := "ino " + inode(c.T, c.a, "read") + " iblock 0 ops read"
	cmd, ended := c.waiter(line, "cat", "read")
	noError(c.T, "^C", cmd.Process.Signal(syscall.SIGINT))
	if err := <-ended; err == nil || err.Error() != "signal: interrupt" {
		c.Errorf("cat after ^C: %v", err)
	}
	f, err := os.Open(c.a.on("read"))
	noError(c.T, "open", err)
	defer f.Close()
	_, err = interrupted(func() (int, error) { return unix.Read(int(f.Fd()), make([]byte, 10)) })
	c.wantErrno("read with a signal that is handled", err, unix.EINTR)
	_, ended = c.waiter(line, "cmp", "read", copied)
	c.b.must("stage", "-V", version, copied, c.b.on("read"))
	noError(c.T, "the reader", <-ended)
	c.same("waiting", c.a.must("data-waiting", "-p", c.a.mnt, "-I", "0", "-B", "0"), "")
}

func (c *checklist) waitErr() {
	_, version := c.archive("lost", 1)
	ino := inode(c.T, c.a, "lost")
	cmd, ended := c.waiter("ino "+ino+" iblock 0 ops read", "cat", "lost")
	noError(c.T, "kill", cmd.Process.Kill())
	<-ended
	testenv.Await(c.T, "no waiter is left behind", func() bool {
		return c.a.must("data-waiting", "-p", c.a.mnt, "-I", "0", "-B", "0") == ""
	})
	_, ended = c.waiter("ino "+ino+" iblock 0 ops read", "sh", "-c", "cat lost 2>&1 | grep 'Input/output error'")
	out := c.a.must("data-wait-err", "-p", c.a.mnt, "-I", ino, "-V", version,
		"-F", "0", "-C", "4K", "-O", "read", "-E", "-5")
	c.same("data-wait-err", out, "data_wait_err found 1 waiters.\n")
	noError(c.T, "the reader fails with EIO", <-ended)
}

func (c *checklist) writersWait() {
	copied, version := c.archive("part", 8)
	c.a.must("stage", "-V", version, "-l", "12K", copied, c.a.on("part"))
	_, ended := c.waiter("ino "+inode(c.T, c.a, "part")+" iblock 3 ops write",
		"dd", "if=/dev/zero", "of=part", "bs=1", "count=1", "conv=notrunc", "status=none")
	c.a.sh(fmt.Sprintf("dd if=%s of=%s.rest bs=4k skip=3 status=none", copied, copied))
	c.a.must("stage", "-V", version, "-o", "12K", copied+".rest", c.a.on("part"))
	noError(c.T, "the writer", <-ended)
	c.a.sh("cmp -i 1 part " + copied)
}

func (c *checklist) truncations() {
	copied, version := c.archive("cut", 4)
	c.a.sh("truncate -s 16K cut") // to its own size
	if v := fmt.Sprint(c.stat("cut", "data_version")); v != version {
		c.Errorf("data_version %s after a truncation to the same size, want %s", v, version)
	}
	_, ended := c.waiter("ino "+inode(c.T, c.a, "cut")+" iblock 0 ops change_size", "truncate", "-s", "8K", "cut")
	c.a.must("stage", "-V", version, copied, c.a.on("cut"))
	noError(c.T, "the truncation", <-ended)
	c.a.sh("cmp -n 8192 cut " + copied)
	c.archive("gone", 4)
	c.a.sh(": > gone")
	c.same("extents of an empty file", c.fiemap("gone"), "extents: 0\n")
}

func (c *checklist) offlineFromAttributes() {
	c.a.sh("touch sparse offline")
	c.a.must("set-attr-x", "-v", "1", "-s", "10000000", c.a.on("sparse"))
	c.same("size", c.a.sh("stat -c %s sparse"), "10000000\n")
	c.same("extents of a hole", c.fiemap("sparse"), "extents: 0\n")
	c.a.must("setattr", "-V", "1", "-s", "10000000", "--offline", c.a.on("offline"))
	c.same("extents", c.fiemap("offline"), "0: offset: 0 0 length: 2442 flags: O.L\nextents: 1\n")
}

func (c *checklist) hidden() {
	c.a.sh("touch hidden; setfattr -n scoutfs.hide.x -v 1 hidden; setfattr -n user.seen hidden")
	c.same("names", c.a.sh("getfattr -m - hidden"), "# file: hidden\nuser.seen\n\n")
	c.same("hidden names", c.b.must("list-hidden-xattrs", c.b.on("hidden")), "scoutfs.hide.x\n")
	c.same("value", c.b.sh("getfattr --only-values -n scoutfs.hide.x hidden"), "1")
}

func (c *checklist) totals() {
	c.a.sh("touch t1; setfattr -n scoutfs.totl.t.1.2.3 -v 5 t1; sync .")
	c.b.sh("touch t2; setfattr -n scoutfs.totl.t.1.2.3 -v 5 t2; sync .")
	c.a.dropWeak()
	c.same("totals", c.a.must("read-xattr-totals", "-p", c.a.mnt), "1.2.3 = 10, 2\n")
}

func (c *checklist) totalNumbers() {
	for _, v := range []string{"+5", " 5", "", "5x", strings.Repeat("0", 24)} {
		c.wantErrno("total "+v, unix.Setxattr(c.a.on("t1"), "scoutfs.totl.t.1.2.3", []byte(v), 0), unix.EINVAL)
	}
}

func (c *checklist) indexPlaces() {
	set := func(name, value string) error { return unix.Setxattr(c.a.on("t1"), name, []byte(value), 0) }
	c.wantErrno("place 300.1", set("scoutfs.indx.i.300.1", ""), unix.EINVAL)
	c.wantErrno("place with a value", set("scoutfs.indx.i.255.1", "x"), unix.EINVAL)
	c.wantErrno("place 255.1", set("scoutfs.indx.i.255.1", ""), 0)
	c.a.sh("sync .")
	c.b.dropWeak()
	c.same("index", c.b.must("read-xattr-index", "-p", c.b.mnt), "255.1 = "+inode(c.T, c.a, "t1")+"\n")
}

func (c *checklist) search() {
	c.a.sh("touch found; setfattr -n scoutfs.srch.s found; sync .")
	c.same("found", c.b.must("search-xattrs", "-p", c.b.mnt, "scoutfs.srch.s"), inode(c.T, c.a, "found")+"\n")
	c.b.sh("setfattr -x scoutfs.srch.s found; sync .")
	c.same("found after removal", c.a.must("search-xattrs", "-p", c.a.mnt, "scoutfs.srch.s"), "")
}

func (c *checklist) quota() {
	const rule = "7 0,L,- 0,L,- 0,L,- I 1 C"
	c.a.sh("touch counted; setfattr -n scoutfs.totl.files.0.0.0 -v 1 counted; sync .")
	c.a.must("quota-add", "-p", c.a.mnt, "-r", rule)
	testenv.Await(c.T, "create fails with EDQUOT", func() bool {
		c.b.dropWeak() // otherwise the data could be 10 s old
		f, err := os.CreateTemp(c.b.mnt, "new")
		if err == nil {
			f.Close()
		}
		return err != nil && strings.Contains(err.Error(), "disk quota exceeded")
	})
	c.a.must("quota-del", "-p", c.a.mnt, "-r", rule)
	c.a.sh("touch allowed")
	c.b.sh("touch allowed-too; setfattr -x scoutfs.totl.files.0.0.0 counted")
}

func (c *checklist) retention() {
	c.a.sh("mkdir kept; echo kept > kept/f; touch kept/other")
	path := c.a.on("kept/f")
	version := fmt.Sprint(c.stat("kept/f", "data_version"))
	c.a.must("set-attr-x", "--retention", "1", path)
	c.same("retention", c.b.must("get-attr-x", "--retention", c.b.on("kept/f")), "1\n")
	write := withFile(path, unix.O_WRONLY, func(fd int) error { _, err := unix.Write(fd, []byte("x")); return err })
	for what, err := range map[string]error{
		"write": write, "truncate": unix.Truncate(path, 1), "chmod": unix.Chmod(path, 0o600),
		"unlink": unix.Unlink(path), "rename": unix.Rename(path, path+"2"),
		"rename over it": unix.Rename(c.a.on("kept/other"), path),
		"a user xattr":   unix.Setxattr(path, "user.x", nil, 0),
	} {
		c.wantErrno(what, err, unix.EPERM)
	}
	c.wantErrno("a trusted xattr", unix.Setxattr(path, "trusted.x", nil, 0), 0)
	c.same("contents", c.b.sh("cat kept/f"), "kept\n")
	c.a.must("release", "-V", version, path)
	c.a.must("set-attr-x", "--retention", "0", path)
	c.a.sh("rm -r kept")
}

func (c *checklist) names() {
	c.a.sh("mkdir -p d/e; echo x > d/one; ln d/one d/e/two; ln d/one three")
	ino := inode(c.T, c.a, "three")
	c.same("links", c.b.sh("stat -c %h three"), "3\n")
	c.same("paths", c.b.must("ino-path", "-p", c.b.mnt, ino), "three\nd/one\nd/e/two\n")
	c.same("entries", regexp.MustCompile(`dir \d+ pos \d+ `).
		ReplaceAllString(c.b.must("get-referring-entries", "-p", c.b.mnt, ino), ""),
		"type 8 name three\ntype 8 name one\ntype 8 name two\n")
}

func (c *checklist) walk() {
	walk := func(v *volume) string { return v.must("walk-inodes", "-p", v.mnt, "--", "meta_seq", "0", "-1") }
	testenv.Await(c.T, "both mounts list the same inodes", func() bool {
		// previously removed files may vanish meanwhile
		c.a.sh("touch walked; sync .")
		// a transaction without changes is committed only after 10 s, and holds the walk back
		c.b.sh("touch three; sync .")
		out := walk(c.a)
		for _, name := range []string{"walked", "three"} {
			if ino := inode(c.T, c.a, name); !strings.Contains(out, " "+ino+" ") {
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
		c.a.sh("mkdir -p " + dir + "/x " + dir + "/y")
		c.b.sh("ls -lR " + dir)
		errs := make([]error, 2)
		var wg sync.WaitGroup
		wg.Go(func() { errs[0] = unix.Rename(c.a.on(dir+"/x"), c.a.on(dir+"/y/x")) })
		wg.Go(func() { errs[1] = unix.Rename(c.b.on(dir+"/y"), c.b.on(dir+"/x/y")) })
		wg.Wait()
		if (errs[0] == nil) == (errs[1] == nil) {
			c.Errorf("renames of two directories into each other: %v, %v", errs[0], errs[1])
		}
		c.same("directories", c.b.sh("find "+dir+" -type d | wc -l"), "3\n")
	}
}

// orphan: the other mount deletes its removed file when the last descriptor is closed.
func (c *checklist) orphan() {
	for _, v := range []*volume{c.a, c.b} {
		noError(c.T, "delay", os.WriteFile(v.status("mount_options/orphan_scan_delay_ms"), []byte("100"), 0))
	}
	c.a.sh("echo open > open")
	ino := inode(c.T, c.a, "open")
	allocated := func() string { return c.b.must("get-allocated-inos", "-s", "-i", ino, "-p", c.b.mnt) }
	f, err := os.Open(c.a.on("open"))
	noError(c.T, "open", err)
	defer f.Close()
	c.b.sh("rm open; sync .")
	c.same("the inode of an open file", allocated(), ino+"\n")
	b := make([]byte, 10)
	n, err := f.Read(b)
	noError(c.T, "read", err)
	c.same("contents", string(b[:n]), "open\n")
	f.Close()
	testenv.Await(c.T, "the inode is deleted", func() bool {
		for _, v := range []*volume{c.a, c.b} { // one of them leads
			_ = v.arm("log_merge_force_finalize_ours")
			v.sh("touch t1; sync .")
		}
		return allocated() == ""
	})
}

func (c *checklist) diskFree() {
	testenv.Await(c.T, "free space falls by what a file has", func() bool {
		// blocks of removed files may become free meanwhile
		c.a.sh("sync .")
		before := c.a.df()
		c.a.sh("head -c 16M /dev/zero > $(mktemp bigXXXXXXXX); sync .")
		after := c.a.df()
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
		b, err := os.ReadFile(c.a.status(name))
		if err != nil || !regexp.MustCompile(`^`+format+`$`).Match(b) {
			c.Errorf("%s: %q, %v", name, b, err)
		}
	}
	l := leader(c.T, []*volume{c.a, c.b})
	if list, err := os.ReadDir(l.status("fence")); err != nil || len(list) > 0 {
		c.Errorf("fence requests: %v, %v", list, err)
	}
}
