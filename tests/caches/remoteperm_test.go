// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// checkedCalls need permission to read or to write a file.
var checkedCalls = map[string]func(path string) error{
	"open to read":  func(path string) error { return WithFile(path, unix.O_RDONLY, func(int) error { return nil }) },
	"open to write": func(path string) error { return WithFile(path, unix.O_WRONLY, func(int) error { return nil }) },
	"truncate":      func(path string) error { return unix.Truncate(path, 9000) },
	"setxattr":      func(path string) error { return unix.Setxattr(path, "user.a", nil, 0) },
	"getxattr": func(path string) error {
		_, err := unix.Getxattr(path, "user.a", nil)
		return err
	},
	"getxattr of the archive": func(path string) error {
		if _, err := unix.Getxattr(path, "user.scoutfs.state", nil); err != unix.ENODATA {
			return err
		}
		return nil
	},
}

// TestPermissionsChangedElsewhere: the first call after another mount has changed the mode or the
// owner of a file gets the new permissions, although the file is open here.
func TestPermissionsChangedElsewhere(t *testing.T) {
	nodes := NewCluster(t, 2)
	nodes[0].Sh("seq 5000 > f; setfattr -n user.a f")
	log, there := (&UpgradeLoad{T: t}).Open(nodes[0].On("f"), os.O_WRONLY|os.O_APPEND), nodes[1].On("f")
	here := fmt.Sprint("/proc/self/fd/", log.Fd()) // no LOOKUP brings the attributes along
	try := func(call string) error {
		return AsUser(SomeUser, nil, func() error { return checkedCalls[call](here) })
	}
	expect := func(what string, change error, call string, want error) {
		t.Helper()
		NoError(t, what, change)
		if err := try(call); err != want {
			t.Errorf("%s after %s: %v, want %v", call, what, err, want)
		}
	}
	permit := func(call string) {
		NoError(t, "chmod", os.Chmod(there, 0o666))
		testenv.Await(t, "the permission", func() bool { return try(call) == nil })
	}
	for call := range checkedCalls {
		expect("chmod", os.Chmod(there, 0o666), call, nil)
		expect("chmod", os.Chmod(there, 0o600), call, unix.EACCES)
		expect("chown", os.Chown(there, SomeUser, 0), call, nil)
		expect("chown", os.Chown(there, 0, 0), call, unix.EACCES)
	}
	for call := range checkedCalls { // the kernel ignores the attributes that it gets during a write
		for range 3 {
			permit(call)
			stop := keepAppending(t, log)
			expect("chmod beside appends", os.Chmod(there, 0o600), call, unix.EACCES)
			stop()
		}
	}
	permit("open to read")
	NoError(t, "chmod", os.Chmod(there, 0o600))
	_, err := nodes[0].Upgrade()
	expect("chmod and an upgrade", err, "open to read", unix.EACCES)
}

// TestProgramChangedElsewhere: a program that users may run but not read still starts when the
// daemon checks the permission.
func TestProgramChangedElsewhere(t *testing.T) {
	nodes := NewCluster(t, 2)
	nodes[0].Sh(`cp /bin/true f; exec 3<f; there=` + nodes[1].On("f") + `
		run() { setpriv --reuid=1000 --regid=1000 --clear-groups env /proc/self/fd/3; }
		run; chmod 711 $there; run; chmod 744 $there; if run; then false; fi`)
}

// TestEmptyMaskSetElsewhere: like the kernel, the daemon ignores an ACL whose mask is empty.
func TestEmptyMaskSetElsewhere(t *testing.T) {
	nodes := NewCluster(t, 2)
	nodes[0].Sh(`echo > f; exec 3<f; setfacl -m u:1000:r,m::-,o::r ` + nodes[1].On("f") + `
		setpriv --reuid=1000 --regid=1000 --clear-groups cat /proc/self/fd/3`)
}

// TestOwnerChangedInStickyDirectory: the old owner of an open file can no longer take its name
// away, and root and the owner of the directory still can.
func TestOwnerChangedInStickyDirectory(t *testing.T) {
	nodes := NewCluster(t, 2)
	v := nodes[0]
	const dirOwner = SomeUser + 3
	v.Sh(fmt.Sprintf("mkdir -m 1777 d; chown %d d", dirOwner))
	for _, when := range []string{"at once", "beside appends", "after an upgrade"} {
		v.Sh("rm -f d/*; touch d/unlink d/rename d/replace d/own; chown 1000 d/*")
		nodes[1].Sh("ls d")
		for name, call := range map[string]func(path string) error{
			"d/unlink":  unix.Unlink,
			"d/rename":  func(path string) error { return unix.Rename(path, v.On("d/new")) },
			"d/replace": func(path string) error { return unix.Rename(v.On("d/own"), path) },
		} {
			as := func(uid uintptr) error { return AsUser(uid, nil, func() error { return call(v.On(name)) }) }
			there := (&UpgradeLoad{T: t}).Open(nodes[1].On(name), os.O_RDONLY)
			here := (&UpgradeLoad{T: t}).Open(v.On(name), os.O_WRONLY|os.O_APPEND)
			stop, entitled := func() {}, uintptr(0)
			if when == "beside appends" {
				stop, entitled = keepAppending(t, here), dirOwner
			}
			NoError(t, "chown", there.Chown(SomeUser+1, 0))
			if when == "after an upgrade" {
				out, err := v.Upgrade()
				NoError(t, out, err)
			}
			if err := as(SomeUser); err != unix.EPERM {
				t.Errorf("%s by the old owner, %s: %v", name, when, err)
			}
			stop()
			NoError(t, "chown", there.Chown(SomeUser+2, 0))
			NoError(t, fmt.Sprint(name, " by user ", entitled), as(entitled))
		}
	}
}

// TestModeChangedBack: between two changes of another mount, the kernel gets the mode by another
// reply than that to GETATTR.
func TestModeChangedBack(t *testing.T) {
	nodes := NewCluster(t, 2)
	for name, learn := range map[string]func(f *os.File, there string) error{
		"list": func(_ *os.File, there string) error {
			changed := os.Chmod(there, 0o644)
			_, err := os.ReadDir(nodes[0].Mnt)
			return errors.Join(changed, err)
		},
		"chmod": func(f *os.File, there string) error {
			return errors.Join(os.Chmod(there, 0o600), f.Chmod(0o644))
		},
		"utimes": func(f *os.File, there string) error {
			return errors.Join(os.Chmod(there, 0o644), unix.Futimes(int(f.Fd()), make([]unix.Timeval, 2)))
		},
	} {
		nodes[0].Sh("seq 5000 >" + name + "; chmod 600 " + name)
		f, there := openLog(t, nodes[0].On(name), os.O_RDONLY), nodes[1].On(name)
		NoError(t, name, learn(f, there))
		nodes[1].Sh("chmod 600 " + name + "; echo secret >>" + name) // the notification of a size voids a reply
		path := fmt.Sprint("/proc/self/fd/", f.Fd())
		err := AsUser(SomeUser, nil, func() error { return checkedCalls["open to read"](path) })
		if err != unix.EACCES {
			t.Errorf("open after %s: %v, want EACCES", name, err)
		}
	}
}

// TestNewModeBesideChange: a permission check and a change of the same inode wait for the lock of a
// mount that has set a new mode. The change must not make the kernel ignore that mode.
func TestNewModeBesideChange(t *testing.T) {
	nodes := NewCluster(t, 2)
	list := func(f *os.File) error {
		_, err := f.Readdirnames(0)
		return err
	}
	punch := func(f *os.File) error {
		return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, 4096)
	}
	for _, c := range []struct {
		name, make string
		flags      int
		change     func(*os.File) error
	}{{"list", "mkdir", os.O_RDONLY, list}, {"punch", "truncate -s 8192", os.O_RDWR, punch}} {
		wrong, n := 0, 4*Rounds(t)
		for i := range n {
			name, old, new, want := fmt.Sprint(c.name, i), 0o755, os.FileMode(0o700), error(unix.EACCES)
			if i%2 == 1 {
				old, new, want = 0o700, 0o755, nil
			}
			nodes[0].Sh(fmt.Sprintf("%s %s; chmod %o %[2]s; stat %[2]s", c.make, name, old))
			f := openLog(t, nodes[0].On(name), c.flags)
			NoError(t, "chmod", os.Chmod(nodes[1].On(name), new))
			var got error
			whileLockedBy(nodes[0], nodes[1], func() { NoError(t, c.name, c.change(f)) }, func() { got = mayRead(f) })
			NoError(t, "close", f.Close())
			if got != want {
				wrong++
			}
		}
		if wrong > 0 {
			t.Errorf("%s: %d of %d checks went by the old mode", c.name, wrong, n)
		}
	}
}

// TestListingBesideNewMode: the kernel keeps no listing that ends just after another mount has
// changed both the entries and the mode.
func TestListingBesideNewMode(t *testing.T) {
	nodes := NewCluster(t, 2)
	const oldTime = "; touch -d @1 d" // or the kernel notices the change by itself
	nodes[0].Sh("mkdir d; touch d/gone" + oldTime)
	d := openLog(t, nodes[0].On("d"), os.O_RDONLY)
	for range 3 { // later revocations drop neither the pages of an open directory nor all names
		nodes[1].Sh("touch d/kept" + oldTime)
		_, err := d.Stat()
		NoError(t, "stat", err)
	}
	_, err := d.Readdirnames(1) // one reply has all entries
	NoError(t, "list", err)
	nodes[1].Sh("rm d/gone; chmod 700 d" + oldTime)
	_, err = d.Readdirnames(0)
	NoError(t, "end the listing", err)
	_, err = d.Seek(0, io.SeekStart)
	NoError(t, "rewind", err)
	if names, err := d.Readdirnames(0); err != nil || !slices.Equal(names, []string{"kept"}) {
		t.Errorf("after a rewind: %q, %v", names, err)
	}
	NoError(t, "close", d.Close())
	nodes[0].Sh(`[ "$(ls d)" = kept ]; [ "$(ls d)" = kept ]`)
}

// mayRead asks the kernel alone whether a user may read an open file. No LOOKUP precedes the check.
func mayRead(f *os.File) error {
	return AsUser(SomeUser, nil, func() error { return unix.Access(fmt.Sprint("/proc/self/fd/", f.Fd()), unix.R_OK) })
}

// whileLockedBy starts the calls in their order, and lets them all wait for a lock of the holder.
func whileLockedBy(v *Volume, holder *Volume, calls ...func()) {
	Within(v.T, []*Volume{v, holder}, Limit, func() {
		var wg sync.WaitGroup
		defer wg.Wait()
		pid := holder.PID()
		NoError(v.T, "stop", unix.Kill(pid, unix.SIGSTOP))
		for _, call := range calls {
			wg.Go(call)
			time.Sleep(10 * time.Millisecond * Slowness)
		}
		NoError(v.T, "continue", unix.Kill(pid, unix.SIGCONT))
	})
}
