// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build sim

package sim_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/block/farspare"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/quorum"
	"scoutfs/quorum/slotchange"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/simnet"
)

// slotsFile is the status file through which change-quorum-config -p works.
type slotsFile struct{ *mount.Node }

func (f slotsFile) Begin(c slotchange.Call) error {
	b, _ := json.Marshal(c)
	return f.Write(b)
}

func (f slotsFile) Last() (c *slotchange.Call, err error) {
	b, err := f.Read()
	if err == nil {
		err = json.Unmarshal(b, &c)
	}
	return c, err
}

// moving is a cluster whose slots change under load. Host n can have slot n. The last host has
// none, and runs the command.
type moving struct {
	*scene
	admin *host
}

// testMoving mounts the members and the last host. Three more hosts are spare.
func testMoving(t *testing.T, members int, prepare func(*cluster), test func(*moving)) {
	synctest.Test(t, func(t *testing.T) {
		c := keyCluster(t, seeds(t, 1, 1)[0], members, 4, false)
		prepare(c)
		v := &moving{scene: &scene{cluster: c}, admin: c.hosts[members+3]}
		for nr, h := range c.hosts[:members+3] {
			h.slot = nr
			h.boot().kill()
		}
		v.start(append(c.hosts[:members:members], v.admin)...)
		test(v)
		c.closeAll()
	})
}

func asItIs(*cluster) {}

func (v *moving) start(hosts ...*host) {
	var wg sync.WaitGroup
	for _, h := range hosts {
		wg.Go(func() {
			p := h.boot()
			defer time.AfterFunc(5*time.Minute, p.cancel).Stop()
			_, err := p.mount()
			v.must("mount", err)
		})
	}
	wg.Wait()
}

func (h *host) mounted() *mount.Mount { return h.run.Load().m.Load() }

func (v *moving) unmount(h *host) {
	v.must("unmount", h.mounted().Close(v.t.Context()))
	h.run.Load().kill()
}

func (v *moving) crash(h *host) {
	h.run.Load().kill()
	h.mounted().Abort()
}

func (v *moving) table(slots ...int) (t slotchange.Table) {
	for _, nr := range slots {
		t[nr] = netip.AddrPortFrom(v.hosts[nr].addr, 4000)
	}
	return t
}

func (v *moving) stored() slotchange.Table {
	_, super := v.keyBlocks()
	return slotchange.TableOf(&super.Quorum)
}

// change runs the command, with --wait if waits is set.
func (v *moving) change(t slotchange.Table, waits func(string)) error {
	file := slotsFile{v.admin.mounted().Status().Find("sysfs/" + slotchange.StatusFile)}
	_, err := slotchange.Drive(file, slotchange.Request{Slots: t, Gradual: waits != nil}, waits)
	return err
}

// reach also checks that all mounts have the table when the command returns.
func (v *moving) reach(t slotchange.Table, waits func(string)) {
	v.t.Helper()
	v.must("change", v.change(t, waits))
	for _, m := range v.mounts() {
		var shown slotchange.Table
		for _, s := range v.statusOf(m).Slots {
			shown[s.Slot] = netip.MustParseAddrPort(s.Address)
		}
		if shown != t || v.stored() != t {
			v.errorf("mount %s has the slots %v, and the device %v", m.ID(), shown, v.stored())
		}
	}
}

func (v *moving) refuses(t slotchange.Table, why string) {
	v.t.Helper()
	before := v.stored()
	err := v.change(t, nil)
	if err == nil || !strings.Contains(err.Error(), why) || v.stored() != before {
		v.errorf("got %v and the slots %v, want %q and no change", err, v.stored(), why)
	}
}

// obey does what the command asks for.
func (v *moving) obey(advice string) {
	var nr int
	_, _ = fmt.Sscanf(advice, "slot %d", &nr)
	switch runs := v.hosts[nr].run.Load().ctx.Err() == nil; {
	case strings.Contains(advice, ": unmount the volume there") && runs:
		v.unmount(v.hosts[nr])
	case strings.Contains(advice, ": mount the volume there") && !runs:
		v.start(v.hosts[nr])
	}
}

// write commits files on the last host. stop verifies them on another one, and returns the longest
// time that one has taken.
func (v *moving) write() (stop func() time.Duration) {
	var wg sync.WaitGroup
	var stopped atomic.Bool
	var longest time.Duration
	files := 0
	wg.Go(func() {
		for vol := v.admin.mounted().Volume(); !stopped.Load(); files++ {
			began := time.Now()
			v.must("sync", vol.Fsync(root, v.put(vol, 1, fmt.Sprint("f", files))))
			longest = max(longest, time.Since(began))
			time.Sleep(100*time.Millisecond + time.Duration(files)*time.Millisecond)
		}
	})
	return func() time.Duration {
		stopped.Store(true)
		wg.Wait()
		for n := range files {
			v.expect(v.mounts()[0].Volume(), 1, fmt.Sprint("f", n))
		}
		return longest
	}
}

var slotVolumes = map[string]func(*cluster){
	"plain": asItIs, "key": (*cluster).addKey, "reserved": func(c *cluster) { c.reserve() },
}

func TestLiveSlotsReplaceAll(t *testing.T) {
	for name, prepare := range slotVolumes {
		t.Run(name, func(t *testing.T) {
			testMoving(t, 3, prepare, func(v *moving) {
				stop := v.write()
				v.refuses(v.table(3, 4, 5), "no majority")
				v.reach(v.table(3, 4, 5), v.obey)
				if longest := stop(); longest > 2*time.Second {
					v.errorf("a file took %v", longest)
				}
			})
		})
	}
}

// TestLiveSlotsWithKills kills the leader before each mount and unmount of the replacement.
func TestLiveSlotsWithKills(t *testing.T) {
	for name, prepare := range slotVolumes {
		t.Run(name, func(t *testing.T) {
			testMoving(t, 3, prepare, func(v *moving) {
				stop := v.write()
				struck := make(map[slotchange.Table]bool)
				v.reach(v.table(3, 4, 5), func(advice string) {
					if !struck[v.stored()] {
						struck[v.stored()] = true
						h := v.leader().h
						v.crash(h)
						v.start(h)
					}
					v.obey(advice)
				})
				stop()
				if len(struck) != 5 {
					v.errorf("the leader was killed with %d of the 5 tables on the way", len(struck))
				}
			})
		})
	}
}

// TestLiveSlotsInterrupted strikes at the writes and flushes with which the leader moves a slot to
// another host. The short form takes every fifth case, and the seed chooses which.
func TestLiveSlotsInterrupted(t *testing.T) {
	const ops = 20
	seed := seeds(t, 1, 1)[0]
	for n := range 3 * ops {
		if blow := []string{"kill", "power", "error"}[n/ops]; *campaign || (seed+uint64(n))%5 == 0 {
			t.Run(fmt.Sprint(blow, n%ops), func(t *testing.T) {
				testMoving(t, 3, (*cluster).addKey, func(v *moving) { v.interrupt(blow, int64(n%ops)) })
			})
		}
	}
}

func (v *moving) interrupt(blow string, at int64) {
	v.unmount(v.hosts[2])
	vol := v.admin.mounted().Volume()
	v.must("sync", vol.Fsync(root, v.put(vol, 1, "kept")))
	v.put(v.hosts[0].mounted().Volume(), 1, "takes a sequence number")
	leader, struck := v.leader(), make(chan struct{})
	var ops atomic.Int64
	var hitsFlush bool
	leader.devs[metaDisk].fault.Store(new(func(op simdisk.FaultOp) error {
		if !op.Write && !op.Flush || ops.Add(1) != at+1 {
			return nil
		}
		defer close(struck)
		hitsFlush = op.Flush
		switch blow {
		case "kill":
			leader.kill()
		case "power":
			v.powerCut(rand.New(rand.NewPCG(v.seed, uint64(at))))
		}
		return simdisk.ErrInjected
	}))
	want := v.table(0, 1)
	want[2] = v.table(3)[3]
	var first sync.WaitGroup
	first.Go(func() { _ = v.change(want, nil) })
	<-struck
	lost := map[string][]*host{"kill": {leader.h}, "power": {v.hosts[0], v.hosts[1], v.admin}}[blow]
	if blow == "error" && hitsFlush { // that ends the mount, and its supervisor starts it again
		time.Sleep(2 * time.Second)
		lost = []*host{leader.h}
	}
	for _, h := range lost {
		v.crash(h)
	}
	v.start(lost...)
	first.Wait()
	v.reach(want, nil)
	v.hosts[3].slot = 2
	v.start(v.hosts[3])
	v.expect(v.hosts[3].mounted().Volume(), 1, "kept")
	if version := v.admin.mounted().Super().Quorum.Version; version != 3 {
		v.errorf("the slots have version %d after two steps", version)
	}
}

// TestLiveSlotsGrowAndShrink goes from one slot to three, and back to another one.
func TestLiveSlotsGrowAndShrink(t *testing.T) {
	testMoving(t, 1, asItIs, func(v *moving) {
		time.Sleep(20 * time.Second)
		term, _ := v.lastSuper()
		v.refuses(v.table(0, 1, 2), "no majority")
		v.reach(v.table(0, 1, 2), v.obey)
		v.start(v.hosts[2])
		v.refuses(v.table(1, 2), "slot 0 (10.0.0.1:4000) is still mounted")
		if now, _ := v.lastSuper(); now != term {
			v.errorf("the change has caused an election")
		}

		// The leader has a majority of the new slots, so it fences without the wait after an
		// outage.
		if !arrives(v.strike(v.hosts[2].mounted(), v.admin.mounted()), 25*time.Second) {
			v.errorf("the new member is not fenced")
		}
		left := make(chan struct{})
		go func() {
			defer close(left)
			v.unmount(v.hosts[0])
		}()
		if arrives(left, 5*time.Second) {
			v.errorf("a member has left that the majority of the new slots needs")
		}
		v.reach(v.table(1), nil)
		<-left
		v.put(v.admin.mounted().Volume(), 1, "after")
	})
}

// TestLiveSlotsAbsentMembers changes the slots beside a member that is silent, and then fenced.
func TestLiveSlotsAbsentMembers(t *testing.T) {
	testMoving(t, 5, asItIs, func(v *moving) {
		down := v.hosts[(v.leader().h.slot+1)%5]
		want := v.table(0, 1, 2, 3, 4, 5)
		down.pause(8 * time.Second)
		v.refuses(want, text.Hex16(down.mounted().Rid()))
		v.crash(down)
		v.refuses(want, "does not answer")
		v.reach(want, func(string) {})
		v.start(down)
		v.reach(want, nil)
	})
}

// TestLiveSlotsWhileMounting removes the slot of a member that has not reached the server yet.
func TestLiveSlotsWhileMounting(t *testing.T) {
	testMoving(t, 3, asItIs, func(v *moving) {
		late := v.hosts[2]
		v.unmount(late)
		v.reach(v.table(0, 1, 2), nil)
		p := late.boot()
		late.links(simnet.Link{Cut: true}, simnet.Link{Cut: true}, 6*time.Second)
		result := make(chan error)
		go func() {
			_, err := p.mount()
			result <- err
		}()
		time.Sleep(4 * time.Second)
		v.reach(v.table(0, 1), nil)
		if err := <-result; !errors.Is(err, quorum.ErrReconfigured) {
			v.errorf("the mount without a slot: %v", err)
		}
		v.reach(v.table(0, 1, 2), nil)
		v.start(late)
	})
}

// TestLiveSlotsDamagedBlock adds a slot with whose block no mount would find a server.
func TestLiveSlotsDamagedBlock(t *testing.T) {
	testMoving(t, 1, asItIs, func(v *moving) {
		junk := block.AlignedBuf(format.SmallSize)
		clear(junk)
		v.must("damage", block.WriteAt(v.disks[metaDisk].Disk, junk, int64(format.QuorumBlkno+1)<<format.SmallShift))
		v.reach(v.table(1), v.obey)
	})
}

// TestLiveSlotsTornCommit leaves the spare of a change, and some sectors of its super block.
func TestLiveSlotsTornCommit(t *testing.T) {
	const sector = 512
	const farSpareOff = int64(farspare.Blkno) << format.SmallShift
	for lost := 1; lost < 4; lost++ {
		testMoving(t, 1, asItIs, func(v *moving) {
			read := func() []byte {
				buf := block.AlignedBuf(format.SmallSize)
				v.must("read", block.ReadAt(v.disks[metaDisk].Disk, buf, block.SuperOff))
				return buf
			}
			vol := v.admin.mounted().Volume()
			v.must("sync", vol.Fsync(root, v.put(vol, 1, "kept")))
			v.put(v.hosts[0].mounted().Volume(), 1, "takes a sequence number")
			old := read()
			oldFarSpare := block.AlignedBuf(2 * format.SmallSize)
			v.must("read", block.ReadAt(v.disks[dataDisk].Disk, oldFarSpare, farSpareOff))
			v.reach(v.table(0, 1), nil)
			v.killAll(v.mounts())
			torn := read()
			before, _ := format.Load[format.Super](old)
			after, _ := format.Load[format.Super](torn)
			if after.Hdr.Seq != before.Hdr.Seq+1 || after.Seq == before.Seq {
				v.errorf("want one commit with a new sequence number")
			}
			for n := range 2 {
				if lost>>n&1 != 0 {
					copy(torn[n*sector:][:sector], old[n*sector:])
				}
			}
			v.must("tear", block.WriteAt(v.disks[metaDisk].Disk, torn, block.SuperOff))
			// A dying server may still mark its commit as finished, which it cannot do for a torn
			// one.
			far, err := farspare.Read(v.disks[dataDisk].Disk, after.Hdr.Fsid)
			v.must("read", err)
			if far != nil && far.Finished {
				v.must("undo", block.WriteAt(v.disks[dataDisk].Disk, oldFarSpare, farSpareOff))
			}
			v.start(v.hosts[0], v.admin)
			v.expect(v.admin.mounted().Volume(), 1, "kept")
			v.reach(v.table(0, 1), nil)
		})
	}
}

// TestLiveSlotsUsedAgain adds the slot of a leader that has died. A repair of the super block must
// still find that no other leader was elected since the spare was written.
func TestLiveSlotsUsedAgain(t *testing.T) {
	testMoving(t, 3, asItIs, func(v *moving) {
		h := v.leader().h
		v.crash(h)
		v.reach(v.table((h.slot+1)%3, (h.slot+2)%3), func(string) {})
		v.reach(v.table(0, 1, 2), nil)
		if state := v.statusOf(v.admin.mounted()).Slots[h.slot].State; state != mountstate.SlotUnmounted {
			v.errorf("the new slot is %s", state)
		}
		supers, err := block.ReadSpares(v.disks[metaDisk].Disk, block.AlignedBuf(block.SupersReadSize))
		v.must("read", err)
		spare := supers.Copies[0]
		if sum, _ := supers.Elections(spare.Super.Hdr.Fsid); sum != spare.Elections {
			v.errorf("the blocks show the elections %d, and the spare %d", sum, spare.Elections)
		}
	})
}
