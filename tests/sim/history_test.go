// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/daemon/health"
	"scoutfs/fence/proof"
	"scoutfs/mount"
)

func historyOf(m *mount.Mount) *mount.Node { return m.Status().Find("sysfs/" + proof.HistoryFile) }

// onlyFence returns the one event that a mount must show.
func (c *cluster) onlyFence(m *mount.Mount) proof.Event {
	c.t.Helper()
	var list []proof.Event
	text, err := historyOf(m).Read()
	if err != nil || json.Unmarshal(text, &list) != nil || len(list) != 1 {
		c.errorf("the history is %s, %v", text, err)
		return proof.Event{}
	}
	return list[0]
}

func healthCodes(m *mount.Mount) (codes []string) {
	_, found := health.Judge(health.Facts{Vitals: m.Vitals()})
	for _, f := range found {
		codes = append(codes, f.Code)
	}
	return codes
}

// TestHistory loses the leader, and has it fenced in several ways.
func TestHistory(t *testing.T) {
	for _, how := range []string{proof.HowConfirmed, proof.HowAnnounced, proof.HowAgent, proof.HowPower} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1, 3, 0)
			c.heartbeat = uint64(heartbeat / time.Millisecond)
			all := c.leaderFirst(c.mountAll())
			rid := all[0].Rid()
			host := c.processOf(all[0]).h.addr
			done := c.strike(all[0], all[1])
			time.Sleep(2 * heartbeat)
			rest := c.leaderFirst(all[1:])
			by := rest[0]
			switch how {
			case proof.HowConfirmed:
				c.confirm(by, rid)
			case proof.HowAnnounced:
				c.confirm(rest[1], rid)
			case proof.HowAgent:
				c.must(requestOf(by, rid).Child("fenced").Write([]byte("1")))
			case proof.HowPower:
				by = rest[1]
				c.must(historyOf(by).Write(fmt.Appendf(nil,
					`[{"rid":"%016x","how":"power_off","power":"kept_off"},{"rid":"1","how":"ssh"}]`, uint64(rid))))
				if arrives(done, 3*time.Second) || !c.onlyFence(by).Awaited {
					t.Error("the history counts as a proof")
				}
				c.confirm(by, rid)
			}
			<-done
			time.Sleep(time.Second)
			for _, m := range rest {
				e := c.onlyFence(m)
				if e.Mount() != rid || e.Host != host || e.By != c.processOf(by).h.addr || e.How != how ||
					e.Why != "quorum_block_leader" || e.Awaited {
					t.Errorf("%s: %+v", how, e)
				}
				if codes := healthCodes(m); slices.Contains(codes, "host_stays_off") != (how == proof.HowPower) {
					t.Errorf("%s: health has %v", how, codes)
				}
			}
			c.closeAll()
		})
	}
}
