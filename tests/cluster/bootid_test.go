// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package cluster

import (
	"os"
	"testing"

	. "scoutfs/tests/harness"
)

// TestAgentWithAnotherBootID: a hardened service does not see the boot id of its container.
func TestAgentWithAnotherBootID(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	defer a.Agent()()
	id := t.TempDir() + "/id"
	NoError(t, "write", os.WriteFile(id, []byte("container\n"), 0o644))
	AwaitText(t, func() string {
		out, _ := Command(Limit, "unshare", "-m", "sh", "-ec",
			`mount --bind $1 /proc/sys/kernel/random/boot_id; $0 health -p $2`, Bin, id, a.Mnt)
		return out
	}, `\ASCOUTFS OK`)
}
