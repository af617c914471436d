// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// A blow is a failure of one or two of three hosts at the same time. If lasts is set the other
// hosts continue while it lasts. Otherwise it ends before a mount is fenced, and no data is lost,
// unless chance is set: then it depends on timing whether the mount notices that it was replaced.
type blow struct {
	name    string
	leader  bool // affects the leader
	clients int  // number of other hosts that are affected
	hit     func(r *Rack, v *Volume)
	heal    func(r *Rack, v *Volume) // may be nil
	lasts   time.Duration
	chance  bool
	returns bool // the second victim mounts again, since a member alone wins no election and runs no agent
}

func kill(_ *Rack, v *Volume) { _ = syscall.Kill(v.PID(), syscall.SIGKILL) }

func stop(_ *Rack, v *Volume) { _ = syscall.Kill(v.PID(), syscall.SIGSTOP) }

// the daemon may have been fenced and ended
func wake(_ *Rack, v *Volume) { _ = syscall.Kill(v.PID(), syscall.SIGCONT) }

// hostBlows are failures of separate hosts, where only the agent can prove a death.
var hostBlows = []blow{
	{name: "leader killed", leader: true, hit: kill},
	{name: "leader stopped, fenced and continued", leader: true, hit: stop, heal: wake},
	{name: "client stopped for a moment", clients: 1, hit: stop, heal: wake, lasts: 2 * time.Second},
	{
		name: "client cut off for a moment", clients: 1, hit: (*Rack).Cut, heal: (*Rack).Join,
		lasts: scaled(10 * time.Second),
	},
	{
		name: "leader cut off for a moment", leader: true, hit: (*Rack).Cut, heal: (*Rack).Join,
		lasts: scaled(10 * time.Second), chance: true,
	},
	{
		name: "leader and client cut off for a moment", leader: true, clients: 1, hit: (*Rack).Cut, heal: (*Rack).Join,
		lasts: scaled(8 * time.Second),
	},
	{name: "client killed", clients: 1, hit: kill},
	{name: "both clients killed", clients: 2, hit: kill, returns: true},
	{name: "client cut off", clients: 1, hit: (*Rack).Cut, heal: (*Rack).Join},
	{name: "client stopped, fenced and continued", clients: 1, hit: stop, heal: wake},
	{name: "leader cut off", leader: true, hit: (*Rack).Cut, heal: (*Rack).Join},
	{name: "leader and client killed", leader: true, clients: 1, hit: kill, returns: true},
}

// localBlows are failures of mounts on one host, which has proof of every death.
var localBlows = []blow{
	{name: "leader killed", leader: true, hit: kill},
	{name: "client killed", clients: 1, hit: kill},
	{name: "leader and client killed", leader: true, clients: 1, hit: kill, returns: true},
	{name: "both clients killed", clients: 2, hit: kill},
	{name: "leader stopped", leader: true, hit: stop},
	{name: "leader stopped for a moment", leader: true, hit: stop, heal: wake, lasts: time.Second},
}

// storageAgent removes the host's paths to the devices, like a storage switch, and waits for
// pending requests. The mount continues but can write to neither device. If its daemon has exited,
// the host may have another mount, which must not be affected.
const storageAgent = `host=DIR/$SCOUTFS_FENCED_REQ_IP
pid=$(sed -n 's/^pid //p' $host/*/$SCOUTFS_FENCED_REQ_RID)
[ -d /proc/$pid ] || exec BIN fence --registry-dir $host
for dev in $(cat $host/devices); do
	blockdev --setro /dev/$dev
	while grep -q '[1-9]' /sys/block/$dev/inflight; do sleep 0.01; done
done`

// TestHosts causes failures of hosts under load; each needs a fence agent.
func TestHosts(t *testing.T) {
	deaths(t, hostBlows, storageAgent)
}

// TestContainers causes failures of mounts of one host, each with a network of its own, under
// load.
func TestContainers(t *testing.T) {
	deaths(t, localBlows, "")
}

// checkEvery is how many rounds pass between checks of the volume; the last round always ends
// with one.
const checkEvery = 5

// deaths runs rounds of failures: each failure at least once.
func deaths(t *testing.T, blows []blow, agent string) {
	ShortenTimeouts(t)
	seed, rng := Seeded(t)
	d := &death{Rack: NewRack(t, 3, agent), rng: rng, took: make(map[string][]time.Duration)}
	n := 0
	for i := range max(Rounds(t), len(blows)) {
		b := &blows[i%len(blows)]
		t.Run(b.name, func(t *testing.T) {
			n++
			Within(t, d.Nodes, 2*time.Minute, func() { d.round(seed, i, b) })
			if d.T.Failed() {
				t.FailNow()
			}
		})
		if t.Failed() {
			t.FailNow()
		}
		if i%checkEvery == checkEvery-1 {
			EndAll(d.Nodes)
			d.Nodes[0].Check()
			MountAll(d.Nodes)
		}
	}
	for _, b := range blows {
		if took := d.took[b.name]; len(took) > 0 {
			slices.Sort(took)
			t.Logf("%s, with shortened timeouts the others went on after: median %v, worst %v of %d rounds", b.name,
				took[len(took)/2], took[len(took)-1], len(took))
		}
	}
	t.Logf("campaign: %s under load: seed %d, %d rounds, %d actions", t.Name(), seed, n, d.actions)
}

// death is a rack with a failure in each round.
type death struct {
	*Rack
	rng     *rand.Rand
	took    map[string][]time.Duration // from a failure to the next create that needed the victim's lock
	actions int
	before  []*load // of the last round
}

// round causes a failure of some hosts. The other hosts continue, also with files that those had
// locked; all synced data is there; and in the end all hosts are mounted again.
func (d *death) round(seed uint64, n int, b *blow) {
	t := d.T
	victims, rest := d.choose(b)
	loads := make(map[*Volume]*load)
	for _, v := range d.Nodes {
		loads[v] = begin(v, fmt.Sprintf("r%d-%d", n, v.Slot), seed+uint64(10*n+v.Slot), nil)
	}
	locked := fmt.Sprint("locked", n)
	NoError(t, "mkdir", os.Mkdir(victims[0].On(locked), 0o755))
	NoError(t, "sync", Fsync(victims[0].On(locked)))
	NoError(t, "create", os.WriteFile(victims[0].On(locked+"/lost"), nil, 0o644))
	time.Sleep(time.Duration(20+d.rng.IntN(1000)) * time.Millisecond)

	hurry := func() { // while the failure begins, when it ends, and when the others go on
		for _, l := range loads {
			l.hurry(testenv.Size(time.Second, time.Second/3))
		}
	}
	hurry()
	began, pids := time.Now(), make(map[*Volume]int)
	for _, v := range victims {
		pids[v] = v.PID()
		b.hit(d.Rack, v)
	}
	var wg sync.WaitGroup
	if b.returns {
		wg.Go(func() { d.revive(victims[1], loads[victims[1]]) })
	}
	if b.lasts > 0 {
		time.Sleep(b.lasts)
		hurry()
		for _, v := range victims {
			b.heal(d.Rack, v)
		}
	}
	d.createOn(b, rest, locked, began)
	hurry()
	wg.Wait()
	died := make(map[*Volume]bool)
	for _, v := range victims {
		if b.lasts > 0 && (v.Commits(locked) || !b.chance) {
			continue
		}
		if died[v] = true; b.heal != nil {
			b.heal(d.Rack, v)
		}
		WaitGone(t, pids[v], b.name)
		if pid := v.PID(); pid == 0 || pid == pids[v] {
			d.revive(v, loads[v])
		}
	}
	d.verify(loads, died)
}

// choose returns the victims and the remaining hosts.
func (d *death) choose(b *blow) (victims, rest []*Volume) {
	l := Leader(d.T, d.Nodes)
	rest = Others(d.Nodes, l)
	d.rng.Shuffle(len(rest), func(i, j int) { rest[i], rest[j] = rest[j], rest[i] })
	victims, rest = rest[:b.clients:b.clients], rest[b.clients:]
	if b.leader {
		return append([]*Volume{l}, victims...), rest
	}
	return victims, append(rest, l)
}

// createOn creates files on the remaining hosts, in a directory that a victim has locked.
func (d *death) createOn(b *blow, rest []*Volume, locked string, began time.Time) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	var first time.Duration
	for _, v := range rest {
		wg.Go(func() {
			NoError(d.T, "create", os.WriteFile(v.On(fmt.Sprintf("%s/next%d", locked, v.Slot)), nil, 0o644))
			mu.Lock()
			defer mu.Unlock()
			if first == 0 {
				first = time.Since(began).Round(time.Millisecond)
			}
		})
	}
	wg.Wait()
	d.took[b.name] = append(d.took[b.name], first)
	d.T.Logf("%s: the others went on after %v, all of them after %v", b.name, first,
		time.Since(began).Round(time.Millisecond))
}

// revive mounts a host again after its daemon has exited.
func (d *death) revive(v *Volume, l *load) {
	l.wait()
	d.Enable(v)
	v.Mount()
}

// verify compares the files of all loads, each on another host, and once more those of the last
// round.
func (d *death) verify(loads map[*Volume]*load, died map[*Volume]bool) {
	var all []*load
	for i, v := range d.Nodes {
		l := loads[v]
		if !died[v] {
			close(l.stop)
			l.wg.Wait()
			for _, err := range l.errs {
				NoError(d.T, "load of a mount that lives", err)
			}
		}
		d.actions += l.done()
		l.move(d.Nodes[(i+1)%len(d.Nodes)])
		l.verify(!died[v])
		all = append(all, l)
	}
	for _, l := range d.before {
		l.verify(false)
		l.remove()
	}
	d.before = all
}

// scaled is a time of the protocol after [ShortenTimeouts].
func scaled(d time.Duration) time.Duration { return time.Duration(TimeScale * float64(d)) }
