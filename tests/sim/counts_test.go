// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/base/invariants"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/volume"
)

// cost is what a call needs, by column. Times are left out: they depend on devices and hosts, these
// numbers on the code alone.
type cost [len(columns)]int64

var columns = [...]string{
	"messages of mounts", "metadata reads", "metadata writes", "metadata flushes", "data reads", "data writes",
	"data flushes", "heap allocations",
}

// upTo is a count that depends on the order in which goroutines run.
func upTo(n int64) int64 { return -n }

type costRow struct {
	want cost
	what string
	call func(p *pair, i int)
}

// costs has the common calls. A change that makes one of them more expensive has to change a number
// here. TestRequests in package tests has their FUSE requests. One data write of each commit is the
// far spare of the super block, for which nothing waits.
var costs = []costRow{
	// messages; metadata reads, writes, flushes; data reads, writes, flushes; allocations
	{cost{0, 0, 0, 0, 0, 0, 0, 0}, "ls -l of 100 files", (*pair).list},
	{cost{0, 0, 0, 0, 0, 0, 0, 0}, "create", (*pair).create},
	{cost{0, 0, 0, 0, 0, 0, 0, 0}, "unlink", (*pair).unlink},
	{cost{0, 0, 0, 0, 0, 0, 0, 0}, "write of a new file", (*pair).write},
	{cost{0, 0, 0, 0, 0, 0, 0, 0}, "stat", (*pair).stat},
	{cost{0, 0, 0, 0, 0, 0, 0, 0}, "read of dirty data", (*pair).read},
	{cost{0, 0, 0, 0, 0, 0, 0, 0}, "a file of tar -x", (*pair).extract},
	{cost{0, 0, 0, 0, 0, 0, 0, 0}, "fsync without changes", (*pair).idleSync},
	{cost{0, 0, 0, 0, 1, 0, 0, 0}, "read past the kernel's cache", (*pair).read},
	{cost{0, 0, 10, 2, 0, 2, 1, upTo(64)}, "append and fsync on the leader", (*pair).leaderSync},
	{cost{2, 0, 11, 3, 0, 2, 1, upTo(115)}, "append and fsync elsewhere", (*pair).otherSync},
	{cost{0, 0, 0, 0, 0, 1, 1, 2}, "overwrite and fdatasync", (*pair).overwriteSync},
	{cost{5, 3, 10, 2, 0, 2, 1, upTo(200)}, "a lock that changes hands and back", (*pair).handOver},
	{cost{0, 0, upTo(28), 4, 0, upTo(102), 2, upTo(200)}, "100 appends and fsyncs at once", (*pair).crowd},
}

// loggedCosts has those that differ on a volume with a cluster key, whose mounts have intent logs.
var loggedCosts = []costRow{
	{cost{0, 0, 0, 0, 0, 0, 0, 0}, "a file of tar -x", (*pair).extract},
	{cost{0, 0, 1, 1, 0, 0, 0, 2}, "append and fsync on the leader", (*pair).leaderSync},
	{cost{0, 0, 1, 1, 0, 0, 0, 2}, "append and fsync elsewhere", (*pair).otherSync},
	{cost{0, 0, 1, 1, 0, 0, 0, 2}, "a small file behind a file server", (*pair).serve},
}

func TestCounts(t *testing.T) {
	t.Run("commits", func(t *testing.T) { testCounts(t, costs, false) })
	t.Run("records", func(t *testing.T) { testCounts(t, loggedCosts, true) })
}

func testCounts(t *testing.T, rows []costRow, hasKey bool) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // each processor has pools of its own
	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
	synctest.Test(t, func(t *testing.T) {
		p := newPairWith(t, hasKey)
		for _, row := range rows {
			for i, got := range p.least(row.call) {
				switch want := row.want[i]; {
				case i == len(columns)-1 && invariants.Enabled: // checks allocate, and pools drop entries
				case want < 0 && got > -want:
					t.Errorf("%s: %d %s, want at most %d", row.what, got, columns[i], -want)
				case want >= 0 && got != want:
					t.Errorf("%s: %d %s, want %d", row.what, got, columns[i], want)
				}
			}
		}
		p.close()
	})
}

func (p *pair) create(i int)   { p.leader.create(p.names[i]) }
func (p *pair) unlink(i int)   { p.leader.ok(p.leader.Unlink(root, p.leader.dir, p.names[i])) }
func (p *pair) write(i int)    { p.leader.append(p.leader.files[i]) }
func (p *pair) stat(i int)     { p.leader.stat(p.leader.files[i]) }
func (p *pair) idleSync(int)   { p.leader.ok(p.leader.Fsync(root, p.leader.dir)) }
func (p *pair) leaderSync(int) { p.leader.appendSync(p.leader.files[0]) }
func (p *pair) otherSync(int)  { p.other.appendSync(p.other.files[0]) }

func (p *pair) serve(i int) { p.other.appendSync(p.other.create(p.names[i])) }

func (p *pair) read(i int) {
	_, err := p.leader.Read(root, p.leader.files[i], 0, p.leader.page)
	p.leader.ok(err)
}

func (p *pair) overwriteSync(int) {
	u := p.other
	_, _, err := u.Write(root, u.files[0], 0, u.page, 0)
	u.ok(errors.Join(err, u.Fdatasync(root, u.files[0])))
}

func (p *pair) list(int) {
	u := p.leader
	u.ok(u.ReadDirPlus(root, u.dir, 0, func(*volume.DirEntry, *volume.Attr) bool { return true }))
	for _, ino := range u.files {
		u.lacksXattr(ino, "security.selinux")
	}
}

func (p *pair) extract(i int) {
	u := p.leader
	ino := u.create(p.names[i])
	u.lacksXattr(ino, "security.capability")
	u.append(ino)
	for _, valid := range []uint32{volume.SetMtime, volume.SetUID | volume.SetGID, volume.SetMode} {
		_, err := u.Setattr(root, ino, &volume.SetAttr{Valid: valid, Mode: 0o600})
		u.ok(err)
	}
}

// crowd is the worst order: all others arrive when the commit of the first one has begun.
func (p *pair) crowd(int) {
	release := p.holdDataFlush()
	var wg sync.WaitGroup
	for _, ino := range p.leader.files {
		wg.Go(func() { p.leader.appendSync(ino) })
		synctest.Wait()
	}
	release()
	wg.Wait()
}

func (p *pair) handOver(i int) {
	p.write(i)
	p.other.stat(p.leader.files[i])
}

// least is what a call costs in the best of some repetitions: leases and other work in the
// background come between. The first one does not count, as it starts from the state that the call
// before has left.
func (p *pair) least(call func(p *pair, i int)) (best cost) {
	runtime.MemProfileRate = 0
	before := p.cost()
	for i := range p.names {
		if !invariants.Enabled {
			runtime.MemProfileRate = 1
		}
		call(p, i)
		synctest.Wait()
		runtime.MemProfileRate = 0
		after := p.cost()
		for k, n := range after {
			if n -= before[k]; i <= 1 || n < best[k] {
				best[k] = n
			}
		}
		before = after
	}
	return best
}

func (p *pair) cost() cost {
	meta, data := p.c.disks[metaDisk].Counters(), p.c.disks[dataDisk].Counters()
	var messages int64
	for _, m := range p.c.mounts() {
		messages += int64(m.Counters()["net_send_messages"])
	}
	return cost{messages, meta.Reads, meta.Writes, meta.Flushes, data.Reads, data.Writes, data.Flushes, p.allocations()}
}

// allocations counts what the heap profile has of the product. Totals would be mostly those of the
// simulated disks.
func (p *pair) allocations() (sum int64) {
	if invariants.Enabled {
		return 0
	}
	runtime.GC() // publishes the profile
	n, ok := runtime.MemProfile(p.records, true)
	for ; !ok; n, ok = runtime.MemProfile(p.records, true) {
		p.records = make([]runtime.MemProfileRecord, 2*n)
	}
	for _, r := range p.records[:n] {
		is, known := p.stacks[r.Stack0]
		if !known {
			is = isProduct(r.Stack())
			p.stacks[r.Stack0] = is
		}
		if is {
			sum += r.AllocObjects
		}
	}
	return sum
}

// isProduct reports whether the product made an allocation. Refills of pools do not count: the
// collections of this test empty them.
func isProduct(stack []uintptr) (is bool) {
	for frames, more := runtime.CallersFrames(stack), true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		switch {
		case strings.HasPrefix(f.Function, "sync.(*Pool)"), f.Function == "runtime.acquireSudog":
			return false
		case strings.HasPrefix(f.Function, "scoutfs/tests/sim"), strings.HasPrefix(f.Function, "scoutfs/tests/rig/sim"):
			return is
		case strings.HasPrefix(f.Function, "scoutfs/"):
			is = true
		}
	}
	return is
}

// pair is a volume with two mounts and no faults.
type pair struct {
	c             *cluster
	leader, other *user
	names         []string // unused ones, one for each repetition

	records []runtime.MemProfileRecord
	stacks  map[[32]uintptr]bool // results of isProduct
}

// user is a mount with a directory of its own, which has 100 empty files.
type user struct {
	*volume.Volume
	t     *testing.T
	m     *mount.Mount
	dir   format.Ino
	files []format.Ino
	page  []byte
}

func newPair(t *testing.T) *pair { return newPairWith(t, false) }

// newPairWith is newPair for a volume that may have a cluster key, and so intent logs.
func newPairWith(t *testing.T, hasKey bool) *pair {
	c := newCluster(t, 1, 1, 1)
	if hasKey {
		c.addKey()
	}
	return &pair{
		c: c, leader: newUser(t, c.hosts[0]), other: newUser(t, c.hosts[1]), names: strings.Fields("a b c d e f g h i"),
		stacks: make(map[[32]uintptr]bool),
	}
}

func (p *pair) close() {
	for _, u := range []*user{p.other, p.leader} {
		u.ok(u.m.Close(u.t.Context()))
	}
	checkDisks(p.c.t, "at the end", disks{p.c.disks[metaDisk].Disk, p.c.disks[dataDisk].Disk})
}

func newUser(t *testing.T, h *host) *user {
	h.path.Store(&path{slow: 1})
	m, err := h.boot().mount()
	if err != nil {
		t.Fatal(err)
	}
	u := &user{Volume: m.Volume(), t: t, m: m, page: make([]byte, format.SmallSize)}
	dir, err := u.Mkdir(root, format.RootIno, h.addr.String(), 0o755)
	u.ok(err)
	u.dir = dir.Ino
	for i := range 100 {
		u.files = append(u.files, u.create(fmt.Sprint(i)))
	}
	u.ok(u.Fsync(root, u.dir))
	return u
}

func (u *user) ok(err error) {
	if err != nil {
		u.t.Helper()
		u.t.Error(err)
	}
}

func (u *user) create(name string) format.Ino {
	a, err := u.Create(root, u.dir, name, 0o644)
	u.ok(err)
	return a.Ino
}

func (u *user) stat(ino format.Ino) volume.Attr {
	a, err := u.Getattr(root, ino)
	u.ok(err)
	return a
}

func (u *user) lacksXattr(ino format.Ino, name string) {
	if _, err := u.Getxattr(root, ino, name, nil); !errors.Is(err, syscall.ENODATA) {
		u.t.Errorf("%s: %v", name, err)
	}
}

func (u *user) append(ino format.Ino) {
	_, _, err := u.Write(root, ino, int64(u.stat(ino).Size), u.page, 0)
	u.ok(err)
}

func (u *user) appendSync(ino format.Ino) {
	u.append(ino)
	u.ok(u.Fsync(root, ino))
}
