// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"slices"
	"testing"
)

func TestParseMountOptions(t *testing.T) {
	o, err := parseMountOptions([]string{
		`rw,noatime, RO ,metadev_path="/a,b",_netdev,nofail,x-systemd.automount,X-mount.mkdir=0700,comment=my volume`,
		`context="u:object_r:t:s0:c1,c2",user_id=0,group_id=0,default_permissions,allow_other,max_read=1048576,users,NoACL,`,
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
