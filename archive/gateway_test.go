// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"strings"
	"testing"
	"time"

	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/state"
)

func (h *host) setFlags(name, value string) {
	h.SetXattr(name, inode.FlagsXattr, value)
	h.Sync()
}

func (h *host) expectFlags(name, want string) {
	h.t.Helper()
	if got := h.Xattrs(name)[inode.FlagsXattr]; got != want {
		h.t.Errorf("%s has the flags %q, want %q", name, got, want)
	}
}

func TestGatewayFlags(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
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
			w.Write(c.name, contents(c.name, 1000))
		}
		w.Write("part", contents("part", 1000))
		w.setFlags("part", "4")
		w.Write("online", contents("online", 1000))
		w.run(runNow)
		w.setFlags("online", "1")
		w.run(release("."))
		w.expectFlags("online", "")
		s := w.ls("part")
		if s.State != "noarchive" || s.Offline || len(s.Copies) > 0 || !strings.Contains(s.Rule, "flag") {
			t.Errorf("a part: %+v", s)
		}
		w.store1.Rot(contents("lost", 1000))
		w.store2.Rot(contents("lost", 1000))
		for _, c := range cases {
			w.setFlags(c.name, c.flags)
		}
		_, _ = w.another("second").try(runOnce) // the lost file may count as a failure
		for _, c := range cases {
			w.expectState(c.want, c.name)
			w.expectFlags(c.name, c.after)
		}
		w.expectData("wanted", contents("wanted", 1000))
		w.RemoveXattr("part", inode.FlagsXattr)
		w.Remove("lost")
		w.run(runNow)
		w.expectState(Releasable, "part")
	})
}

// TestGatewayRequestBesideOthers lets something happen just before the archiver clears the flag.
func TestGatewayRequestBesideOthers(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(w *world, p *simtest.Process)
		want      string
	}{
		"another bit": {func(w *world, _ *simtest.Process) { w.setFlags("f", "9") }, "8"},
		"a kill":      {func(_ *world, p *simtest.Process) { p.Kill() }, ""},
		"a release and a new request": {func(w *world, _ *simtest.Process) {
			w.run(release("f"))
			w.setFlags("f", "1")
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				w.Write("f", contents("f", 1000))
				w.run(runNow, release("f"))
				w.setFlags("f", "1")
				p, isDone := w.Process(), false
				p.SetHook(func(call simtest.Call, do func() error) error {
					if call.Op == "SwapHidden" && !isDone {
						isDone = true
						c.meanwhile(w, p)
					}
					return do()
				})
				_, _ = runIn(p, runOnce)
				w.run(runOnce)
				if !isDone {
					t.Error("the first process has not changed the flags")
				}
				w.expectState(Releasable, "f")
				w.expectFlags("f", c.want)
			})
		})
	}
}

func TestGatewayRequestWaitsOnce(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.Write("f", contents("f", 1000))
		w.run(runNow, release("f"))
		w.loseStores()
		agent := w.startAgent()
		for range 3 {
			w.setFlags("f", "1")
			time.Sleep(4 * time.Second)
		}
		if err := agent.stop(); err != nil {
			t.Fatal(err)
		}
		w.expectFlags("f", "1")
		r := w.run(cancelRequest(state.GatewayGroup))
		if r.Files != 1 {
			t.Errorf("%d recalls were queued", r.Files)
		}
		w.expectFlags("f", "")
	})
}
