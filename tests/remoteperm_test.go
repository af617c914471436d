// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/internal/test/testenv"
)

// checkedCalls need permission to read or to write a file.
var checkedCalls = map[string]func(path string) error{
	"open to read":  func(path string) error { return withFile(path, unix.O_RDONLY, func(int) error { return nil }) },
	"open to write": func(path string) error { return withFile(path, unix.O_WRONLY, func(int) error { return nil }) },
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
	nodes := newCluster(t, 2)
	nodes[0].sh("seq 5000 > f; setfattr -n user.a f")
	log, there := (&upgradeLoad{t: t}).open(nodes[0].on("f"), os.O_WRONLY|os.O_APPEND), nodes[1].on("f")
	here := fmt.Sprint("/proc/self/fd/", log.Fd()) // no LOOKUP brings the attributes along
	try := func(call string) error {
		return asUser(someUser, nil, func() error { return checkedCalls[call](here) })
	}
	expect := func(what string, change error, call string, want error) {
		t.Helper()
		noError(t, what, change)
		if err := try(call); err != want {
			t.Errorf("%s after %s: %v, want %v", call, what, err, want)
		}
	}
	permit := func(call string) {
		noError(t, "chmod", os.Chmod(there, 0o666))
		testenv.Await(t, "the permission", func() bool { return try(call) == nil })
	}
	for call := range checkedCalls {
		expect("chmod", os.Chmod(there, 0o666), call, nil)
		expect("chmod", os.Chmod(there, 0o600), call, unix.EACCES)
		expect("chown", os.Chown(there, someUser, 0), call, nil)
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
	noError(t, "chmod", os.Chmod(there, 0o600))
	_, err := nodes[0].upgrade()
	expect("chmod and an upgrade", err, "open to read", unix.EACCES)
}

// TestProgramChangedElsewhere: a program that users may run but not read still starts when the
// daemon checks the permission.
func TestProgramChangedElsewhere(t *testing.T) {
	nodes := newCluster(t, 2)
	nodes[0].sh(`cp /bin/true f; exec 3<f; there=` + nodes[1].on("f") + `
		run() { setpriv --reuid=1000 --regid=1000 --clear-groups env /proc/self/fd/3; }
		run; chmod 711 $there; run; chmod 744 $there; if run; then false; fi`)
}

// TestEmptyMaskSetElsewhere: like the kernel, the daemon ignores an ACL whose mask is empty.
func TestEmptyMaskSetElsewhere(t *testing.T) {
	nodes := newCluster(t, 2)
	nodes[0].sh(`echo > f; exec 3<f; setfacl -m u:1000:r,m::-,o::r ` + nodes[1].on("f") + `
		setpriv --reuid=1000 --regid=1000 --clear-groups cat /proc/self/fd/3`)
}

// TestOwnerChangedInStickyDirectory: the old owner of an open file can no longer take its name
// away, and root and the owner of the directory still can.
func TestOwnerChangedInStickyDirectory(t *testing.T) {
	nodes := newCluster(t, 2)
	v := nodes[0]
	const dirOwner = someUser + 3
	v.sh(fmt.Sprintf("mkdir -m 1777 d; chown %d d", dirOwner))
	for _, when := range []string{"at once", "beside appends", "after an upgrade"} {
		v.sh("rm -f d/*; touch d/unlink d/rename d/replace d/own; chown 1000 d/*")
		nodes[1].sh("ls d")
		for name, call := range map[string]func(path string) error{
			"d/unlink":  unix.Unlink,
			"d/rename":  func(path string) error { return unix.Rename(path, v.on("d/new")) },
			"d/replace": func(path string) error { return unix.Rename(v.on("d/own"), path) },
		} {
			as := func(uid uintptr) error { return asUser(uid, nil, func() error { return call(v.on(name)) }) }
			there := (&upgradeLoad{t: t}).open(nodes[1].on(name), os.O_RDONLY)
			here := (&upgradeLoad{t: t}).open(v.on(name), os.O_WRONLY|os.O_APPEND)
			stop, entitled := func() {}, uintptr(0)
			if when == "beside appends" {
				stop, entitled = keepAppending(t, here), dirOwner
			}
			noError(t, "chown", there.Chown(someUser+1, 0))
			if when == "after an upgrade" {
				out, err := v.upgrade()
				noError(t, out, err)
			}
			if err := as(someUser); err != unix.EPERM {
				t.Errorf("%s by the old owner, %s: %v", name, when, err)
			}
			stop()
			noError(t, "chown", there.Chown(someUser+2, 0))
			noError(t, fmt.Sprint(name, " by user ", entitled), as(entitled))
		}
	}
}
