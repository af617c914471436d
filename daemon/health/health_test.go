// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"encoding/json"
	"errors"
	"net/http/httptest"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/archive"
	"scoutfs/block/reserve"
	"scoutfs/btree/view"
	"scoutfs/cluster/messages"
	"scoutfs/fence/proof"
	"scoutfs/format"
	"scoutfs/fusefs/fuseconn"
	"scoutfs/mount"
	"scoutfs/quorum/clusterkey"
	"scoutfs/tests/rig/testenv"
)

// healthy has a leader, a follower and a client, each on its own host.
func healthy() Facts {
	peer := func(rid, role string) mount.Peer {
		return mount.Peer{Rid: rid, Address: "192.0.2." + rid, Host: "h" + rid, Role: role,
			Answers: true, Version: "v1",
			Lag: new(0.001), Clock: new(0.1), FenceAgent: new(role != mount.RoleClient)}
	}
	return Facts{Dir: "/mnt/it's", Vitals: &mount.Vitals{
		Cluster: mountstate.Cluster{Fsid: "f00d", LeaderSlot: new(0), VotesNeeded: 2,
			Server: &mountstate.Server{State: "up"}, Slots: []mountstate.Slot{
				{Slot: 0, Rid: "1", State: mountstate.SlotLeader}, {Slot: 1, Rid: "2", State: mountstate.SlotFollower},
				{Slot: 2, Rid: "4", State: mountstate.SlotFollower}}},
		Mounts: []mount.Peer{peer("1", mount.RoleLeader), peer("2", mount.RoleMember), peer("3", mount.RoleClient)},
		Space: &mount.Space{
			Meta: mount.DeviceSpace{Size: 100 << 30, Free: 11 << 30}, Data: mount.DeviceSpace{Size: 100, Free: 50},
		},
		Lease: new(10.0), Check: &messages.CheckStatus{IntervalSecs: 60, Last: messages.CheckResult{Nr: 1, Time: 1}},
	}}
}

func faulty(code string) func(*Facts, *mount.Vitals) {
	return func(f *Facts, _ *mount.Vitals) {
		f.ArchiveHealth = &Archive{
			HasArchive: true, Faults: []archive.Fault{{Code: code, Message: "100% wrong", Detail: "/a"}},
		}
	}
}

func metaBlocks(free uint64) func(*Facts, *mount.Vitals) {
	return func(_ *Facts, v *mount.Vitals) { v.Space.Meta = mount.DeviceSpace{Size: 8 << 30, Free: free << 16} }
}

func hostOff(host, power string, age time.Duration) func(*Facts, *mount.Vitals) {
	e := proof.Event{Host: netip.MustParseAddr(host), Power: power, Time: time.Now().Add(-age)}
	return func(_ *Facts, v *mount.Vitals) { v.HostsOff = []proof.Event{e, e} }
}

func TestCodes(t *testing.T) {
	type v = *mount.Vitals
	covered := map[string]bool{}
	for i, c := range []struct {
		code   string // "": no finding
		change func(*Facts, v)
	}{
		{"", func(*Facts, v) {}},
		{"dead_mount", func(f *Facts, _ v) { f.Dead, f.Vitals = true, nil }},
		{"daemon_unresponsive", func(f *Facts, _ v) { f.Silent, f.Vitals = errors.New("stopped"), nil }},
		{"device_stalled", func(_ *Facts, v v) { v.Cluster.Stalled = []mountstate.Device{{Device: "d", Secs: 20}} }},
		{"other_mount_stalled", func(_ *Facts, v v) {
			v.Mounts[1].Stalled = &mountstate.Device{Device: "data", Secs: 20}
		}},
		{"", func(_ *Facts, v v) { v.Mounts[1].Self, v.Mounts[1].Stalled = true, &mountstate.Device{} }},
		{"fence_waiting", func(_ *Facts, v v) { v.Cluster.Unstopped = []int{1} }},
		{"fence_waiting", func(_ *Facts, v v) {
			v.Cluster.Unstopped, v.Cluster.Fencing = []int{1}, []mountstate.Fence{{Rid: "2", Confirm: "confirm"}}
		}},
		{"fence_agent_refused", func(_ *Facts, v v) { v.Mounts[1].AgentRefused = true }},
		{"damage_seen", func(_ *Facts, v v) { v.Corrupt = 1 }},
		{"damage_seen", func(_ *Facts, v v) { v.Cluster.Damage = "block 7" }},
		{"block_damaged", func(_ *Facts, v v) { v.DamagedBlocks = make([]view.DamagedBlock, 5) }},
		{"no_leader", func(_ *Facts, v v) {
			v.Cluster.LeaderSlot, v.Cluster.Server, v.Space, v.Mounts[2].Answers = nil, nil, nil, false
		}},
		{"fence_waiting", func(_ *Facts, v v) { v.Cluster.Fencing = []mountstate.Fence{{Confirm: "confirm"}} }},
		{"fence_waiting", func(_ *Facts, v v) { v.Cluster.Fencing = []mountstate.Fence{{File: "f", Confirm: "c"}} }},
		{"no_majority", func(_ *Facts, v v) {
			v.Cluster.Slot = new(0)
			v.Cluster.Slots[1].State = mountstate.SlotSilent
			v.Cluster.Slots[2].State = mountstate.SlotUnmounted
			v.Mounts[1].Answers = false
		}},
		{"", func(_ *Facts, v v) { v.Cluster.Fencing = []mountstate.Fence{{Fenced: true}, {Answers: true}} }},
		{"fence_waiting", func(_ *Facts, v v) { v.Mounts[1].Disconnected = true }},
		{"", func(_ *Facts, v v) {
			v.Mounts[1].Disconnected, v.Cluster.Fencing = true, []mountstate.Fence{{Rid: "2", Fenced: true}}
		}},
		{"check_found_damage", func(_ *Facts, v v) { v.Check.Last.Errors = 1 }},
		{"check_found_damage", func(_ *Facts, v v) { v.Check.Last.Unlocated = true }},
		{"", func(_ *Facts, v v) { v.Check.Last.Warnings, v.Check.Last.Leaks = 1, 1 }},
		{"check_overdue", func(_ *Facts, v v) { v.Check.Overdue = true }},
		{"commits_failing", func(_ *Facts, v v) { v.CommitsFailing = true }},
		{"lease_ending", func(_ *Facts, v v) { *v.Lease = 4 }},
		{"space_full", func(_ *Facts, v v) { v.Space.Data.Free = 0 }},
		{"space_low", func(_ *Facts, v v) { v.Space.Meta.Free = 10 << 30 }},
		{"", metaBlocks(18311 + 6*4092 + 1)},
		{"no_room_for_mount", metaBlocks(18311 + 6*4092)},
		{"no_room_for_mount", metaBlocks(5*4092 + 1)},
		{"space_full", metaBlocks(5 * 4092)},
		{"host_stays_off", hostOff("192.0.2.9", proof.PowerKeptOff, 0)},
		{"host_stays_off", hostOff("192.0.2.9", proof.PowerDue, time.Hour)},
		{"", hostOff("192.0.2.9", proof.PowerDue, 0)},
		{"", hostOff("192.0.2.3", proof.PowerKeptOff, 0)}, // it has mounted again
		{"server_not_ready", func(_ *Facts, v v) { v.Cluster.Server.State = "starting" }},
		{"server_not_ready", func(_ *Facts, v v) { v.Cluster.Server.Missing = []mountstate.Missing{{}} }},
		{"server_not_ready", func(_ *Facts, v v) { v.Space = nil }},
		{"member_unresponsive", func(_ *Facts, v v) {
			v.Cluster.Slots[1].State, v.Mounts[1].Answers = mountstate.SlotSilent, false
		}},
		{"member_unresponsive", func(_ *Facts, v v) {
			v.Cluster.Slots[1].State, v.Mounts[1].Answers = mountstate.SlotMounted, false
		}},
		{"", func(_ *Facts, v v) { v.Cluster.Slots[1].State = mountstate.SlotSilent }}, // a follower of the original
		{"client_unresponsive", func(_ *Facts, v v) {
			v.Mounts[2].Answers, v.Mounts[2].Version = false, mount.UnknownVersion
		}},
		{"server_unreachable", func(_ *Facts, v v) { v.Cluster.Unreachable = &mountstate.Unreachable{} }},
		{"member_unreachable", func(_ *Facts, v v) {
			v.Mounts[0].Slot, v.Mounts[0].Age, v.Mounts[1].Slot, v.Mounts[1].Unheard = new(0), new(9), new(1), 1<<0
		}},
		{"quorum_at_risk", func(_ *Facts, v v) { v.Cluster.Slots[2].State = mountstate.SlotUnmounted }},
		{"cannot_fence", func(_ *Facts, v v) { v.Mounts[1].AgentReach = &proof.Reach{} }},
		{"not_mounted", func(f *Facts, _ v) { *f = Facts{Dir: f.Dir, Unmounted: true} }},
		{"slot_unusable", func(_ *Facts, v v) { v.Cluster.SlotError = "taken" }},
		{"boot_at_risk", onHost(Host{MountsAtBoot: true, MissingDevice: "/dev/a"})},
		{"boot_at_risk", onHost(Host{MountsAtBoot: true, HasSystemd: true})},
		{"nfs_unsafe", onHost(Host{NFS: NFS{Exports: []NFSExport{{Path: "/a", Writable: true, Async: true}}}})},
		{"smb_unsafe", onHost(Host{SMB: SMB{Shares: []SMBShare{{Name: "a", Clustered: true}}}})},
		{"", onHost(Host{MountsAtBoot: true, HasSystemd: true, StartsFenceDaemon: true})},
		{"switch_failing", withSwitch("192.0.2.2", proof.SwitchFailing, 0)},
		{"switch_failing", withSwitch("192.0.2.3", proof.SwitchUnasked, 0)},
		{"switch_failing", withSwitch("192.0.2.2", proof.SwitchOff, 0)},
		{"", withSwitch("192.0.2.2", proof.SwitchOff, 2*time.Hour)}, // it has booted since
		{"", withSwitch("192.0.2.2", proof.SwitchOn, 0)},
		{"", withSwitch("192.0.2.1", proof.SwitchUnasked, 0)},
		{"", withSwitch("192.0.2.9", proof.SwitchFailing, 0)},
		{"fence_waiting", func(f *Facts, v v) { faulty("archive_no_agent")(f, v); v.Mounts[1].Disconnected = true }},
		{"locks_late", func(_ *Facts, v v) { v.Cluster.Late = []mountstate.Late{{}} }},
		{"no_fence_agent", func(_ *Facts, v v) { *v.Mounts[1].FenceAgent = false }},
		{"", func(_ *Facts, v v) {
			v.Mounts = v.Mounts[:2]
			v.Mounts[1].Host, *v.Mounts[1].FenceAgent = "h1", false
		}},
		{"", func(_ *Facts, v v) { reserveAll(v); *v.Mounts[1].FenceAgent = false }},
		{"reservation_faulty", func(_ *Facts, v v) { reserveAll(v); v.Mounts[2].Rid = "00000000000000c1" }},
		{"reservation_faulty", func(_ *Facts, v v) { reserveAll(v); v.Reservation.PathRefused = true }},
		{"reservation_faulty", func(_ *Facts, v v) { reserveAll(v); v.Reservation.MultipathWarning = "no key" }},
		{"reservation_faulty", func(_ *Facts, v v) { v.Reservation = &reserve.Status{Unreserved: []string{"/d"}} }},
		{"clocks_apart", func(_ *Facts, v v) { *v.Mounts[1].Clock = -2.1 }},
		{"", func(_ *Facts, v v) { *v.Mounts[1].Clock, *v.Mounts[1].Lag = 2.1, 1 }},
		{"mixed_versions", func(_ *Facts, v v) { v.Mounts[2].Version = mount.UnknownVersion }},
		{"cluster_key_damaged", func(_ *Facts, v v) { v.ClusterKey = &clusterkey.Status{Damaged: true} }},
		{"jobs_lost", func(f *Facts, _ v) { f.LostJobs = []string{"session 4211 (rsync 4250)"} }},
		{"sync_not_durable", func(f *Facts, _ v) { f.SyncProblem = "sync does not commit" }},
		{"file_locks_local", func(_ *Facts, v v) { v.Mounts[1].Self, v.Mounts[2].FileLocks = true, "unsupported" }},
		{"", func(_ *Facts, v v) { v.Mounts[1].Self, v.Mounts[2].FileLocks = true, "local" }},
		{"", func(_ *Facts, v v) {
			v.Mounts[1].Self, v.Mounts[1].FileLocks, v.Mounts[2].FileLocks = true, "local", "unsupported"
		}},
		{"archive_state_lost", faulty("archive_state_lost")},
		{"archive_diverged", faulty("archive_diverged")},
		{"archive_damaged", faulty("archive_damaged")},
		{"archive_key_missing", faulty("archive_key_missing")},
		{"archive_no_agent", faulty("archive_no_agent")},
		{"archive_destination_failing", faulty("archive_destination_failing")},
		{"archive_policy_faulty", faulty("archive_policy_faulty")},
		{"archive_dump_overdue", faulty("archive_dump_overdue")},
		{"archive_task_failed", faulty("archive_task_failed")},
		{"archive_copies_late", faulty("archive_copies_late")},
		{"archive_verify_slow", faulty("archive_verify_slow")},
		{"archive_file_healed", faulty("archive_file_healed")},
		{"archive_unchecked", faulty("archive_unchecked")},
		{"archive_not_serving", func(f *Facts, v v) {
			faulty("archive_no_agent")(f, v)
			v.LongestWait = map[string]float64{"data": 10}
		}},
		{"archive_wait_long", func(f *Facts, v v) {
			f.ArchiveHealth, v.LongestWait = &Archive{HasArchive: true}, map[string]float64{"data": 60}
		}},
		{"archive_wait_long", func(f *Facts, v v) {
			f.ArchiveHealth, v.LongestWait = &Archive{HasArchive: true}, map[string]float64{"space": 60}
		}},
		{"", func(f *Facts, v v) {
			f.ArchiveHealth, v.LongestWait = &Archive{HasArchive: true}, map[string]float64{"data": 59}
		}},
		{"", func(_ *Facts, v v) { v.LongestWait = map[string]float64{"data": 3600} }}, // other archive software
	} {
		f := healthy()
		c.change(&f, f.Vitals)
		worst, found := Judge(f)
		if covered[c.code] = true; c.code == "" && worst == OK && len(found) == 0 {
			continue
		}
		if c.code == "archive_not_serving" { // its cause is a finding too
			found = slices.DeleteFunc(found, func(f Finding) bool { return f.Code == "archive_no_agent" })
		}
		if c.code == "member_unresponsive" && len(found) == 2 && found[1].Code == "quorum_at_risk" { // its consequence
			found = found[:1]
		}
		if c.code == "no_majority" && len(found) == 3 { // the silent member causes the two findings above
			found = found[:1]
		}
		if len(found) != 1 || found[0].Code != c.code || found[0].Severity != worst || found[0].Command == "" ||
			strings.Contains(found[0].Message, "%!") {
			t.Errorf("case %d: want only %q, got %v: %+v", i, c.code, worst, found)
		}
	}
	for _, c := range Checks {
		if !covered[c.Code] {
			t.Errorf("%s lacks a case here", c.Code)
		}
	}
	if f := healthy(); f.command("df -p") != `scoutfs df -p '/mnt/it'\''s'` {
		t.Errorf("not quoted: %s", f.command("df -p"))
	}
}

// TestAdvice: message and command fit the cause.
func TestAdvice(t *testing.T) {
	type v = *mount.Vitals
	for want, change := range map[string]func(*Facts, v){
		"| kill -CONT 42": func(f *Facts, _ v) { f.Silent, f.StoppedPID, f.Vitals = errors.New("silent"), 42, nil },
		"| scoutfs check --repair /dev/m '/dev/d 1'": func(f *Facts, v v) {
			f.Meta, f.Data, v.Corrupt = "/dev/m", "/dev/d 1", 1
		},
		"| scoutfs check --salvage META DATA": func(_ *Facts, v v) {
			v.Check.Last.Errors, v.Check.Last.Salvage = 1, true
		},
		"the leader's host, h1 | scoutfs quorum-status": func(_ *Facts, v v) { v.Mounts[1].Disconnected = true },
		"only then confirm here | confirm 2": func(_ *Facts, v v) {
			v.Mounts[1].Disconnected, v.Cluster.Server.Missing = true,
				[]mountstate.Missing{{Rid: "2", Confirm: "confirm 2"}}
		},
		"no leader: port in use": func(_ *Facts, v v) {
			v.Cluster.LeaderSlot, v.Cluster.ServerError = nil, "port in use"
		},
		"needs 2 of the 3 members": func(_ *Facts, v v) {
			v.Cluster.LeaderSlot, v.Cluster.ServerError, v.Cluster.Slots[1].State, v.Mounts[1].Answers = nil,
				"long ago", mountstate.SlotSilent, false
			v.Cluster.Slots[2].State = mountstate.SlotUnmounted
		},
	} {
		f := healthy()
		change(&f, f.Vitals)
		if _, found := Judge(f); len(found) == 0 || !strings.Contains(found[0].Message+" | "+found[0].Command, want) {
			t.Errorf("no %q in %+v", want, found)
		}
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// TestNamedMetricsExist: alerts, panels and the manual name only metrics and codes that a scrape
// has.
func TestNamedMetricsExist(t *testing.T) {
	now := time.Now()
	f := &Figures{Facts: healthy(), Counters: map[string]uint64{"x": 1},
		Requests: map[string]fuseconn.Usage{"read": {}}, Archive: &archive.Status{
			States: []archive.Total{{State: "damaged"}}, Owners: []archive.OwnerUse{{Kind: "user"}}, OldestDue: now,
			Members: []archive.Member{
				{Failing: map[string]string{"s3": "down"}}, {Failing: map[string]string{"s3": "down"}},
			},
			Tasks:    []archive.TaskStatus{{Name: "dump", Last: archive.Report{Time: now}, Due: now}},
			Verified: []archive.Verifications{{Destination: "s3", Result: "ok"}},
		}}
	f.Vitals.LastBadChunk = &format.BadChunk{Ino: 7, Offset: 131072, DeviceOffset: 1 << 30}
	req, resp := httptest.NewRequest("GET", "/metrics", nil), httptest.NewRecorder()
	req.Header.Set("Accept", "application/openmetrics-text;version=1.0.0")
	Handler(func() *Figures { return f }).ServeHTTP(resp, req)
	scraped := resp.Body.String()
	if !strings.HasSuffix(scraped, "# EOF\n") {
		t.Fatalf("not OpenMetrics: %s", scraped)
	}
	if !regexp.MustCompile(`chunk_info{device_offset="1073741824",.*ino="7",offset="131072"}`).MatchString(scraped) {
		t.Error("the place of the bad chunk is missing")
	}
	alerts, panels, page := read(t, "../../packaging/monitoring/alerts.yml"), read(t,
		"../../packaging/monitoring/dashboard.json"), read(t, "../../doc/reference/health.md")
	page, _, _ = strings.Cut(page, "## Metrics of the tape server")
	if !json.Valid([]byte(panels)) {
		t.Error("the dashboard is not JSON")
	}
	metric := regexp.MustCompile(`\bscoutfs_[a-z_]+`)
	for _, name := range metric.FindAllString(alerts+panels+page, -1) {
		isHistogram := strings.Contains(page, "`"+name+"` | histogram")
		if !strings.Contains(scraped, "\n"+name+"{") && !isHistogram {
			t.Errorf("%s is not exported", name)
		}
	}
	plain := httptest.NewRecorder() // OpenMetrics names a counter without its _total
	Handler(func() *Figures { return f }).ServeHTTP(plain, httptest.NewRequest("GET", "/metrics", nil))
	testenv.Table(t, "../../doc/reference/health.md", "Metrics of a mount", testenv.MetricRows(plain.Body.String()))
	for _, m := range regexp.MustCompile(`code=~?"(.*?)"`).FindAllStringSubmatch(alerts, -1) {
		for code := range strings.SplitSeq(m[1], "|") {
			if !strings.Contains(scraped, `code="`+code+`"`) {
				t.Errorf("an alert names the code %s, which does not exist", code)
			}
		}
	}
}

// reserveAll gives all mounts the rids of mounts that have registered.
func reserveAll(v *mount.Vitals) {
	v.Reservation = &reserve.Status{Enforced: true}
	for i := range v.Mounts {
		p, rid := &v.Mounts[i], reserve.MountKey(uint64(i+1)<<32).String()
		for j := range v.Cluster.Slots {
			if s := &v.Cluster.Slots[j]; s.Rid == p.Rid {
				s.Rid = rid
			}
		}
		p.Rid = rid
	}
}
