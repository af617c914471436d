// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package systemd

import (
	"net"
	"path/filepath"
	"testing"
)

// The names are those of systemd-escape --path --suffix=mount.
func TestMountUnit(t *testing.T) {
	for dir, want := range map[string]string{
		"/":               "-.mount",
		"/mnt/archive":    "mnt-archive.mount",
		"/mnt/a-b c":      `mnt-a\x2db\x20c.mount`,
		"/.hidden/.x_1:2": `\x2ehidden-.x_1:2.mount`,
		"/a\tb\n\x19":     `a\x09b\x0a\x19.mount`,
		"/mnt/größe":      `mnt-gr\xc3\xb6\xc3\x9fe.mount`,
	} {
		if got := MountUnit(dir); got != want {
			t.Errorf("%s: %s, should be %s", dir, got, want)
		}
	}
}

func TestNotify(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	t.Setenv("NOTIFY_SOCKET", path)
	Notify("STATUS=lost") // no manager listens yet
	manager, err := net.ListenPacket("unixgram", path)
	if err != nil {
		t.Fatal(err)
	}
	defer manager.Close()
	Notify("READY=1")
	b := make([]byte, 100)
	if n, _, err := manager.ReadFrom(b); err != nil || string(b[:n]) != "READY=1" {
		t.Errorf("%q, %v", b[:n], err)
	}
}
