// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"scoutfs/client/rundir"
	"scoutfs/mount"
)

func TestParseMountOptions(t *testing.T) {
	o, err := parseMountOptions([]string{
		`rw,noatime, RO ,metadev_path="/a,b",_netdev,nofail,x-systemd.automount,X-mount.mkdir=0700,comment=my volume`,
		`context="u:object_r:t:s0:c1,c2",user_id=0,group_id=0,` +
			`default_permissions,allow_other,max_read=1048576,users,NoACL,`,
	})
	if err != nil || o.remount {
		t.Fatalf("%+v %v", o, err)
	}
	if want := []string{"rw", "noatime", "ro", "_netdev", "nofail", "users"}; !slices.Equal(o.flags, want) {
		t.Errorf("flags %q, want %q", o.flags, want)
	}
	if want := []string{`context="u:object_r:t:s0:c1,c2"`}; !slices.Equal(o.security, want) {
		t.Errorf("security options %q, want %q", o.security, want)
	}
	if want := `metadev_path="/a,b",noacl`; o.ours != want {
		t.Errorf("our options %q, want %q", o.ours, want)
	}
}

// A remount may repeat an option with the value of the mount command or with its current one.
func TestCheckRemount(t *testing.T) {
	given, err := mount.ParseOptions("metadev_path=/dev/meta,orphan_scan_delay_ms=200")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "orphan_scan_delay_ms"), []byte("300\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	r := &rundir.Record{Options: given}
	for _, same := range []string{"", "orphan_scan_delay_ms=200", "metadev_path=/dev/meta,orphan_scan_delay_ms=300"} {
		if err := checkRemount(dir, r, same); err != nil {
			t.Errorf("%q: %v", same, err)
		}
	}
	err = checkRemount(dir, r, "orphan_scan_delay_ms=400")
	if want := "it is 300; write to " + dir; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("a changed option: %v, want %q", err, want)
	}
}
