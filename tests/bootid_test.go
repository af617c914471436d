// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"os"
	"testing"
)

// TestAgentWithAnotherBootID: a hardened service does not see the boot id of its container.
func TestAgentWithAnotherBootID(t *testing.T) {
	a := newArchiver(newVolume(t).mount())
	defer a.agent()()
	id := t.TempDir() + "/id"
	noError(t, "write", os.WriteFile(id, []byte("container\n"), 0o644))
	awaitText(t, func() string {
		out, _ := command(limit, "unshare", "-m", "sh", "-ec",
			`mount --bind $1 /proc/sys/kernel/random/boot_id; $0 health -p $2`, bin, id, a.mnt)
		return out
	}, `\ASCOUTFS OK`)
}
