// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall_test

import (
	"strings"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

func setFlags(h *Node, name, value string) {
	h.SetXattr(name, inode.FlagsXattr, value)
	h.Sync()
}

func expectFlags(h *Node, name, want string) {
	h.T.Helper()
	if got := h.Xattrs(name)[inode.FlagsXattr]; got != want {
		h.T.Errorf("%s has the flags %q, want %q", name, got, want)
	}
}

func TestGatewayFlags(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		cases := []struct {
			name, flags, after string
			want               State
		}{
			{"wanted", "1", "", Releasable},
			{"wanted again", "3\n", "", Releasable},
			{"other bits", "25", "24", Releasable},
			{"lost", "9", "10", Damaged},
			{"released part", "4", "4", Released},
			{"wanted part", "5", "4", NoArchive},
			{"word", "1x", "1x", Released},
			{"negative", "-1", "-1", Released},
			{"huge", "99999999999999999999999", "99999999999999999999999", Released},
		}
		for _, c := range cases {
			w.Write(c.name, Contents(c.name, 1000))
		}
		w.Write("part", Contents("part", 1000))
		setFlags(w.Node, "part", "4")
		w.Write("online", Contents("online", 1000))
		w.Run(RunNow)
		setFlags(w.Node, "online", "1")
		w.Run(Release("."))
		expectFlags(w.Node, "online", "")
		s := w.Ls("part")
		if s.State != "noarchive" || s.Offline || len(s.Copies) > 0 || !strings.Contains(s.Rule, "flag") {
			t.Errorf("a part: %+v", s)
		}
		w.Store1.Rot(Contents("lost", 1000))
		w.Store2.Rot(Contents("lost", 1000))
		for _, c := range cases {
			setFlags(w.Node, c.name, c.flags)
		}
		_, _ = w.Another("second").Attempt(RunOnce) // the lost file may count as a failure
		for _, c := range cases {
			w.ExpectState(c.want, c.name)
			expectFlags(w.Node, c.name, c.after)
		}
		w.ExpectData("wanted", Contents("wanted", 1000))
		w.RemoveXattr("part", inode.FlagsXattr)
		w.Remove("lost")
		w.Run(RunNow)
		w.ExpectState(Releasable, "part")
	})
}

// TestGatewayRequestBesideOthers lets something happen just before the archiver clears the flag.
func TestGatewayRequestBesideOthers(t *testing.T) {
	for name, c := range NamedCases(map[string]struct {
		meanwhile func(w *World, p *simtest.Process)
		want      string
	}{
		"another bit": {func(w *World, _ *simtest.Process) { setFlags(w.Node, "f", "9") }, "8"},
		"a kill":      {func(_ *World, p *simtest.Process) { p.Kill() }, ""},
		"a release and a new request": {func(w *World, _ *simtest.Process) {
			w.Run(Release("f"))
			setFlags(w.Node, "f", "1")
		}, ""},
	}) {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				w.Write("f", Contents("f", 1000))
				w.Run(RunNow, Release("f"))
				setFlags(w.Node, "f", "1")
				p, isDone := w.Process(), false
				p.SetHook(func(call simtest.Call, do func() error) error {
					if call.Op == "SwapHidden" && !isDone {
						isDone = true
						c.meanwhile(w, p)
					}
					return do()
				})
				_, _ = RunIn(p, RunOnce)
				w.Run(RunOnce)
				if !isDone {
					t.Error("the first process has not changed the flags")
				}
				w.ExpectState(Releasable, "f")
				expectFlags(w.Node, "f", c.want)
			})
		})
	}
}

func TestGatewayRequestWaitsOnce(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("f", Contents("f", 1000))
		w.Run(RunNow, Release("f"))
		loseStores(w)
		agent := w.StartAgent()
		for range 3 {
			setFlags(w.Node, "f", "1")
			time.Sleep(4 * time.Second)
		}
		if err := agent.Stop(); err != nil {
			t.Fatal(err)
		}
		expectFlags(w.Node, "f", "1")
		r := w.Run(cancelRequest(state.GatewayGroup))
		if r.Files != 1 {
			t.Errorf("%d recalls were queued", r.Files)
		}
		expectFlags(w.Node, "f", "")
	})
}
