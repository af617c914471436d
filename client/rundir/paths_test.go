// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"os"
	"path/filepath"
	"testing"
)

// The mount table names a device as /etc/fstab does after mount(8) has resolved it.
func TestSourceName(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	device, link := filepath.Join(dir, "device"), filepath.Join(dir, "link")
	if err := os.WriteFile(device, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("device", link); err != nil {
		t.Fatal(err)
	}
	if got := SourceName(link); got != device {
		t.Errorf("%s, want %s", got, device)
	}
	if got := SourceName(dir + "/missing"); got != dir+"/missing" {
		t.Errorf("a missing device: %s", got)
	}
}
