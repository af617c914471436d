// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"scoutfs/mount/mountstate"
)

// Mounts of two namespaces on directories of the same name have separate records.
func TestRecordsOfNamespaces(t *testing.T) {
	run := Dir(t.TempDir())
	far, err := run.Add("f.1.r.1", "far", "/mnt/a_b", mountstate.MountOptions{})
	if err != nil {
		t.Fatal(err)
	}
	far.NS = "mnt:[1]"
	if err := far.write(recordsWaiting); err != nil {
		t.Fatal(err)
	}
	if r, _, err := run.Find("/mnt/a_b"); !errors.Is(err, syscall.ENOENT) {
		t.Fatalf("found the mount of another namespace: %+v %v", r, err)
	}
	near, err := run.Add("f.1.r.2", "near", "/mnt/a_b", mountstate.MountOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(far.MarkMounted(), near.MarkMounted()); err != nil {
		t.Fatal(err)
	}
	r, proc, err := run.Find("/mnt/a_b")
	if err != nil || r.Data != "near" || r.Waiting() {
		t.Fatalf("found %+v, %v", r, err)
	}
	proc.Close()
	if r := Longest(run.Records(), "/mnt/a_b/c"); r == nil || r.Data != "near" {
		t.Errorf("of two mounts on one path the status is that of %+v", r)
	}
	want := fmt.Sprintf("/proc/%d/root%s/sysfs/f.1.r.1", os.Getpid(), run)
	if got := run.StatusTree(far.ID); got != want {
		t.Errorf("the status tree of the other namespace is %s, want %s", got, want)
	}
	if got, want := run.StatusTree(near.ID), string(run)+"/sysfs/f.1.r.2"; got != want {
		t.Errorf("the status tree is %s, want %s", got, want)
	}
	near.Remove()
	if all := run.Records(); len(all) != 1 || all[0].Data != "far" {
		t.Errorf("records that are left: %+v", all)
	}
}

// Each directory gets a log, and a record of its own, also if its path is longer than a file name
// or differs from another one only in the place of an underscore.
func TestRecordsOfAnyDirectory(t *testing.T) {
	run, long := Dir(t.TempDir()), strings.Repeat("/directory", 100)
	dirs := []string{"/mnt/a_/b", "/mnt/a/_b", long + "/1", long + "/2"}
	for i, dir := range dirs {
		log, err := run.OpenLog(dir)
		if err != nil {
			t.Fatal(err)
		}
		log.Close()
		r, err := run.Add(fmt.Sprint("f.1.r.", i), "data", dir, mountstate.MountOptions{})
		if err == nil {
			err = r.MarkMounted()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for i, dir := range dirs {
		r, proc, err := run.Find(dir)
		if err != nil || r.ID != fmt.Sprint("f.1.r.", i) {
			t.Fatalf("record of %s: %+v, %v", dir, r, err)
		}
		proc.Close()
	}
}
