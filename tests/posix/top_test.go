// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

const topUser = 1234

// statAsUser calls stat on a path as a user who does not own the top directory.
func statAsUser(path string, times int) error {
	return AsUser(topUser, nil, func() (err error) {
		for i := 0; i < times && err == nil; i++ {
			err = unix.Stat(path, new(unix.Stat_t))
		}
		return err
	})
}

// requestsOfPaths counts the requests of 100 calls of stat. The kernel may drop caches at any time,
// so it takes the least of some repetitions.
func requestsOfPaths(t *testing.T, trace *RequestTrace, path string) (least map[string]int) {
	trace.Follow(path)
	for range 4 {
		got := trace.Count(func() { NoError(t, "stat", statAsUser(path, 100)) })
		if least == nil || len(got) < len(least) {
			least = got
		}
	}
	return least
}

func hidesRoot(v *Volume) bool {
	return strings.TrimSpace(v.Sh("findmnt -no FSROOT --mountpoint "+v.Mnt)) == "/.top"
}

// TestPathsOfUsersCostNoRequest: that holds after an upgrade and a crash, and through a bind mount.
func TestPathsOfUsersCostNoRequest(t *testing.T) {
	if KernelBefore(6, 18) {
		t.Skip("older kernels keep no names, or cannot hide the root")
	}
	trace := NewRequestTrace(t)
	v := NewVolume(t).Mount()
	v.Sh("mkdir -p home/kim; touch home/kim/f; sync .")
	expectNone := func(when, top string) {
		t.Helper()
		if got := requestsOfPaths(t, trace, top+"/home/kim/f"); len(got) > 0 {
			t.Errorf("%s: requests %v", when, got)
		}
	}
	expectNone("on a new mount", v.Mnt)
	v.Sh("setfacl -m u:1:rx .")
	expectNone("with an ACL", v.Mnt)
	bound := OpenDir(t)
	NoError(t, "bind", unix.Mount(v.Mnt, bound, "", unix.MS_BIND, ""))
	expectNone("through a bind mount", bound)
	NoError(t, "unbind", unix.Unmount(bound, 0))
	v.MustUpgrade()
	expectNone("after an upgrade", v.Mnt)
	v.KillProcess()
	expectNone("in the place of a dead mount", v.Mount().Mnt)
	v.Trees(`says '^1$' stat -c %i .; says '^1$' stat -c %i home/..; says '^home$' ls -A; lacks top ls -A
		[ .. -ef "$(dirname $PWD)" ]; refuses 'No such' stat .top`)
}

// TestRightsOfTheTop changes the top directory of which two kernels have cached the ACL.
func TestRightsOfTheTop(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("touch f")
	mounts := []*Volume{v}
	for _, changer := range []int{0, 0, 1} {
		for i, change := range []string{
			fmt.Sprintf("setfacl -m u:%d:- .", topUser), "setfacl -b .", "chmod 750 .",
			fmt.Sprintf("setfacl -m u:%d:x .", topUser), "chmod g= .", "setfacl -b .; chmod 755 .",
		} {
			mounts[changer].Sh(change)
			for _, m := range mounts {
				if err := statAsUser(m.On("f"), 2); err != [...]error{unix.EACCES, nil}[i%2] {
					t.Errorf("after %s on mount %d of %d: %v", change, changer, len(mounts), err)
				}
			}
		}
		if len(mounts) == 1 {
			mounts = append(mounts, v.NewPeer("").Mount())
		}
	}
}

// TestPlainRoot: these mounts have the root of release 0.7, and so can go back to it.
func TestPlainRoot(t *testing.T) {
	old, v := ReleaseProgram(t), NewVolume(t)
	for _, options := range []string{"plainroot", "export", "noacl", ""} {
		v.Options = options
		isHidden := hidesRoot(v.Mount())
		out, err := v.Upgrade("--program", old)
		switch {
		case isHidden && options != "":
			t.Errorf("the option %s hides the root", options)
		case isHidden || KernelBefore(6, 18):
			WantText(t, out, "unmount, and mount with that program")
		case err != nil:
			t.Errorf("going back with %q: %v: %s", options, err, out)
		}
		v.Sh("touch f")
		v.Umount()
	}
}

// TestHandlesOfReleaseSurvive opens the handles of release 0.7 and our own on a new mount.
func TestHandlesOfReleaseSurvive(t *testing.T) {
	v := NewVolume(t)
	v.MountWith(ReleaseProgram(t))
	v.Sh("mkdir -p d/e; echo hi >d/e/f; echo ho >g")
	names := []string{".", "d", "d/e", "d/e/f", "g"}
	handles := func() (all []unix.FileHandle) {
		for _, name := range names {
			h, _, err := unix.NameToHandleAt(unix.AT_FDCWD, v.On(name), 0)
			NoError(t, "handle", err)
			all = append(all, h)
		}
		return all
	}
	open := func(h unix.FileHandle) (path string, close func()) {
		fd := -1
		MustSucceed(t, "open by handle", WithFile(v.Mnt, unix.O_RDONLY, func(top int) (err error) {
			fd, err = unix.OpenByHandleAt(top, h, unix.O_RDONLY|unix.O_CLOEXEC)
			return err
		}))
		return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), fd), func() { unix.Close(fd) }
	}
	expectAll := func(all []unix.FileHandle) {
		const describe = "find -H %s -printf '%%P %%i %%m %%s\\n' -type f -exec cat {} +"
		for i, h := range all {
			path, close := open(h)
			got := v.Sh(fmt.Sprintf(describe, path))
			close()
			if want := v.Sh(fmt.Sprintf(describe, names[i])); got != want {
				t.Errorf("the handle of %s shows\n%s\nwant\n%s", names[i], got, want)
			}
		}
	}
	old := handles()
	v.Remount()
	expectAll(old)
	ours := handles()
	v.Remount()
	expectAll(ours)
	if !hidesRoot(v) {
		return
	}
	// The old handle of the top leads to an alias, which follows changes and moves no directory.
	alias, close := open(old[0])
	defer close()
	v.Trees(`a=` + alias + `
		cd d/e; here=$(pwd -P); says hi cat $a/d/e/f; says "^$here$" /bin/pwd -P
		echo more >>$a/d/e/f; says more cat f
		mv f f2; chmod 700 .; says '^f2$' ls $a/d/e; says 700 stat -c %a $a/d/e; refuses 'No such' cat $a/d/e/f
		refuses Stale mkdir $a/new; refuses Stale rm $a/g; refuses Stale mv f2 $a/d/f3
		says '^1$' stat -c %i $a/.top; says '^/.top$' findmnt -no FSROOT -T .`)
}
