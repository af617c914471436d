// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// TestNestedMounts: file systems that are mounted below a mount stay when another node changes
// names there. Open files do not hide such a change.
func TestNestedMounts(t *testing.T) {
	nodes := NewCluster(t, 2)
	v, other := nodes[0], nodes[1]
	v.Sh("mkdir -p a/nested a/dir; echo old >a/file; ls a/none 2>/dev/null || true")
	open, err := os.Open(v.On("a/file"))
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close()
	nested := v.On("a/nested")
	if err := unix.Mount("none", nested, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	defer func() {
		for _, path := range []string{nested, v.On("b/a/nested")} {
			_ = unix.Unmount(path, unix.MNT_DETACH)
		}
	}()
	Write(t, filepath.Join(nested, "f"), "x")
	other.Sh("ls -R . >/dev/null; echo new >a/tmp; mv a/tmp a/file; echo x >a/none; mv a/dir a/moved; mkdir b")
	if got := v.Sh("cat a/file a/none; ls a; cat a/nested/f"); got != "new\nx\nfile\nmoved\nnested\nnone\nx" {
		t.Errorf("after changes of another node: %q", got)
	}
	other.Sh("mv a b/a")
	if got := v.Sh("cat b/a/nested/f"); got != "x" {
		t.Errorf("after another node moved the directory: %q", got)
	}
}

// TestOverlay uses a mount as the upper layer of the kernel's overlay, as containers do, while
// another node changes other files.
func TestOverlay(t *testing.T) {
	for _, version := range []int{1, 2} {
		t.Run(fmt.Sprint("version ", version), func(t *testing.T) { overlay(t, version) })
	}
}

func overlay(t *testing.T, version int) {
	if b, _ := os.ReadFile("/proc/filesystems"); !strings.Contains(string(b), "\toverlay\n") {
		testenv.Missing(t, "this kernel has no overlay")
	}
	nodes := FormatCluster(t, 2, "127.0.0")
	v, other := nodes[0], nodes[1]
	slot := func(n int) string { return fmt.Sprintf("%d,127.0.0.%d,%d", n, n+1, v.Port) }
	v.Must("mkfs", "-A", "-f", "-V", fmt.Sprint(version), "-Q", slot(0), "-Q", slot(1), v.Meta, v.Data)
	MountAll(nodes)
	v.Sh("mkdir upper work other")
	dir := OpenDir(t)
	merged := filepath.Join(dir, "merged")
	run := func(script string) string {
		t.Helper()
		out, err := BashIn(merged, script)
		if err != nil {
			t.Errorf("%s: %v\n%s", script, err, out)
		}
		other.Sh("date +%N >other/file; mv other/file other/moved; ls -lR . >/dev/null")
		return out
	}
	if out, err := BashIn(dir, "mkdir -p merged lower/dir/sub; echo low >lower/a; "+
		"echo low >lower/gone; echo f >lower/dir/sub/f; chmod 4711 lower/a"); err != nil {
		t.Fatalf("%v %s", err, out)
	}
	mount := func() {
		t.Helper()
		options := fmt.Sprintf("lowerdir=%s,upperdir=%s,workdir=%s,redirect_dir=on", filepath.Join(dir, "lower"),
			v.On("upper"), v.On("work"))
		if err := unix.Mount("overlay", merged, "overlay", 0, options); err != nil {
			t.Fatalf("the kernel does not take the mount as an upper layer: %v", err)
		}
	}
	mount()
	defer func() { _ = unix.Unmount(merged, unix.MNT_DETACH) }()
	run("echo new >new; cat a; echo more >>a; rm gone; mv dir/sub dir/moved; mkdir -p x/y; mv x z; ln a hard; " +
		"ln -s a link")
	run("mv dir moved; echo g >moved/moved/g; setfattr -n user.x -v 1 new; chown 5:6 new; truncate -s 1M big; " +
		"rmdir z/y; cat hard; rm hard")
	const look = "find . -printf '%P %y %s %m %u:%g %n\\n' | sort; cat a moved/moved/f moved/moved/g; " +
		"getfattr --only-values -n user.x new; refuses 'No such file' ls gone"
	want := run(look)
	if !strings.Contains(want, "moved/moved/f f 2 644 0:0 1\n") && !strings.Contains(want,
		"moved/moved/f f 2 644 root:root 1\n") {
		t.Errorf("the merged tree:\n%s", want)
	}
	if err := unix.Unmount(merged, 0); err != nil {
		t.Fatal(err)
	}
	var st unix.Stat_t
	if err := unix.Lstat(other.On("upper/gone"), &st); err != nil || st.Mode&unix.S_IFMT != unix.S_IFCHR ||
		st.Rdev != 0 {
		t.Errorf("the whiteout on another node: mode %o, device %x, %v", st.Mode, st.Rdev, err)
	}
	v.Umount()
	v.Mount()
	mount()
	if got := run(look); got != want {
		t.Errorf("after a remount:\n%s\nbefore:\n%s", got, want)
	}
	run("rm -r *; ls")
	if err := unix.Unmount(merged, 0); err != nil {
		t.Fatal(err)
	}
}
