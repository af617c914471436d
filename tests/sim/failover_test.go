// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build sim

package sim_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/volume"
)

const multipathPatience = 135 * time.Second

var everythingHangs = badness{hangs: true, hits: func(simdisk.FaultOp) bool { return true }}

// forEachPause runs a test for each role whose paths pause, and for each choice of devices.
func forEachPause(t *testing.T, patience time.Duration, test func(s *scene, pause func(time.Duration))) {
	seed := seeds(t, 1, 1)[0]
	choices := map[string][]int{"meta": {metaDisk}, "data": {dataDisk}, "both": {metaDisk, dataDisk}}
	for _, role := range []string{"leader", "member"} {
		for name, disks := range choices {
			if name != "both" && !*campaign {
				continue
			}
			t.Run(role+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newCluster(t, seed, 3, 1)
					for _, h := range c.hosts {
						h.adjust = func(o *mount.Options) { o.LockRevokeMS = uint64(patience.Milliseconds()) }
					}
					s := c.scene(role)
					test(s, func(last time.Duration) {
						s.began = time.Now()
						for _, disk := range disks {
							s.processOf(s.holder).spoil(disk, everythingHangs, last)
						}
					})
				})
			})
		}
	}
}

func (s *scene) expectRequests(want ...format.Rid) {
	s.t.Helper()
	var got, wanted string
	s.requests.Range(func(rid, _ any) bool {
		got += rid.(string)
		return true
	})
	for _, rid := range want {
		wanted += fmt.Sprintf("%016x", uint64(rid))
	}
	if got != wanted {
		s.errorf("after %v the agent has requests for %q, want %q", time.Since(s.began), got, wanted)
	}
}

// finishFenced ends a test in which the holder was fenced.
func (s *scene) finishFenced(p *process) {
	s.expectRequests(s.holder.Rid())
	p.kill()
	s.holder.Abort()
	s.finish()
}

// TestPathFailover: with the option that the guide gives for multipath, a host can lose its paths
// for two minutes. No mount is fenced, and no call fails.
func TestPathFailover(t *testing.T) {
	forEachPause(t, multipathPatience, func(s *scene, pause func(time.Duration)) {
		pause(2 * time.Minute)
		s.work.Go(func() { s.must("sync", s.holder.Volume().Fsync(root, 0)) })
		s.load()
		s.work.Wait()
		s.expect(s.others[0].Volume(), s.dir, "dirty")
		s.expectRequests()
		s.finish()
	})
}

// TestPathsNeverReturn: the lock of such a host is given away only after its fence.
func TestPathsNeverReturn(t *testing.T) {
	forEachPause(t, multipathPatience, func(s *scene, pause func(time.Duration)) {
		p := s.processOf(s.holder)
		pause(time.Hour)
		first, last := s.load()
		off := s.off.Load()
		if off == nil || first < off.Sub(s.began) || last > multipathPatience+2*agentTime {
			s.errorf("the other mounts waited from %v to %v, and the host was off at %v", first, last, off)
		}
		s.finishFenced(p)
	})
}

// TestHostDiesDuringFailover: the patience is only for hosts that live.
func TestHostDiesDuringFailover(t *testing.T) {
	const death = 30 * time.Second
	forEachPause(t, multipathPatience, func(s *scene, pause func(time.Duration)) {
		p := s.processOf(s.holder)
		pause(time.Hour)
		s.work.Go(func() {
			time.Sleep(death)
			p.kill()
			s.holder.Abort()
		})
		if _, last := s.load(); last > death+waitLimit {
			s.errorf("the other mounts waited %v", last)
		}
		s.finishFenced(p)
	})
}

// TestIdleHostWithoutDisks: such a host holds no lock that others want, but its open transaction
// keeps their changes from becoming stable. It is fenced only if there are such changes.
func TestIdleHostWithoutDisks(t *testing.T) {
	forEachPause(t, 25*time.Second, func(s *scene, pause func(time.Duration)) {
		p, v := s.processOf(s.holder), s.others[0].Volume()
		s.load()
		var wg sync.WaitGroup
		for _, m := range s.mounts() {
			wg.Go(func() { s.must("sync", m.Volume().Fsync(root, 0)) })
		}
		wg.Wait()
		ino := s.put(v, s.dir, "before") // leaves this mount the locks
		time.Sleep(time.Minute)
		pause(time.Hour)
		if !leads(s.t, s.holder) { // a leader without its metadata device has to go in any case
			time.Sleep(2 * time.Minute)
			s.expectRequests()
			s.began = time.Now()
		}
		var a volume.Attr
		for range 2 { // the second transaction is newer than that of the holder
			_, _, err := v.Write(root, ino, 0, []byte("change"), 0)
			s.must("write", err)
			a, err = v.Getattr(root, ino)
			s.must("stat", err)
			s.must("sync", v.Fsync(root, 0))
		}
		for stable := uint64(0); stable < a.MetaSeq; time.Sleep(time.Second) {
			more, err := v.StatfsMore(root)
			s.must("ask for the stable sequence number", err)
			stable = more.CommittedSeq
			if time.Since(s.began) > 45*time.Second+agentTime {
				s.errorf("the change is not stable after %v", time.Since(s.began))
				break
			}
		}
		s.t.Logf("%s: stable after %v", s.t.Name(), time.Since(s.began).Round(time.Second))
		s.finishFenced(p)
	})
}
