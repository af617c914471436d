// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"testing"

	. "scoutfs/archive"
	. "scoutfs/tests/rig/archiverig"
)

func TestRoundTrip(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		files := map[string][]byte{"small": Contents("small", 100), "dir/large": Contents("large", 300_000)}
		for name, data := range files {
			w.As(1000, 100).Write(name, data)
		}
		w.Symlink("dir/large", "link")
		w.SetXattr("small", "user.color", "red")
		w.ExpectState(Pending, "small", "dir/large")
		w.Run(RunNow)
		w.ExpectState(Releasable, "small", "dir/large")
		w.Run(Release("."))
		w.ExpectState(Released, "small", "dir/large")

		for _, h := range []*Node{w.Another("second"), w.Restore(false, Store2)} {
			agent := h.StartAgent()
			for name, data := range files {
				h.ExpectData(name, data)
			}
			if h.Readlink("link") != "dir/large" || h.Xattrs("small")["user.color"] != "red" || h.Stat("dir").
				UID != 1000 {
				t.Errorf("%s has lost a link, an xattr or an owner", h.Name)
			}
			if err := agent.Stop(); err != nil {
				t.Errorf("the agent on %s: %v", h.Name, err)
			}
		}
	})
}
