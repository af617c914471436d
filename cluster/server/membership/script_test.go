// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package membership_test

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"scoutfs/cluster/server/membership"
	"scoutfs/format"
)

// TestTable runs transcripts. Mounts below 10 have a quorum slot:
//
//	votes 2                       start again, with so many votes for an election
//	join 1 10 | greeted 1 | locks 1 | farewell 1 | reclaimed 1 | responded 1
//	connected 1 | disconnected 1 | lost 1 | harmless 1 | dead 1
//	leader 1 | stopped 1 | hung 1 | seen 1 | fenced 1 | unfenced 1 | devices 1
//	recovery | expired | suspects
//	depart | probe | answered 1 | refused 1 | retried 1 | look 1
//
// The output is the actions, and then the state of each mount.
func TestTable(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		table := membership.New(0, 1)
		seen := make(map[format.Rid]bool)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			var b strings.Builder
			if d.Cmd == "votes" {
				table = membership.New(0, int(number(t, d.CmdArgs[0].Key)))
				clear(seen)
				return ""
			}
			for _, a := range run(t, &b, table, d) {
				fmt.Fprintf(&b, "%s", a.Kind)
				if a.Rid != 0 {
					fmt.Fprintf(&b, " %d", a.Rid)
				}
				b.WriteByte('\n')
			}
			for _, a := range d.CmdArgs {
				seen[number(t, a.Key)] = true
			}
			for rid := range format.Rid(20) {
				if seen[rid] {
					fmt.Fprintf(&b, "%d:%s ", rid, table.State(rid))
				}
			}
			return strings.TrimSpace(b.String()) + "\n"
		})
	})
}

func run(t *testing.T, b *strings.Builder, table *membership.Table, d *datadriven.TestData) (do []membership.Action) {
	switch d.Cmd {
	case "recovery":
		fmt.Fprintf(b, "wait for %d\n", table.StartRecovery())
		return nil
	case "expired":
		return table.RecoveryExpired()
	case "suspects":
		fmt.Fprintf(b, "%d\n", table.Suspects())
		return nil
	case "probe":
		return table.Probe()
	case "depart":
		leave, quiet := table.Depart()
		for _, l := range leave {
			fmt.Fprintf(b, "%d may leave\n", l.Rid)
		}
		for _, rid := range quiet {
			fmt.Fprintf(b, "%d is quiet\n", rid)
		}
		return nil
	}
	for _, a := range d.CmdArgs {
		rid := number(t, a.Key)
		switch d.Cmd {
		case "join":
			table.Join(rid, rid < 10, netip.Addr{})
		case "greeted":
			do = append(do, table.Greeted(rid)...)
		case "connected":
			table.Connected(rid, netip.Addr{})
		case "lost", "harmless":
			do = append(do, table.Lost(rid, d.Cmd == "harmless")...)
		case "dead":
			do = append(do, table.Dead(rid)...)
		case "locks":
			do = append(do, table.LocksReported(rid)...)
		case "farewell":
			table.Farewell(rid, nil)
		case "leader":
			do = append(do, table.SuspectLeader(rid, netip.Addr{})...)
		case "stopped":
			do = append(do, table.LeaderStopped(rid)...)
		case "hung":
			do = append(do, table.Hung(rid, true, 1)...)
		case "seen":
			table.FenceSeen(rid)
		case "fenced", "unfenced":
			do = append(do, table.FenceAnswered(rid, d.Cmd == "fenced")...)
		case "devices":
			do = append(do, table.DevicesRespond(rid)...)
		case "reclaimed":
			do = append(do, table.Reclaimed(rid)...)
		case "answered":
			table.ProbeEnded(rid)
		case "disconnected":
			table.Disconnected(rid)
		case "refused":
			fmt.Fprintf(b, "watch: %t\n", table.Refused(rid))
		case "retried":
			table.Greeting(rid)
		case "look":
			again, fence := table.GaveUp(rid)
			fmt.Fprintf(b, "again: %t\n", again)
			do = append(do, fence...)
		case "responded":
			do = append(do, table.Responded(rid)...)
		default:
			t.Fatalf("unknown command %q", d.Cmd)
		}
	}
	return do
}

func number(t *testing.T, s string) format.Rid {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return format.Rid(n)
}
