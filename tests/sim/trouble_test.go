// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/tests/rig/simnet"
)

// healTime is how long a cluster may take to work again after the last fault.
const healTime = 10 * time.Minute

// noticeTime is how long a mount may seem healthy after the last fault although the server has
// fenced it, or is about to: doc/guide/fencing.md.
const noticeTime = time.Minute

// alive reports whether the host with this address has a mount that was not killed and
// knows what earlier ones have left.
func (c *cluster) alive(addr string) bool {
	for _, h := range c.hosts {
		if p := h.run.Load(); h.addr.String() == addr && p != nil {
			return p.settled.Load() && p.ctx.Err() == nil
		}
	}
	return false
}

// mounts returns the mounts that work, or only lack other members.
func (c *cluster) mounts() (list []*mount.Mount) {
	for _, h := range c.hosts {
		if p := h.run.Load(); p != nil && p.ctx.Err() == nil && p.m.Load() != nil {
			list = append(list, p.m.Load())
		}
	}
	return list
}

// holding is a lock that a mount has.
type holding struct {
	mode format.LockMode
	rid  format.Rid
}

// checkLocks makes sure that no two mounts have locks that exclude each other.
func (c *cluster) checkLocks() {
	synctest.Wait()
	held := make(map[string]holding)
	for _, m := range c.mounts() {
		text, err := m.Status().Find("debugfs/client_locks").Read()
		if err != nil {
			continue // it is being taken down
		}
		for line := range strings.Lines(string(text)) {
			what, rest, _ := strings.Cut(line, " refresh_gen ")
			var gen uint64
			var mode format.LockMode
			if _, err := fmt.Sscanf(rest, "%d mode %d", &gen, &mode); err != nil {
				c.errorf("line of client_locks: %q: %v", line, err)
			}
			if mode == format.LockNull {
				continue
			}
			if h, ok := held[what]; ok && (h.mode != mode || mode == format.LockWrite) {
				c.errorf("mounts %016x and %016x have lock %s in modes %v and %v", uint64(h.rid), uint64(m.Rid()),
					what, h.mode, mode)
			}
			held[what] = holding{mode, m.Rid()}
			c.locks++
		}
	}
}

// fenceLoop is the agent that ends hosts which servers want to be fenced.
func (c *cluster) fenceLoop(rng *rand.Rand, done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		case <-time.After(time.Duration(rng.Int64N(int64(4 * time.Second)))):
			c.fence()
		}
	}
}

func (c *cluster) fence() {
	for _, h := range c.hosts {
		p := h.run.Load()
		if p == nil || p.ctx.Err() != nil || p.status.Load() == nil {
			continue
		}
		requests := p.status.Load().Find("sysfs/fence")
		if requests == nil {
			continue
		}
		for _, r := range requests.Children() {
			c.fenceOne(r)
		}
	}
}

// fenceOne answers one request, which may be gone by now.
func (c *cluster) fenceOne(r *mount.Node) {
	rid, err := strconv.ParseUint(r.Name, 16, 64)
	if err != nil {
		c.errorf("request to fence %q", r.Name)
	}
	if o := c.disks[metaDisk].holder(format.Rid(rid)); o != nil {
		o.p.kill()
		c.fenced.Add(1)
	}
	if err := r.Child("fenced").Write([]byte("1")); err != nil && !errors.Is(err, syscall.ENOENT) {
		c.errorf("confirm that %s is fenced: %v", r.Name, err)
	}
}

// troubles are what may go wrong with a host for some time, and how often.
var troubles = []struct {
	weight int
	severe bool // only in the long form
	begin  func(c *cluster, h *host, last time.Duration, rng *rand.Rand)
}{
	{4, true, func(c *cluster, h *host, _ time.Duration, _ *rand.Rand) {
		if p := h.run.Load(); p != nil {
			p.kill()
			c.killed++
		}
	}},
	{1, true, func(c *cluster, _ *host, _ time.Duration, rng *rand.Rand) { c.powerCut(rng) }},
	{3, true, func(_ *cluster, h *host, last time.Duration, _ *rand.Rand) { h.pause(last) }},
	{3, true, func(_ *cluster, h *host, last time.Duration, rng *rand.Rand) {
		h.setPath(path{slow: time.Millisecond << rng.IntN(12)}, last)
	}},
	{3, true, func(c *cluster, h *host, last time.Duration, rng *rand.Rand) {
		h.setPath(path{fails: 1 + rng.IntN(60)}, last)
		c.ioErrors.Store(true)
	}},
	{1, true, func(c *cluster, _ *host, last time.Duration, rng *rand.Rand) { // the storage of all
		for _, h := range c.hosts {
			h.setPath(path{slow: time.Millisecond << rng.IntN(12), fails: rng.IntN(101)}, last)
		}
		c.ioErrors.Store(true)
	}},
	{4, false, func(c *cluster, h *host, last time.Duration, rng *rand.Rand) { // one way
		c.link(h, pick(rng, c.hosts), simnet.Link{Cut: true}, last)
	}},
	{4, false, func(c *cluster, h *host, last time.Duration, rng *rand.Rand) {
		other := pick(rng, c.hosts)
		c.link(h, other, simnet.Link{Cut: true}, last)
		c.link(other, h, simnet.Link{Cut: true}, last)
	}},
	{4, false, func(_ *cluster, h *host, last time.Duration, _ *rand.Rand) { // alone
		h.links(simnet.Link{Cut: true}, simnet.Link{Cut: true}, last)
	}},
	{8, false, func(_ *cluster, h *host, last time.Duration, rng *rand.Rand) {
		bad := simnet.Link{
			Delay: normal.Delay, Jitter: time.Millisecond << rng.IntN(9), Loss: rng.IntN(60), Twice: rng.IntN(60),
		}
		h.links(bad, bad, last)
	}},
	{2, false, func(_ *cluster, h *host, last time.Duration, _ *rand.Rand) { h.upgrade(last / 8) }},
}

// trouble makes something go wrong. Without the campaign that is only the network, for less
// time than a member or a mount may be silent.
func (c *cluster) trouble(rng *rand.Rand) {
	last := time.Duration(1 + rng.Int64N(int64(time.Second)<<rng.IntN(8)))
	if !*campaign {
		last = min(last, 4*time.Second)
	}
	sum := 0
	for _, t := range troubles {
		sum += t.weight
	}
	n := rng.IntN(sum)
	for i, t := range troubles {
		if n -= t.weight; n < 0 {
			if c.kinds>>i&1 != 0 && (*campaign || !t.severe) {
				t.begin(c, pick(rng, c.hosts), last, rng)
			}
			return
		}
	}
}

// triggers make a server or a mount do now what it otherwise does seldom. Those of merges
// and search files come often, so that hosts die in the middle of them.
var triggers = []string{
	"log_merge_force_finalize_ours", "log_merge_force_finalize_ours", "log_merge_force_partial",
	"srch_force_log_rotate", "srch_force_log_rotate", "srch_force_log_rotate", "srch_compact_logs_pad_safe",
	"srch_merge_stop_safe", "block_remove_stale", "reclaim_skip_finalize", "statfs_lock_purge", "alloc_fill_freed_list",
}

// arm sets a trigger on all mounts: it fires on the next leaders too.
func (c *cluster) arm(rng *rand.Rand) {
	name := "debugfs/trigger/" + pick(rng, triggers)
	for _, m := range c.mounts() {
		if err := m.Status().Find(name).Write([]byte("1")); err != nil {
			c.errorf("write %s: %v", name, err)
		}
	}
}

// powerCut ends all hosts and what the disks had not made durable.
func (c *cluster) powerCut(rng *rand.Rand) {
	for _, h := range c.hosts {
		h.boots.Lock()
		defer h.boots.Unlock()
		if p := h.run.Load(); p != nil {
			p.kill()
		}
	}
	for _, d := range c.disks {
		d.cut(rng)
	}
	c.cuts++
}

// link changes a link for some time.
func (c *cluster) link(from, to *host, l simnet.Link, last time.Duration) {
	if from == to {
		return
	}
	c.net.SetLink(from.addr, to.addr, l)
	time.AfterFunc(last, func() { c.net.SetLink(from.addr, to.addr, normal) })
}

// links changes all links from a host, and those to it.
func (h *host) links(from, to simnet.Link, last time.Duration) {
	for _, o := range h.c.hosts {
		h.c.link(h, o, from, last)
		h.c.link(o, h, to, last)
	}
}

// calm ends all troubles but what a pause still holds back.
func (c *cluster) calm() {
	c.slow.Store(true)
	for _, h := range c.hosts {
		h.path.Store(&path{slow: diskTime})
		h.links(normal, normal, 0)
	}
}

// heal waits until all hosts work again.
func (c *cluster) heal() bool {
	c.calm()
	begin := time.Now()
	for time.Since(begin) < noticeTime || time.Now().Before(c.held) || len(c.mounts()) < len(c.hosts) {
		if time.Since(begin) > healTime {
			c.errorf("only %d of %d hosts have a mount %v after the last fault", len(c.mounts()),
				len(c.hosts), healTime)
			c.explain()
			return false
		}
		time.Sleep(time.Second)
		c.checkLocks()
	}
	for c.quiet.Store(true); c.busy.Load() > 0; time.Sleep(time.Second) {
		if time.Since(begin) > 2*healTime {
			c.errorf("operations hang %v after the last fault", 2*healTime)
			c.explain()
			return false
		}
	}
	synced := make(chan error, len(c.hosts))
	for _, m := range c.mounts() {
		go func() { synced <- c.again(func() error { return m.Volume().Fsync(root, 0) }) }()
	}
	for range c.mounts() {
		select {
		case err := <-synced:
			if err != nil {
				c.errorf("sync after healing: %v", err)
			}
		case <-time.After(healTime):
			c.errorf("a sync hangs %v after the last fault", healTime)
			c.explain()
			return false
		}
	}
	return true
}

// explain logs what each host waits for.
func (c *cluster) explain() {
	for _, h := range c.hosts {
		for _, name := range []string{
			"sysfs/quorum_status.json", "debugfs/server_locks", "debugfs/client_locks", "debugfs/messages",
		} {
			status := h.run.Load().status.Load()
			if status == nil {
				c.t.Logf("host %s has not got as far as a status tree", h.addr)
				break
			}
			n := status.Find(name)
			if n == nil {
				continue
			}
			text, err := n.Read()
			c.t.Logf("host %s: %s: %v\n%s", h.addr, name, err, text)
		}
	}
}

// compare reads all files on all mounts, and searches for those with a tag.
func (c *cluster) compare() {
	for _, m := range c.mounts() {
		found, end, err := m.Volume().SearchXattrs(root, tag, 0, ^format.Ino(0), len(c.files.entries)*10)
		if err != nil || !end {
			c.errorf("search on host %v: %d inodes, %v", m.Rid(), len(found), err)
		}
		for name, e := range c.files.entries {
			if got, err := read(m.Volume(), name); err != nil || got != e.now() {
				c.errorf("in the end %s is %.40q of %d bytes, %v, want %.40q", name, got, len(got), err, e.now())
			}
			if e.now() != tagged {
				continue
			}
			a, err := m.Volume().Lookup(root, 1, name)
			if err != nil || !slices.Contains(found, a.Ino) {
				c.errorf("in the end %s, inode %d, is not found by its xattr, %v", name, a.Ino, err)
			}
			m.Volume().Forget(a.Ino, 1)
		}
	}
}

// runCluster lets hosts work and things go wrong for so long, then all must be well
// again. It returns how many I/Os and messages there were.
func runCluster(t *testing.T, seed uint64, length time.Duration, beside ...func(*cluster)) (events int64) {
	rng := rand.New(rand.NewPCG(seed, 11))
	c := newCluster(t, seed, 3, rng.IntN(2))
	c.kinds, c.files.padded = rng.Uint32(), len(beside) == 0
	if len(beside) == 0 && seed%4 != 0 { // with a key, the syncs write intent records
		c.addKey()
		c.synced = new(sync.Map)
	}
	pause := 5 << rng.IntN(5) // between troubles, in steps of about 100 ms
	var wg sync.WaitGroup
	for _, fn := range beside {
		wg.Go(func() { fn(c) })
	}
	for i, h := range c.hosts {
		wg.Go(func() { h.live(rand.New(rand.NewPCG(seed, 100+uint64(i)))) })
	}
	done := make(chan struct{})
	go c.fenceLoop(rand.New(rand.NewPCG(seed, 12)), done)
	begin := time.Now()
	for time.Since(begin) < length && !t.Failed() {
		time.Sleep(time.Duration(1 + rng.Int64N(int64(200*time.Millisecond))))
		c.checkLocks()
		if rng.IntN(pause) == 0 {
			c.trouble(rng)
		}
		if rng.IntN(5) == 0 {
			c.arm(rng)
		}
	}
	if !t.Failed() && c.heal() {
		c.compare()
		c.compareSynced()
	}
	close(c.leave)
	time.AfterFunc(healTime, func() { // after a failure an unmount may hang
		for _, h := range c.hosts {
			h.run.Load().kill()
		}
	})
	wg.Wait()
	close(done)
	checkDisks(t, fmt.Sprintf("SEED=%d: at the end", seed), disks{c.disks[0], c.disks[1]})
	f, n := &c.files, c.net.Counters()
	t.Logf("campaign: cluster: seed %d, %d hosts, %v, %d killed, %d fenced, %d power cuts, term %d, %d super blocks, "+
		"%d log merges, %d compactions, %d locks seen, %d changes, %d looks, %d syncs, after kills %d kept, %d lost, "+
		"%d writes of records, %d replayed, network %+v",
		seed, len(c.hosts), time.Since(begin).Round(time.Second), c.killed, c.fenced.Load(), c.cuts, c.term, c.supers,
		c.merges.Load(), c.compactions.Load(), c.locks, f.ops, f.reads, f.syncs, f.kept, f.lost,
		c.records.Load(), c.replayed.Load(), n)
	return c.ops.Load() + n.Datagrams + n.Writes
}

// TestCluster runs whole clusters while the network fails and, in the long form (make suite
// NAME=sim), everything else of troubles.
func TestCluster(t *testing.T) {
	list, events, begin := seeds(t, 1, 50), int64(0), time.Now()
	for _, seed := range list {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { events += runCluster(t, seed, 2*time.Minute) })
		})
	}
	t.Logf("campaign: clusters: %d runs, %d I/Os and messages, %.2f seeds a second", len(list), events,
		float64(len(list))/time.Since(begin).Seconds())
}
