// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"os"
	"reflect"
	"strings"
	"testing"
	"testing/fstest"
)

func TestRights(t *testing.T) {
	const status = "Name:\ta\nUmask:\t0027\nUid:\t1\t2\t3\t4\nGid:\t5\t6\t7\t8\nGroups:\t10 9 \nNoNewPrivs:\t"
	for _, c := range []struct {
		noNewPrivs, file, label string
		confinement             string // LABEL stands for the label
		hasSELinux              bool
	}{
		{"0", "attr/exec", "", "", false},
		{"1", "attr/exec", "", "the flag no_new_privs", false},
		{"0", "attr/current", "unconfined\n", "", false},
		{"0", "attr/current", "kernel\x00", "", false},
		{"0", "attr/current", "unconfined_u:unconfined_r:unconfined_t:s0-s0:c0.c1023\x00", "", true},
		{"0", "attr/current", "system_u:system_r:unconfined_service_t:s0\x00", "", true},
		{"1", "attr/current", "system_u:system_r:unconfined_service_t:s0", "the flag no_new_privs", true},
		{"0", "attr/current", "unconfined_u:unconfined_r:container_t:s0", "LABEL", true},
		{"0", "attr/current", "staff_u:staff_r:staff_t", "LABEL", true},
		{"0", "attr/current", ":a:unconfined_t:b (enforce)", "LABEL", false},
		{"0", "attr/current", "_", "LABEL", false},
		{"0", "attr/apparmor/current", "docker-default (enforce)", "LABEL", false},
		{"0", "attr/current/unreadable", "unknown", "LABEL", false},
	} {
		dir := t.TempDir()
		files := fstest.MapFS{"status": {Data: []byte(status + c.noNewPrivs)}, c.file: {Data: []byte(c.label)}}
		if err := os.CopyFS(dir, files); err != nil {
			t.Fatal(err)
		}
		want := Rights{UID: 4, GID: 8, Umask: 0o27, Groups: []uint32{9, 10}, HasSELinux: c.hasSELinux}
		want.Confinement = strings.Replace(c.confinement, "LABEL", "the security label '"+c.label+"'", 1)
		if got, err := readRights(dir); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v: got %+v, %v", c, got, err)
		}
	}
	if _, err := readRights(t.TempDir()); err == nil {
		t.Error("a thread that is gone has rights")
	}
}
