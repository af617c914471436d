// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build sim

package sim_test

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/block/reserve"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/simnet"
)

// reservedLimit is how long a lost host may delay the others, with the default options.
const reservedLimit = 15 * time.Second

// reserve connects all hosts to disks with reservations, and reserves them from the first host.
func (c *cluster) reserve() *cluster {
	protocol := simdisk.Protocol(c.hosts[0].dice.roll(2))
	for _, d := range c.disks {
		d.ports = make(map[*host]*simdisk.Port)
		for _, h := range c.hosts {
			d.ports[h] = d.Port(d.Name(), protocol)
			h.onCommand(d, func(reserve.Command) {})
		}
	}
	if err := c.hosts[0].pair().Enable(); err != nil {
		c.t.Fatal(err)
	}
	return c
}

func (h *host) pair() reserve.Pair {
	return reserve.Pair{h.c.disks[metaDisk].ports[h], h.c.disks[dataDisk].ports[h]}
}

// onCommand calls fn before each command for the reservation of a disk. Commands take the same
// way as other requests.
func (h *host) onCommand(d *shared, fn func(reserve.Command)) {
	d.ports[h].SetFault(func(c *reserve.Command) error {
		p := h.run.Load()
		if p == nil {
			return nil
		}
		p.travel()
		if c != nil {
			fn(*c)
		}
		return p.ctx.Err()
	})
}

// forReserved runs a test for each role of the holder and each seed.
func forReserved(t *testing.T, roles []string, test func(s *scene)) {
	for _, role := range roles {
		for _, seed := range seeds(t, 1, 20) {
			t.Run(fmt.Sprintf("%s/seed=%d", role, seed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { test(newCluster(t, seed, 3, 1).reserve().scene(role)) })
			})
		}
	}
}

func (s *scene) expectNoAgent() {
	s.requests.Range(func(rid, _ any) bool {
		s.errorf("an agent was called for mount %s", rid)
		return true
	})
}

func isFenced(m *mount.Mount) bool {
	select {
	case <-m.Fenced():
		return true
	default:
		return false
	}
}

// buryHolder checks that the holder, and no other mount, has found out that it was fenced.
func (s *scene) buryHolder() {
	for _, m := range s.mounts() {
		if isFenced(m) != (m == s.holder) {
			s.errorf("mount %016x: fenced is %v", uint64(m.Rid()), isFenced(m))
		}
	}
	s.processOf(s.holder).kill()
	s.holder.Abort()
}

// expectRefusal writes to both disks, as a process does that was stopped just before a write.
func (s *scene) expectRefusal(h *host) {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	for _, d := range s.disks {
		if err := block.WriteAt(d.ports[h].Opener("late"), buf, block.SuperOff); !reserve.IsRefusal(err) {
			s.errorf("a late write to %s: %v", d.Name(), err)
		}
	}
}

// TestReservedFrozenHost freezes a host while it commits and reads. The others continue in time
// without an agent. After the thaw nothing of the host succeeds, and it can mount again.
func TestReservedFrozenHost(t *testing.T) {
	const frozen = 25 * time.Second
	var longest time.Duration
	forReserved(t, []string{"leader", "member", "client"}, func(s *scene) {
		if codes := healthCodes(s.holder); slices.Contains(codes, "reservation_faulty") {
			s.errorf("health of a reserved volume: %v", codes)
		}
		s.began = time.Now()
		h, v := s.processOf(s.holder).h, s.holder.Volume()
		s.put(v, s.dir, "late")
		h.pause(frozen)
		s.work.Go(func() {
			if err := v.Fsync(root, 0); err == nil {
				s.errorf("a frozen mount has committed")
			}
		})
		s.work.Go(func() {
			if _, err := v.Read(root, s.file, 0, make([]byte, 1)); err == nil {
				s.errorf("a mount has read data after it was fenced")
			}
		})
		_, last := s.load()
		if longest = max(longest, last); last > reservedLimit {
			s.errorf("the other mounts waited %v", last)
		}
		time.Sleep(time.Until(s.began.Add(frozen + time.Second)))
		s.work.Wait()
		s.expectRefusal(h)
		s.buryHolder()
		again, err := h.boot().mount()
		s.must("mount again", err)
		if err == nil {
			s.expect(again.Volume(), s.dir, "in0")
			s.put(again.Volume(), s.dir, "again")
		}
		s.expectNoAgent()
		s.finish()
	})
	t.Logf("campaign: frozen host of a reserved volume: other mounts waited %v at the longest",
		longest.Round(100*time.Millisecond))
}

// TestReservedCutOffHost: a host that reaches only the disks is fenced, and fences no other one.
func TestReservedCutOffHost(t *testing.T) {
	cutOff := func(s *scene, limit time.Duration) {
		s.began = time.Now()
		s.processOf(s.holder).h.links(simnet.Link{Cut: true}, simnet.Link{Cut: true}, time.Hour)
		if _, last := s.load(); last > limit {
			s.errorf("the other mounts waited %v", last)
		}
		time.Sleep(6 * time.Second)
		if e := s.onlyFence(s.others[0]); e.How != "reservation" {
			s.errorf("the history has %+v", e)
		}
		s.buryHolder()
		s.expectNoAgent()
		s.finish()
	}
	forReserved(t, []string{"leader", "member"}, func(s *scene) { cutOff(s, reservedLimit) })
	t.Run("late election", func(t *testing.T) { // the leader would be the first to act
		forReserved(t, []string{"leader"}, func(s *scene) {
			for _, m := range s.others {
				s.setHeartbeat(m, "13000")
			}
			time.Sleep(time.Second)
			cutOff(s, reservedLimit+3*time.Second)
		})
	})
}

func (s *scene) setHeartbeat(m *mount.Mount, ms string) {
	s.must("set the heartbeat timeout",
		m.Status().Find("sysfs/mount_options/quorum_heartbeat_timeout_ms").Write([]byte(ms)))
}

// TestReservedTwoLeaders cuts the two members of a volume off from each other. Each has sent its
// command to fence the other before either command arrives.
func TestReservedTwoLeaders(t *testing.T) {
	for _, oldWins := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s := &scene{cluster: newCluster(t, seeds(t, 1, 1)[0], 2, 0).reserve()}
			all := s.mountAll()
			time.Sleep(time.Second)
			var sent sync.WaitGroup
			for _, m := range all {
				s.put(m.Volume(), 1, fmt.Sprint(m.Rid()))
				s.must("sync", m.Volume().Fsync(root, 0))
				if !leads(t, m) {
					s.setHeartbeat(m, "14000")
				}
				loses := leads(t, m) != oldWins
				if loses {
					s.holder = m
				} else {
					s.others = append(s.others, m)
				}
				sent.Add(1)
				var once sync.Once
				s.processOf(m).h.onCommand(s.disks[metaDisk], func(reserve.Command) {
					once.Do(sent.Done)
					sent.Wait()
					if loses {
						time.Sleep(time.Millisecond)
					}
				})
			}
			time.Sleep(time.Second)
			s.hosts[0].links(simnet.Link{Cut: true}, simnet.Link{Cut: true}, time.Hour)
			sent.Wait()
			v := s.others[0].Volume()
			time.Sleep(time.Second)
			s.put(v, 1, "after")
			s.must("sync", v.Fsync(root, 0))
			for _, m := range all {
				s.expect(v, 1, fmt.Sprint(m.Rid()))
			}
			s.expectRefusal(s.processOf(s.holder).h)
			s.buryHolder()
			s.must("unmount", s.others[0].Close(t.Context()))
			checkDisks(t, "at the end", disks{s.disks[0], s.disks[1]})
		})
	}
}

// TestReservedCrashBetweenDisks kills the leader when it has taken a key from the metadata disk
// only. The next leader must not take that for a fence.
func TestReservedCrashBetweenDisks(t *testing.T) {
	forReserved(t, []string{"client"}, func(s *scene) {
		i := slices.IndexFunc(s.others, func(m *mount.Mount) bool { return leads(s.t, m) })
		leader, h := s.others[i], s.processOf(s.holder).h
		s.others = slices.Delete(s.others, i, i+1)
		p := s.processOf(leader)
		p.h.onCommand(s.disks[dataDisk], func(reserve.Command) { p.kill() })
		h.pause(time.Minute)
		s.load()
		if p.ctx.Err() == nil {
			s.errorf("the leader has not reached the data disk")
		}
		leader.Abort()
		s.expectRefusal(h)
		s.expectRefusal(p.h)
		s.processOf(s.holder).kill()
		s.holder.Abort()
		s.expectNoAgent()
		s.finish()
	})
}

// TestReservedHungDevice: the disks fence a mount whose device hangs, and refuse its requests when
// they arrive at last.
func TestReservedHungDevice(t *testing.T) {
	const hang = 45 * time.Second
	forReserved(t, []string{"leader", "member"}, func(s *scene) {
		disk := dataDisk
		if leads(s.t, s.holder) {
			disk = metaDisk
		}
		s.processOf(s.holder).spoil(disk, badnesses()[0], hang)
		if _, last := s.load(); last > 30*time.Second {
			s.errorf("the other mounts waited %v", last)
		}
		time.Sleep(time.Until(s.began.Add(hang + time.Second)))
		s.buryHolder()
		s.expectNoAgent()
		s.finish()
	})
}

// expectAgent freezes the holder. The others must wait until the agent has switched it off.
func (s *scene) expectAgent() {
	p := s.processOf(s.holder)
	s.began = time.Now()
	p.h.pause(2 * time.Minute)
	first, _ := s.load()
	if off := s.off.Load(); off == nil || first < off.Sub(s.began) {
		s.errorf("the holder's lock was given away after %v, without a fence", first)
	}
	p.kill()
	s.holder.Abort()
	s.finish()
}

// TestReservedDisksFail: agents remain the second way.
func TestReservedDisksFail(t *testing.T) {
	t.Run("lost", func(t *testing.T) {
		forReserved(t, []string{"member"}, func(s *scene) {
			s.disks[dataDisk].LoseReservation()
			time.Sleep(6 * time.Second)
			if codes := healthCodes(s.holder); !slices.Contains(codes, "reservation_faulty") || isFenced(s.holder) {
				s.errorf("health without a reservation: %v", codes)
			}
			s.expectAgent()
		})
	})
	t.Run("hang", func(t *testing.T) {
		forReserved(t, []string{"member"}, func(s *scene) {
			for _, h := range s.hosts {
				h.onCommand(s.disks[dataDisk], func(reserve.Command) { time.Sleep(agentTime + 5*time.Second) })
			}
			s.expectAgent()
		})
	})
}

// TestReservedEarlierRelease: a mount that does not register is locked out, unless its host has
// left a key behind. That its rid is not among the keys then proves nothing.
func TestReservedEarlierRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, seeds(t, 1, 1)[0], 3, 1).reserve()
		c.hosts[1].unaware = true
		if _, err := c.hosts[1].boot().mount(); !reserve.IsRefusal(err) {
			t.Errorf("a member that does not register: %v", err)
		}
		c.hosts[1].unaware = false
		if err := c.hosts[3].pair().Join(reserve.MountKey(1<<32), func(reserve.Key) bool { return false }); err != nil {
			t.Fatal(err)
		}
		c.hosts[3].unaware = true
		s := c.scene("client")
		if codes := healthCodes(s.others[0]); !slices.Contains(codes, "reservation_faulty") {
			t.Errorf("health beside a mount without a key: %v", codes)
		}
		s.expectAgent()
	})
}

// TestReservedPauses: neither a slow upgrade nor an outage of the whole network has a mount fenced.
func TestReservedPauses(t *testing.T) {
	forReserved(t, []string{"client"}, func(s *scene) {
		var commands atomic.Int64
		for _, h := range s.hosts {
			h.onCommand(s.disks[metaDisk], func(reserve.Command) { commands.Add(1) })
		}
		s.must("pause", s.holder.PauseWork(s.t.Context()))
		_, err := s.holder.Suspend(s.t.Context())
		s.must("suspend", err)
		time.Sleep(8 * time.Second)
		s.holder.Reconnect()
		s.holder.ResumeWork()
		time.Sleep(5 * time.Second)
		for _, h := range s.hosts {
			h.links(simnet.Link{Cut: true}, simnet.Link{Cut: true}, 20*time.Second)
		}
		time.Sleep(35 * time.Second)
		s.load()
		s.expect(s.others[0].Volume(), s.dir, "dirty")
		if commands.Load() != 0 {
			s.errorf("a mount was fenced")
		}
		s.finish()
	})
}

// TestReservedOneMountForEachHost: a second mount would take the key of the first, or give a fenced
// one its access back. The reservation outlasts all mounts.
func TestReservedOneMountForEachHost(t *testing.T) {
	forReserved(t, []string{"client"}, func(s *scene) {
		first := s.processOf(s.holder)
		h := first.h
		second := func() {
			p := &process{h: h, net: first.net, ctx: first.ctx}
			for i, d := range s.disks {
				p.devs[i] = d.open(first.devs[i].Name(), p)
			}
			if _, err := p.mount(); !errors.Is(err, syscall.EBUSY) {
				s.errorf("a second mount: %v", err)
			}
		}
		second()
		s.must("sync", s.holder.Volume().Fsync(root, 0))
		h.links(simnet.Link{Cut: true}, simnet.Link{Cut: true}, time.Minute)
		s.load()
		second()
		s.expectRefusal(h)
		first.kill()
		s.holder.Abort()
		s.finish()
		s.expectRefusal(h)
	})
}

// TestReservedOutage: the disks fence no healthy host while the network fails, or returns.
func TestReservedOutage(t *testing.T) {
	for _, v := range harmlessOutages {
		t.Run(v.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				runOutage(newCluster(t, seeds(t, 1, 1)[0], v.members, 1).reserve(), func(o *outage) {
					for _, h := range o.hosts {
						h.onCommand(o.disks[metaDisk], func(reserve.Command) { o.errorf("a mount is fenced") })
					}
					o.survive(v.phases...)
				})
			})
		})
	}
}
