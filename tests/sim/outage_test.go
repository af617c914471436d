// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/daemon/health"
	"scoutfs/fence/proof"
	"scoutfs/mount"
	"scoutfs/tests/rig/simnet"
)

// outage is a cluster whose network fails while its power switches work. Its methods name a host by
// its place in all: the first leader, the other members, and then the mounts without a slot.
type outage struct {
	*cluster
	all        []*mount.Mount
	procs      []*process
	agentFails atomic.Bool
	shown      atomic.Int64 // how often an agent has found a request
}

// runOutage runs a test after each mount has made a file that it has not committed. Then all
// mounts that live must continue, and have the files of each other.
func runOutage(c *cluster, test func(*outage)) {
	o := &outage{cluster: c, all: c.leaderFirst(c.mountAll())}
	time.Sleep(2 * time.Second)
	for i, m := range o.all {
		o.procs = append(o.procs, c.processOf(m))
		_, err := m.Volume().Create(root, 1, fmt.Sprint("before", i), 0o644)
		c.must(err)
	}
	defer func() {
		for i := range o.all {
			o.crash(i)
		}
	}()
	test(o)
	if c.t.Failed() {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		o.work()
	}()
	if !arrives(done, 10*time.Second) {
		c.explain()
		c.t.Fatal("the mounts do not continue")
	}
	c.closeAll()
}

func testOutage(t *testing.T, name string, members, clients int, test func(*outage)) {
	t.Run(name, func(t *testing.T) {
		for _, seed := range seeds(t, 1, 3) {
			synctest.Test(t, func(t *testing.T) { runOutage(newCluster(t, seed, members, clients), test) })
		}
	})
}

func (o *outage) work() {
	living := o.mounts()
	for _, m := range living {
		i := slices.Index(o.all, m)
		if _, err := m.Volume().Create(root, 1, fmt.Sprint("after", i), 0o644); err != nil {
			o.errorf("mount %d does not continue: %v", i, err)
		}
		if _, err := living[0].Volume().Lookup(root, 1, fmt.Sprint("before", i)); err != nil && i >= 0 {
			o.errorf("the file of mount %d: %v", i, err)
		}
	}
}

func (o *outage) crash(i int) {
	o.procs[i].kill()
	o.all[i].Abort()
}

// network lets only some links work for a time, during which the agents of all hosts run.
func (o *outage) network(secs int, works func(from, to int) bool) {
	for i, from := range o.procs {
		for j, to := range o.procs {
			link := normal
			if i != j && !works(i, j) {
				link = simnet.Link{Cut: true}
			}
			o.net.SetLink(from.h.addr, to.h.addr, link)
		}
	}
	for range 5 * secs {
		time.Sleep(200 * time.Millisecond)
		for _, m := range o.mounts() {
			o.runAgent(m)
		}
	}
}

func (o *outage) runAgent(m *mount.Mount) {
	requests := m.Status().Find("sysfs/fence")
	if requests == nil || o.processOf(m).ctx.Err() != nil {
		return
	}
	for _, r := range requests.Children() {
		if fenced, _ := r.Child("fenced").Read(); string(fenced) == "1" {
			continue
		}
		o.shown.Add(1)
		_, _ = r.Child("ipv4_addr").Read() // the server notes that an agent is at work
		if o.agentFails.Load() {
			_ = r.Child("error").Write([]byte("1")) // the request may be gone
		} else {
			o.fenceOne(r)
		}
	}
}

func noLinks(_, _ int) bool  { return false }
func allLinks(_, _ int) bool { return true }

func among(hosts ...int) func(from, to int) bool {
	return func(from, to int) bool { return slices.Contains(hosts, from) && slices.Contains(hosts, to) }
}

func (o *outage) expectRequests(want int64) {
	o.t.Helper()
	if n := o.shown.Swap(0); n != want {
		o.errorf("agents have found %d requests, want %d", n, want)
	}
}

func (o *outage) expectHealth(i int, code, text string) {
	o.t.Helper()
	_, found := health.Judge(health.Facts{Vitals: o.all[i].Vitals()})
	for _, f := range found {
		if f.Code == code && strings.Contains(f.Message, text) {
			return
		}
	}
	o.errorf("health lacks %s with %q: %+v", code, text, found)
}

// phase is the state of the network for some seconds.
type phase struct {
	secs  int
	works func(from, to int) bool
}

// harmlessOutages leave no majority together for long while other hosts are cut off.
var harmlessOutages = []struct {
	name    string
	members int
	phases  []phase
}{
	{"leader returns first", 3, []phase{{80, noLinks}, {20, among(0, 1)}, {20, among(0, 1, 2)}}},
	{"leader returns last", 3, []phase{{15, noLinks}, {40, among(1, 2)}}},
	{"shorter than the timeouts", 3, []phase{{30, noLinks}, {30, among(0, 1)}}},
	{"twice", 3, []phase{{20, noLinks}, {30, among(0, 1)}, {15, noLinks}, {30, among(0, 2)}}},
	{"leader only receives", 3, []phase{{60, func(_, to int) bool { return to == 0 }}}},
	{"leader only sends", 3, []phase{{60, func(_, to int) bool { return to != 0 }}}},
	{"leader keeps a client", 3, []phase{{60, among(0, 3)}}},
	{"leader keeps a minority", 5, []phase{{90, among(0, 1)}, {30, among(1, 2, 3)}}},
	{"halves", 4, []phase{{60, func(from, to int) bool { return from/2 == to/2 }}}},
}

func (o *outage) survive(phases ...phase) {
	for _, p := range phases {
		o.network(p.secs, p.works)
	}
	o.network(50, allLinks)
	o.expectRequests(0)
}

// TestOutageFencesNoHost has healthy hosts in a network that fails.
func TestOutageFencesNoHost(t *testing.T) {
	for _, v := range harmlessOutages {
		testOutage(t, v.name, v.members, 1, func(o *outage) { o.survive(v.phases...) })
	}
	testOutage(t, "long", 3, 1, func(o *outage) {
		secs := 120
		if *campaign {
			secs = 3 * 3600
		}
		o.network(secs, noLinks)
		o.expectHealth(0, "no_majority", "hears 1 of the 3 members")
		o.expectHealth(0, "fence_waiting", "until a majority of 2 members")
		o.survive()
		_, found := health.Judge(health.Facts{Vitals: o.all[0].Vitals()})
		for _, f := range found {
			if f.Code == "no_majority" || f.Code == "fence_waiting" {
				o.errorf("health after the outage: %+v", f)
			}
		}
	})
}

// TestOutageWithdrawsRequests begins an outage while the agents of all members fail to fence a dead
// host. They fence it some time after the outage.
func TestOutageWithdrawsRequests(t *testing.T) {
	for name, dead := range map[string]int{"client": 3, "earlier leader": 0} {
		testOutage(t, name, 3, 1, func(o *outage) {
			expectRelayed := func(want int) {
				super := o.all[1].Super()
				list, err := proof.BlocksOf(o.disks[metaDisk], &super).Requests(o.statusOf(o.all[1]).Term)
				if err != nil || len(list) != want {
					o.errorf("the device has %d requests, want %d: %v", len(list), want, err)
				}
			}
			o.agentFails.Store(true)
			o.crash(dead)
			o.network(30, allLinks)
			expectRelayed(1)
			for _, m := range o.all[1:3] {
				if requestOf(m, o.all[dead].Rid()) == nil {
					o.errorf("a member does not show the request")
				}
			}
			o.network(5, noLinks)
			expectRelayed(0)
			o.shown.Store(0)
			o.agentFails.Store(false)
			o.network(50, noLinks)
			o.network(40, allLinks)
			o.expectRequests(0)
			o.network(10, allLinks)
			o.expectRequests(1)
		})
	}
}

// TestOutageOfMostHosts has a majority that is really dead.
func TestOutageOfMostHosts(t *testing.T) {
	lose := func(o *outage) {
		o.crash(1)
		o.crash(2)
		o.network(60, allLinks)
		o.expectRequests(0)
	}
	testOutage(t, "confirmed", 3, 1, func(o *outage) {
		lose(o)
		o.confirm(o.all[0], o.all[1].Rid())
		o.confirm(o.all[3], o.all[2].Rid())
		o.network(2, allLinks)
		if list := o.statusOf(o.all[0]).Fencing; len(list) != 0 {
			o.errorf("requests after the confirmations: %+v", list)
		}
	})
	testOutage(t, "one host returns with its proof", 3, 0, func(o *outage) {
		lose(o)
		go func() {
			if _, err := o.procs[1].h.boot().mount(); err != nil {
				o.errorf("mount again: %v", err)
			}
		}()
		o.network(5, allLinks)
		if list := o.statusOf(o.all[0]).Fencing; len(list) != 1 {
			o.errorf("requests after the proof: %+v", list)
		}
		o.network(45, allLinks)
		o.expectRequests(1)
	})
}

// TestOutageOfMinority has enough members together to fence the other hosts unattended.
func TestOutageOfMinority(t *testing.T) {
	for _, v := range []struct {
		name             string
		members, clients int
		phase
		fenced int64
	}{
		{"one slot", 1, 1, phase{50, noLinks}, 1},
		{"two slots", 2, 0, phase{50, noLinks}, 1},
		{"follower of three", 3, 0, phase{50, among(0, 1)}, 1},
		{"leader and follower of five", 5, 0, phase{45, among(2, 3, 4)}, 2},
	} {
		testOutage(t, v.name, v.members, v.clients, func(o *outage) {
			o.network(v.secs, v.works)
			o.expectRequests(v.fenced)
		})
	}
}
