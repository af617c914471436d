// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"os"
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
