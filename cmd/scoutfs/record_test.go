// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/mount"
)

// Mounts of two namespaces on directories of the same name have separate records.
func TestRecordsOfNamespaces(t *testing.T) {
	run := t.TempDir()
	far, err := addRecord(&mountArgs{runDir: run, dir: "/mnt/a_b", data: "far"}, mount.MountOptions{}, "f.1.r.1")
	if err != nil {
		t.Fatal(err)
	}
	far.NS = "mnt:[1]"
	if err := far.write(run, recordsWaiting); err != nil {
		t.Fatal(err)
	}
	if r, _, err := findRecord(run, "/mnt/a_b"); !errors.Is(err, syscall.ENOENT) {
		t.Fatalf("found the mount of another namespace: %+v %v", r, err)
	}
	near, err := addRecord(&mountArgs{runDir: run, dir: "/mnt/a_b", data: "near"}, mount.MountOptions{}, "f.1.r.2")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(far.mounted(run), near.mounted(run)); err != nil {
		t.Fatal(err)
	}
	r, pidfd, err := findRecord(run, "/mnt/a_b")
	if err != nil || r.Data != "near" || r.waiting() {
		t.Fatalf("found %+v, %v", r, err)
	}
	unix.Close(pidfd)
	if r := longest(allRecords(run), "/mnt/a_b/c"); r == nil || r.Data != "near" {
		t.Errorf("of two mounts on one path the status is that of %+v", r)
	}
	if got, want := statusTree(run, far.ID), fmt.Sprintf("/proc/%d/root%s/sysfs/f.1.r.1", os.Getpid(), run); got != want {
		t.Errorf("the status tree of the other namespace is %s, want %s", got, want)
	}
	if got, want := statusTree(run, near.ID), run+"/sysfs/f.1.r.2"; got != want {
		t.Errorf("the status tree is %s, want %s", got, want)
	}
	near.remove()
	if all := allRecords(run); len(all) != 1 || all[0].Data != "far" {
		t.Errorf("records that are left: %+v", all)
	}
}

// Each directory gets a log, and a record of its own, also if its path is longer than a file name
// or differs from another one only in the place of an underscore.
func TestRecordsOfAnyDirectory(t *testing.T) {
	run, long := t.TempDir(), strings.Repeat("/directory", 100)
	dirs := []string{"/mnt/a_/b", "/mnt/a/_b", long + "/1", long + "/2"}
	for i, dir := range dirs {
		a := &mountArgs{runDir: run, dir: dir}
		log, err := daemonOutput(a)
		if err != nil {
			t.Fatal(err)
		}
		log.Close()
		r, err := addRecord(a, mount.MountOptions{}, fmt.Sprint("f.1.r.", i))
		if err == nil {
			err = r.mounted(run)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for i, dir := range dirs {
		r, pidfd, err := findRecord(run, dir)
		if err != nil || r.ID != fmt.Sprint("f.1.r.", i) {
			t.Fatalf("record of %s: %+v, %v", dir, r, err)
		}
		unix.Close(pidfd)
	}
}

// The umount of a member that other hosts need says so.
func TestExplainHeld(t *testing.T) {
	run := t.TempDir()
	r := &record{Dir: "/mnt/a", ID: "f.1.r.1", HeldBelow: 2}
	if err := r.write(run, recordsMounted); err != nil {
		t.Fatal(err)
	}
	var said strings.Builder
	r.explainWait(run, "", false, &said)
	if !strings.Contains(said.String(), "committed") || !strings.Contains(said.String(), "unmount the other hosts") {
		t.Errorf("umount says %q", said.String())
	}
}
