// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/fence/proof"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/simnet"
)

// must stops a test after an error.
func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) statusOf(m *mount.Mount) (s mountstate.Cluster) {
	text, err := m.Status().Find("sysfs/quorum_status.json").Read()
	c.must(err)
	c.must(json.Unmarshal(text, &s))
	return s
}

// leaderFirst moves the leader to the front.
func (c *cluster) leaderFirst(all []*mount.Mount) []*mount.Mount {
	i := slices.IndexFunc(all, func(m *mount.Mount) bool {
		return c.processOf(m).h.slot != mountstate.NoSlot && leads(c.t, m)
	})
	all[0], all[i] = all[i], all[0]
	return all
}

// closeAll unmounts all hosts at once, and checks the volume.
func (c *cluster) closeAll() {
	var wg sync.WaitGroup
	for _, m := range c.mounts() {
		wg.Go(func() {
			if err := m.Close(c.t.Context()); err != nil {
				c.errorf("unmount: %v", err)
			}
		})
	}
	wg.Wait()
	checkDisks(c.t, "at the end", disks{c.disks[0], c.disks[1]})
}

// strike kills a mount that has the lock of the root directory. The channel is closed when the
// other mount has got that lock.
func (c *cluster) strike(victim, other *mount.Mount) <-chan struct{} {
	_, err := victim.Volume().Create(root, 1, "lost", 0o644)
	c.must(err)
	c.processOf(victim).kill()
	victim.Abort()
	done := make(chan struct{})
	go func() {
		defer close(done)
		if _, err := other.Volume().Create(root, 1, "next", 0o644); err != nil {
			c.errorf("create after the fence: %v", err)
		}
	}()
	return done
}

func (c *cluster) confirm(on *mount.Mount, rid format.Rid) {
	c.must(proof.Confirm(filepath.Join(c.dir, c.processOf(on).h.addr.String()), rid))
}

func arrives(done <-chan struct{}, within time.Duration) bool {
	select {
	case <-done:
		return true
	case <-time.After(within):
		return false
	}
}

func requestOf(m *mount.Mount, rid format.Rid) *mount.Node {
	return m.Status().Find(fmt.Sprintf("sysfs/fence/%016x", uint64(rid)))
}

// TestPendingFence loses a host while the agent of the leader's host fails, or while there is none.
// The leader stays, until a follower's host confirms the death or its agent succeeds.
func TestPendingFence(t *testing.T) {
	for _, v := range []struct {
		name                   string
		leader, fails, byAgent bool
		secs                   int // that the fence is left pending
	}{
		{"follower, failing agent, confirmed", false, true, false, 25},
		{"follower, no agent, agent of a follower", false, false, true, 55},
		{"leader, no agent, confirmed", true, false, false, 20},
		{"leader, failing agent, agent of a follower", true, true, true, 10},
	} {
		t.Run(v.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, 3, 0)
				c.heartbeat = uint64(heartbeat / time.Millisecond)
				all := c.leaderFirst(c.mountAll())
				if !v.leader {
					slices.Reverse(all)
				}
				rid := all[0].Rid()
				done := c.strike(all[0], all[1])
				time.Sleep(2 * heartbeat)
				rest := c.leaderFirst(all[1:])
				term := c.statusOf(rest[0]).Term
				c.confirm(rest[1], rid^1) // of no mount
				for range v.secs {
					if r := requestOf(rest[0], rid); r != nil && v.fails {
						c.must(r.Child("error").Write([]byte("1")))
					}
					time.Sleep(time.Second)
				}
				if arrives(done, time.Second) {
					t.Error("the lock of a mount that is not fenced was given away")
				}
				if !v.byAgent {
					c.confirm(rest[1], rid)
				} else if r := requestOf(rest[1], rid); r != nil {
					c.must(r.Child("error").Write([]byte("1")))
					c.must(r.Child("fenced").Write([]byte("1")))
				}
				if !arrives(done, 2*time.Second) {
					t.Errorf("the other mounts still wait")
					c.confirm(rest[0], rid)
					<-done
				}
				time.Sleep(50 * time.Millisecond)
				if r := requestOf(rest[1], rid); r != nil {
					if b, _ := r.Child("fenced").Read(); string(b) != "1" {
						t.Error("the agent of the follower may still switch the host off")
					}
				}
				if now := c.statusOf(rest[0]).Term; now != term {
					t.Errorf("there were %d elections", now-term)
				}
				time.Sleep(2 * time.Second)
				if requestOf(rest[1], rid) != nil {
					t.Error("the follower still shows the request")
				}
				c.closeAll()
			})
		})
	}
}

// TestPartitionedPairSettles cuts the only two members off from each other. Each leads once. After
// that a member takes the lead only if its host has a fence daemon, or if the leader has died.
func TestPartitionedPairSettles(t *testing.T) {
	for _, daemon := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1, 2, 0)
			all := c.leaderFirst(c.mountAll())
			term := c.statusOf(all[0]).Term
			c.hosts[0].links(simnet.Link{Cut: true}, simnet.Link{Cut: true}, time.Hour)
			time.Sleep(155 * time.Second)
			if n := c.statusOf(all[0]).Term - term; n != 2 {
				t.Errorf("there were %d elections", n)
			}
			if daemon {
				f, err := proof.DaemonRuns.Set(c.dir)
				c.must(err)
				defer f.Close()
			} else {
				c.processOf(all[0]).kill()
			}
			time.Sleep(13 * time.Second)
			if !leads(t, all[1]) {
				t.Errorf("fence daemon %v: the other member does not lead", daemon)
			}
			c.processOf(all[0]).kill()
			all[0].Abort()
			c.confirm(all[1], all[0].Rid())
			c.closeAll()
		})
	}
}

// TestNewcomerSparesLeader mounts one of two members while the network is cut, as the supervisor
// of a fenced mount does. If it took the lead, the two hosts would fence each other without end.
func TestNewcomerSparesLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, 0)
		first, err := c.hosts[0].boot().mount()
		c.must(err)
		term := c.statusOf(first).Term
		c.hosts[0].links(simnet.Link{Cut: true}, simnet.Link{Cut: true}, 25*time.Second)
		time.Sleep(time.Second) // a heartbeat may be on its way
		second, err := c.hosts[1].boot().mount()
		c.must(err)
		if now := c.statusOf(second).Term; now != term {
			t.Errorf("there were %d elections", now-term)
		}
		c.closeAll()
	})
}

// TestConfirmationOutlivesLeaders confirms a death on a host that then crashes too, before any
// server has used the confirmation.
func TestConfirmationOutlivesLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, 2)
		all := c.mountAll()
		for _, m := range all[:4] {
			c.processOf(m).kill()
			m.Abort()
		}
		c.confirm(all[4], all[3].Rid())
		time.Sleep(2 * time.Second)
		c.powerCut(c.hosts[0].dice.rng)
		all[4].Abort()
		c.hosts = slices.Delete(c.hosts, 3, 4)
		began := time.Now()
		c.mountAll() // each host proves the death of its own earlier mount
		if took := time.Since(began); took > 4*time.Second {
			t.Errorf("the volume was back after %v", took)
		}
		c.closeAll()
	})
}

// TestDeathIsAnnounced kills a daemon on a host that has a second mount, and there is no agent.
func TestDeathIsAnnounced(t *testing.T) {
	for _, leader := range []bool{false, true} {
		t.Run(fmt.Sprint("leader ", leader), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, 3, 1)
				all := c.mountAll()
				c.must(all[3].Close(t.Context()))
				all = c.leaderFirst(all[:3])
				if !leader {
					slices.Reverse(all)
				}
				c.hosts[3].registry = c.processOf(all[0]).h.addr.String()
				_, err := c.hosts[3].boot().mount()
				c.must(err)
				if done := c.strike(all[0], all[1]); !arrives(done, 2*time.Second) {
					t.Error("the other mounts wait for more than 2 s")
					c.confirm(all[1], all[0].Rid())
					<-done
				}
				c.closeAll()
			})
		})
	}
}

// TestAnnouncementOutlastsDevice confirms a death on a host whose writes fail, and then hang.
func TestAnnouncementOutlastsDevice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, 0)
		all := c.leaderFirst(c.mountAll())
		done, healed, hangs := c.strike(all[2], all[0]), make(chan struct{}), time.Now().Add(2*time.Second)
		fault := func(op simdisk.FaultOp) error {
			if op.Write && time.Now().Before(hangs) {
				return simdisk.ErrInjected
			} else if op.Write {
				<-healed
			}
			return nil
		}
		c.processOf(all[1]).devs[metaDisk].fault.Store(&fault)
		c.confirm(all[1], all[2].Rid())
		if arrives(done, 4*time.Second) {
			t.Error("the leader knows of a confirmation that was not written")
		}
		close(healed)
		if !arrives(done, time.Second) {
			t.Error("the confirmation is lost")
			c.confirm(all[0], all[2].Rid())
			<-done
		}
		c.closeAll()
	})
}

// firewall keeps other hosts from the TCP port of one host.
type firewall struct {
	mu     sync.Mutex
	closed netip.Addr
	conns  []net.Conn // between hosts
}

func (p *process) dial(ctx context.Context, addr netip.AddrPort) (net.Conn, error) {
	conn, err := p.net.Dial(ctx, addr)
	if err != nil || addr.Addr() == p.h.addr {
		return conn, err
	}
	f := &p.h.c.firewall
	f.mu.Lock()
	defer f.mu.Unlock()
	if addr.Addr() == f.closed {
		_ = conn.Close()
		return nil, syscall.ECONNREFUSED
	}
	f.conns = append(f.conns, conn)
	return conn, nil
}

// close breaks all connections between hosts, and refuses new ones to addr, which may be invalid.
func (f *firewall) close(addr netip.Addr) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = addr
	for _, conn := range f.conns {
		_ = conn.Close()
	}
}

// TestUnreachableLeaderGivesWay has a leader to which no follower can connect.
func TestUnreachableLeaderGivesWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, 0)
		all := c.leaderFirst(c.mountAll())
		c.firewall.close(c.processOf(all[0]).h.addr)
		for range 230 {
			time.Sleep(100 * time.Millisecond)
			if requestOf(all[0], all[1].Rid()) != nil {
				t.Error("the leader asks to fence the majority")
			}
		}
		if leads(t, all[0]) {
			t.Error("the leader stays")
		}
		c.firewall.close(netip.Addr{})
		c.closeAll()
	})
}

// TestWrongConfirmation names a mount that lives. It works while it is connected, and ends when its
// connection breaks. The other mounts continue.
func TestWrongConfirmation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, 0)
		all := c.leaderFirst(c.mountAll())
		c.confirm(all[1], all[2].Rid())
		time.Sleep(2 * time.Second)
		_, err := all[2].Volume().Create(root, 1, "file", 0o644)
		c.must(err)
		c.must(all[2].Volume().Fsync(root, 0))
		c.firewall.close(netip.Addr{})
		if !arrives(all[2].Fenced(), 3*time.Second) {
			t.Error("the mount continues")
		}
		all[2].Abort()
		c.processOf(all[2]).kill()
		_, err = all[1].Volume().Lookup(root, 1, "file")
		c.must(err)
		c.closeAll()
	})
}

// powerOff shuts a host down, and returns how long that took.
func (c *cluster) powerOff(m *mount.Mount) time.Duration {
	p, began := c.processOf(m), time.Now()
	close(p.stopping)
	defer time.AfterFunc(90*time.Second, p.kill).Stop()
	if err := m.Close(p.ctx); err != nil {
		c.errorf("host %s: unmount: %v", p.h.addr, err)
	}
	p.kill()
	return time.Since(began)
}

// TestPowerOffInTurn shuts all hosts down one after the other. Each one has changes that it has not
// committed. The first majority that returns has all of them, without an agent.
func TestPowerOffInTurn(t *testing.T) {
	for _, v := range []struct {
		members int
		leader  bool // goes first
	}{{3, true}, {3, false}, {5, true}} {
		t.Run(fmt.Sprintf("%+v", v), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, v.members, 0)
				c.mountAll()
				for i := range v.members {
					rest := c.mounts()
					_, err := rest[len(rest)-1].Volume().Create(root, 1, fmt.Sprint("file", i), 0o644)
					c.must(err)
					if rest = c.leaderFirst(rest); !v.leader {
						slices.Reverse(rest)
					}
					if took := c.powerOff(rest[0]); took > 15*time.Second {
						t.Errorf("shutdown %d took %v", i+1, took)
					}
					time.Sleep(time.Second) // for an election
				}
				checkDisks(t, "after the last shutdown", disks{c.disks[0], c.disks[1]})
				c.hosts = c.hosts[:v.members/2+1]
				m := c.mountAll()[0]
				for i := range v.members {
					_, err := m.Volume().Lookup(root, 1, fmt.Sprint("file", i))
					c.must(err)
				}
				c.closeAll()
			})
		})
	}
}

// TestPowerOffReelected disturbs the election after a leader has resigned at its shutdown, so that
// the same member can win it. That member has to resign again.
func TestPowerOffReelected(t *testing.T) {
	for seed := range uint64(8) {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, seed+1, 5, 0)
			c.mountAll()
			for range 2 {
				c.powerOff(c.leaderFirst(c.mounts())[0])
				time.Sleep(time.Second)
			}
			rest := c.leaderFirst(c.mounts())
			follower := c.processOf(rest[1]).h
			time.AfterFunc(3100*time.Millisecond, func() {
				follower.links(simnet.Link{Cut: true}, simnet.Link{Cut: true}, 1200*time.Millisecond)
			})
			for i, m := range rest {
				if took := c.powerOff(m); took > 15*time.Second {
					t.Errorf("shutdown %d took %v", i+3, took)
				}
				time.Sleep(time.Second)
			}
			checkDisks(t, "after the last shutdown", disks{c.disks[0], c.disks[1]})
		})
	}
}

// TestPowerOffMembersFirst leaves a mount without a quorum slot behind. Its shutdown ends too.
func TestPowerOffMembersFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, 1)
		all := c.mountAll()
		_, err := all[1].Volume().Create(root, 1, "file", 0o644)
		c.must(err)
		for _, m := range all {
			c.powerOff(m)
		}
		c.hosts = c.hosts[:1]
		_, err = c.mountAll()[0].Volume().Lookup(root, 1, "file")
		c.must(err)
		c.closeAll()
	})
}

// TestPlainUnmountWaits keeps a member that a majority needs, until its host shuts down.
func TestPlainUnmountWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, 0)
		all := c.mountAll()
		c.powerOff(all[0])
		p := c.processOf(all[1])
		go func() {
			if err := all[1].Close(t.Context()); err != nil {
				c.errorf("unmount: %v", err)
			}
		}()
		if arrives(all[1].Done(), 20*time.Second) {
			t.Error("the majority has lost a member")
		}
		close(p.stopping)
		<-all[1].Done()
		p.kill()
		c.closeAll()
	})
}
