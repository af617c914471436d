// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build sim

package sim_test

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/daemon/health"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/volume"
)

const (
	// agentTime is that of scoutfs-fence-ssh for a daemon that cannot exit: 8 s of ssh, and 4 s to
	// switch the host off.
	agentTime = 12 * time.Second
	// waitLimit is how long other mounts may wait, with that agent.
	waitLimit = 44 * time.Second
	// namedAfter is when health has to name the mount on every host.
	namedAfter = 21 * time.Second
)

// badness says which requests of a device are hit, and how.
type badness struct {
	name  string
	hangs bool
	hits  func(simdisk.FaultOp) bool
}

func badnesses() (list []badness) {
	for _, b := range []badness{
		{name: "all", hits: func(simdisk.FaultOp) bool { return true }},
		{name: "writes", hits: func(op simdisk.FaultOp) bool { return op.Write }},
		{name: "flushes", hits: func(op simdisk.FaultOp) bool { return op.Flush }},
		{name: "reads", hits: func(op simdisk.FaultOp) bool { return !op.Write && !op.Flush }},
	} {
		list = append(list, badness{b.name + "_hang", true, b.hits}, badness{b.name + "_fail", false, b.hits})
	}
	return list
}

// forEachBadDevice runs a test in fake time for each role, device and badness. Without the campaign
// it runs only the cases whose names match short.
func forEachBadDevice(
	t *testing.T, roles []string, kinds []badness, short string, test func(s *scene, disk int, b badness),
) {
	seed, chosen := seeds(t, 1, 1)[0], regexp.MustCompile(short)
	for _, role := range roles {
		for disk, device := range []string{metaDisk: "meta", dataDisk: "data"} {
			for _, b := range kinds {
				if name := role + "/" + device + "/" + b.name; *campaign || chosen.MatchString(name) {
					t.Run(name, func(t *testing.T) {
						synctest.Test(t, func(t *testing.T) { test(newScene(t, seed, role), disk, b) })
					})
				}
			}
		}
	}
}

// spoil makes a device of a process bad for some time. A request that hangs is done afterwards,
// unless the process was killed.
func (p *process) spoil(disk int, b badness, last time.Duration) {
	until := time.Now().Add(last)
	fault := func(op simdisk.FaultOp) error {
		switch left := time.Until(until); {
		case left <= 0 || !b.hits(op):
		case b.hangs && p.sleep(left):
		default:
			return simdisk.ErrInjected
		}
		return nil
	}
	p.devs[disk].fault.Store(&fault)
}

// scene has three members and a client. One mount, the holder, has dirty data under a lock.
type scene struct {
	*cluster
	holder    *mount.Mount
	others    []*mount.Mount
	dir, file format.Ino // of the holder; the file is durable
	began     time.Time
	requests  sync.Map                  // the rids for which the agent was called
	off       atomic.Pointer[time.Time] // when it has switched a host off
	work      sync.WaitGroup
}

func newScene(t *testing.T, seed uint64, role string) *scene {
	return newCluster(t, seed, 3, 1).scene(role)
}

func (c *cluster) scene(role string) *scene {
	t, s := c.t, &scene{cluster: c}
	s.onFence = s.runAgent
	all := s.mountAll()
	i := slices.IndexFunc(all[:3], func(m *mount.Mount) bool { return leads(t, m) == (role == "leader") })
	if role == "client" {
		i = 3
	}
	s.holder, s.others = all[i], slices.Delete(slices.Clone(all), i, i+1)
	v := s.holder.Volume()
	dir, err := v.Mkdir(root, 1, "locked", 0o755)
	s.must("mkdir", err)
	s.dir, s.file = dir.Ino, s.put(v, dir.Ino, "durable")
	s.must("sync", v.Fsync(root, 0))
	for _, m := range s.others { // so that only the directory needs the holder
		_, err := m.Volume().Lookup(root, 1, "none")
		if err == nil {
			t.Error("a file is there that was never made")
		}
	}
	time.Sleep(time.Duration(s.hosts[0].dice.roll(int(5 * time.Second))))
	s.put(v, s.dir, "dirty")
	s.began = time.Now()
	return s
}

func (s *scene) must(what string, err error) {
	if err != nil {
		s.errorf("%s: %v", what, err)
	}
}

// put makes a file that contains its name.
func (s *scene) put(v *volume.Volume, dir format.Ino, name string) format.Ino {
	a, err := v.Create(root, dir, name, 0o644)
	if err == nil {
		_, _, err = v.Write(root, a.Ino, 0, []byte(name), 0)
	}
	s.must("write "+name, err)
	return a.Ino
}

// expect checks a file that put has made.
func (s *scene) expect(v *volume.Volume, dir format.Ino, name string) {
	buf, n := make([]byte, 100), 0
	a, err := v.Lookup(root, dir, name)
	if err == nil {
		n, err = v.Read(root, a.Ino, 0, buf)
	}
	if err != nil || string(buf[:n]) != name {
		s.errorf("%s has %q, %v", name, buf[:n], err)
	}
}

// runAgent switches the hosts off for which there are requests. Once it has begun nothing stops it.
func (s *scene) runAgent() {
	for _, m := range s.mounts() {
		requests := m.Status().Find("sysfs/fence")
		if requests == nil {
			continue
		}
		for _, r := range requests.Children() {
			_, err := r.Child("ipv4_addr").Read()
			s.must("read a request", err)
			if _, running := s.requests.LoadOrStore(r.Name, true); !running {
				time.AfterFunc(agentTime, func() {
					s.off.Store(new(time.Now()))
					s.fenceOne(r)
				})
			}
		}
	}
}

// load has all other mounts use the holder's lock, new inode numbers and new space. It returns
// when the first has got the lock, and when the last has finished.
func (s *scene) load() (first, last time.Duration) {
	var mu sync.Mutex
	var locked []time.Duration
	var wg sync.WaitGroup
	for i, m := range s.others {
		v := m.Volume()
		wg.Go(func() {
			s.put(v, s.dir, fmt.Sprint("in", i))
			mu.Lock()
			defer mu.Unlock()
			locked = append(locked, time.Since(s.began))
		})
		wg.Go(func() {
			ino := s.put(v, 1, fmt.Sprint("out", i))
			s.must("fallocate", v.Fallocate(root, ino, 1, 0, 8<<30))
			s.must("sync", v.Fsync(root, 0))
		})
		wg.Go(func() {
			_, err := v.Statfs(root)
			s.must("statfs", err)
			_, _, err = v.Write(root, s.file, 0, []byte("durable"), 0)
			s.must("overwrite", err)
		})
	}
	hung := time.AfterFunc(healTime, func() {
		s.errorf("mounts wait for ever")
		s.explain()
		s.abortAll()
	})
	wg.Wait()
	hung.Stop()
	return slices.Min(locked), time.Since(s.began)
}

func (s *scene) abortAll() {
	for _, m := range s.mounts() {
		s.processOf(m).kill()
		m.Abort()
	}
}

// finish compares the files on another mount than that which wrote them, and checks the volume.
func (s *scene) finish() {
	for i := range s.others {
		v := s.others[(i+1)%len(s.others)].Volume()
		s.expect(v, s.dir, "durable")
		s.expect(v, s.dir, fmt.Sprint("in", i))
		s.expect(v, 1, fmt.Sprint("out", i))
	}
	var wg sync.WaitGroup
	for _, m := range s.mounts() {
		wg.Go(func() { s.must("unmount", m.Close(s.t.Context())) })
	}
	wg.Wait()
	s.work.Wait()
	time.Sleep(agentTime)
	checkDisks(s.t, "at the end", disks{s.disks[0], s.disks[1]})
}

// watchHealth runs the checks of health on a host until the holder is switched off or the time is
// over. From namedAfter on they have to name the holder, or its device on its own host.
func (s *scene) watchHealth(m *mount.Mount, device string) {
	name := fmt.Sprintf("%016x", uint64(s.holder.Rid()))
	if m == s.holder {
		name = device
	}
	for ; time.Since(s.began) < waitLimit; time.Sleep(2 * time.Second) {
		due := time.Since(s.began) >= namedAfter
		if m == s.holder && m.IsShutOff() { // its daemon exits, and health reports that
			return
		}
		if !due && m != s.holder { // the holder's own checks use its metadata device
			continue
		}
		_, found := health.Judge(health.Facts{Vitals: m.Vitals()})
		if s.off.Load() != nil {
			return
		}
		if due && !slices.ContainsFunc(found, func(f health.Finding) bool {
			return f.Severity == health.Critical && strings.Contains(f.Message, name)
		}) {
			s.errorf("after %v health on %016x does not name %s: %+v", time.Since(s.began),
				uint64(m.Rid()), name, found)
		}
	}
}

// TestBadDevice spoils one device of one host for good. All other mounts continue in time and get
// no error, and the holder's lock is not given away while its writes may still arrive.
func TestBadDevice(t *testing.T) {
	const short = `(leader|member)/.*/(all_hang|writes_fail)|leader/meta/flushes|member/meta/flushes_fail`
	var longest time.Duration
	forEachBadDevice(t, []string{"leader", "member", "client"}, badnesses(), short,
		func(s *scene, disk int, b badness) {
			t := s.t
			p := s.processOf(s.holder)
			p.spoil(disk, b, time.Hour)
			var watchers sync.WaitGroup
			for _, m := range s.mounts() {
				watchers.Go(func() { s.watchHealth(m, p.devs[disk].Name()) })
			}
			if disk == dataDisk && strings.HasPrefix(b.name, "reads") { // a commit reads no data
				s.work.Go(func() {
					_, err := s.holder.Volume().Read(root, s.file, 0, make([]byte, 1))
					if err == nil {
						t.Error("the holder reads from a bad device")
					}
				})
				time.Sleep(time.Millisecond)
			}
			first, last := s.load()
			t.Logf("%s: the other mounts waited %v", t.Name(), last.Round(100*time.Millisecond))
			if longest = max(longest, last); last > waitLimit {
				t.Errorf("the other mounts waited %v", last)
			}
			if off := s.off.Load(); off == nil || first < off.Sub(s.began) {
				s.expect(s.others[0].Volume(), s.dir, "dirty") // the holder must have committed it
			}
			watchers.Wait()
			s.requests.Range(func(rid, _ any) bool {
				if rid != fmt.Sprintf("%016x", uint64(s.holder.Rid())) {
					t.Errorf("the healthy mount %s was fenced", rid)
				}
				return true
			})
			p.kill()
			s.holder.Abort()
			if s.off.Load() == nil { // no mount has waited for it
				time.Sleep(2 * time.Minute)
			}
			s.finish()
		})
	t.Logf("campaign: bad device: with an agent of %v, other mounts waited %v at the longest", agentTime,
		longest.Round(100*time.Millisecond))
}

// TestStorageHiccup spoils a device for all hosts, as the failover of a path does. The holder's
// path is the last to return. No mount is fenced, and nothing is lost. A device that takes writes
// and fails their flush is no such hiccup, see TestFailedFlush.
func TestStorageHiccup(t *testing.T) {
	const last, later = 40 * time.Second, 8 * time.Second
	const short = `leader/meta/all|member/data/writes_fail`
	kinds := slices.DeleteFunc(badnesses(), func(b badness) bool { return b.name == "flushes_fail" })
	forEachBadDevice(t, []string{"leader", "member"}, kinds, short, func(s *scene, disk int, b badness) {
		t := s.t
		for _, m := range s.others {
			s.processOf(m).spoil(disk, b, last)
		}
		s.processOf(s.holder).spoil(disk, b, last+later)
		s.work.Go(func() { s.must("sync", s.holder.Volume().Fsync(root, 0)) })
		for _, m := range s.others {
			s.work.Go(func() {
				if _, err := m.Volume().Lookup(root, s.dir, "dirty"); err != nil && (b.hangs || !isIO(err)) {
					t.Errorf("lookup: %v", err)
				}
			})
		}
		time.Sleep(last + later + 15*time.Second)
		s.work.Wait()
		s.load()
		s.expect(s.others[0].Volume(), s.dir, "dirty")
		s.requests.Range(func(rid, _ any) bool {
			t.Errorf("mount %s was fenced", rid)
			return true
		})
		s.finish()
	})
}

// TestMountOnBadDevice: a mount that waits for a server gives up on a bad device, and says whether
// that is silent or reports errors.
func TestMountOnBadDevice(t *testing.T) {
	for want, hangs := range map[string]bool{"meta does not answer": true, "meta fails": false} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1, 3, 0)
			p := c.hosts[0].boot()
			all := badness{hangs: hangs, hits: func(simdisk.FaultOp) bool { return true }}
			time.AfterFunc(time.Second, func() { p.spoil(metaDisk, all, time.Hour) })
			_, err := p.mount()
			var errno syscall.Errno // what the command reports
			if !errors.As(err, &errno) || errno != syscall.ETIMEDOUT || errors.Is(err, syscall.EIO) == hangs ||
				!strings.Contains(err.Error(), want) {
				t.Errorf("got %v (%d), want %q", err, errno, want)
			}
			p.kill()
			time.Sleep(time.Minute) // the mount unwinds
			checkDisks(t, want, disks{c.disks[0], c.disks[1]})
		})
	}
}
