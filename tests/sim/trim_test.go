// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/cluster/messages"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/simnet"
	"scoutfs/volume"
)

const page = format.SmallSize

var everything = messages.TrimRange{Len: math.MaxUint64}

// Trim implements messages.TrimDevice.
func (o *opener) Trim(off, n int64) error {
	if o.s.trim == nil {
		return syscall.EOPNOTSUPP
	}
	if err := o.ask(simdisk.FaultOp{Write: true, Trim: true, Off: off, Len: int(n)}); err != nil {
		return err
	}
	o.life.RLock()
	defer o.life.RUnlock()
	if o.p.ctx.Err() != nil {
		return simdisk.ErrKilled
	}
	return o.s.trim(o, off, n)
}

// onDiscard has each discard of a process call fn first.
func (p *process) onDiscard(fn func(off, n int64) error) {
	fault := func(op simdisk.FaultOp) error {
		if op.Trim {
			return fn(op.Off, int64(op.Len))
		}
		return nil
	}
	p.devs[dataDisk].fault.Store(&fault)
}

// checkDiscard returns an error unless a power cut now would leave the bytes free and assigned to
// no mount, whether it keeps the unflushed metadata or not.
func (c *cluster) checkDiscard(off, n int64) error {
	first, end := uint64(off/page), uint64((off+n)/page)
	for _, meta := range []*simdisk.Disk{
		c.disks[metaDisk].Crash(rand.New(rand.NewPCG(1, 1)), 0), c.disks[metaDisk].Clone(),
	} {
		sup, err := block.ReadSuper(meta)
		if err != nil {
			return err
		}
		cache := block.NewCache(meta, block.CacheOptions{Fsid: sup.Hdr.Fsid, Budget: cacheSize})
		var free uint64
		count := func(root format.AllocRoot) error {
			from, to := format.Key{Zone: format.ZoneFreeBlkno}, format.Key{Zone: format.ZoneFreeOrder}
			return btree.Walk(cache, &root.Root, &from, &to, func(it *btree.Item) error {
				start, n := it.Key.FreeExtent()
				free += min(max(uint64(start)+n, first), end) - min(max(uint64(start), first), end)
				return nil
			})
		}
		from, to := format.KeyLogTrees(0, 0), format.KeyLogTrees(math.MaxUint64, math.MaxUint64)
		err = btree.Walk(cache, &sup.LogsRoot, &from, &to, func(it *btree.Item) error {
			lt, _ := format.Load[format.LogTrees](it.Val)
			return count(lt.DataFreed)
		})
		if err = errors.Join(err, count(sup.DataAlloc)); err != nil {
			return err
		}
		if free != end-first {
			return fmt.Errorf("a discard hits the blocks %d to %d, of which %d are unassigned", first, end-1, free)
		}
	}
	return nil
}

// discardSafely is what a thin disk does with a discard, after the check.
func (c *cluster) discardSafely(o *opener, off, n int64) error {
	if err := c.checkDiscard(off, n); err != nil {
		c.errorf("%v", err)
	}
	return o.Opener.Trim(off, n)
}

// thin is a cluster whose data disk can discard. all begins with the leader.
type thin struct {
	*cluster
	all []*mount.Mount
}

func newThin(t *testing.T, members, clients int, size int64) *thin {
	c := &thin{cluster: newClusterOf(t, 1, members, clients, size)}
	c.disks[dataDisk].trim = c.discardSafely
	c.all = c.mountAll()
	i := slices.IndexFunc(c.all, func(m *mount.Mount) bool { return leads(t, m) })
	c.all[0], c.all[i] = c.all[i], c.all[0]
	return c
}

func (c *thin) v(i int) *volume.Volume { return c.all[i].Volume() }

func (c *thin) must(what string, err error) {
	if err != nil {
		c.t.Helper()
		c.errorf("%s: %v", what, err)
	}
}

func (c *thin) close() {
	var wg sync.WaitGroup
	for _, m := range c.mounts() {
		wg.Go(func() { c.must("unmount", m.Close(c.t.Context())) })
	}
	wg.Wait()
	checkDisks(c.t, "at the end", disks{c.disks[0], c.disks[1]})
}

func contents(name string, pages int) []byte {
	return bytes.Repeat([]byte(fmt.Sprintf("%-16s", name)), pages*page/16)
}

// store makes a durable file in the root directory.
func (c *thin) store(v *volume.Volume, name string, pages int) {
	a, err := v.Create(root, format.RootIno, name, 0o644)
	c.must("create "+name, err)
	n, _, err := v.Write(root, a.Ino, 0, contents(name, pages), 0)
	if err != nil || n != pages*page {
		c.errorf("write %s: %d bytes, %v", name, n, err)
	}
	c.must("sync "+name, v.Fsync(root, a.Ino))
	v.Forget(a.Ino, 1)
}

func isIntact(v *volume.Volume, name string, pages int) bool {
	a, err := v.Lookup(root, format.RootIno, name)
	if err != nil {
		return false
	}
	defer v.Forget(a.Ino, 1)
	buf := make([]byte, pages*page)
	_, err = v.Read(root, a.Ino, 0, buf)
	return err == nil && bytes.Equal(buf, contents(name, pages))
}

func (c *thin) verify(v *volume.Volume, name string, pages int) {
	if !isIntact(v, name, pages) {
		c.errorf("%s is damaged", name)
	}
}

// remove deletes a file, and commits that.
func (c *thin) remove(v *volume.Volume, name string) {
	a, err := v.Lookup(root, format.RootIno, name)
	c.must("look up "+name, err)
	_, err = v.Setattr(root, a.Ino, &volume.SetAttr{Valid: volume.SetSize})
	c.must("truncate "+name, err)
	c.must("unlink "+name, v.Unlink(root, format.RootIno, name))
	v.Forget(a.Ino, 1)
	c.must("sync", v.Fsync(root, 0))
}

// free is the free bytes of the data device.
func (c *thin) free(v *volume.Volume) uint64 {
	st, err := v.Statfs(root)
	c.must("statfs", err)
	return st.Bavail * page
}

func (c *thin) expectTrim(v *volume.Volume, r messages.TrimRange, want uint64) {
	c.t.Helper()
	if got, err := v.Trim(root, r); got != want || err != nil {
		c.errorf("trim of %+v: %d bytes, %v; want %d", r, got, err, want)
	}
}

func (c *thin) superWrites() int {
	_, writes := c.lastSuper()
	return writes
}

// TestTrimCoversAll: each free block is discarded once, also those that other mounts have freed or
// hold, and the number of commits does not depend on the size of the device.
func TestTrimCoversAll(t *testing.T) {
	large := int64(128 << 30)
	if *campaign {
		large = 64 << 40
	}
	for _, tc := range []struct {
		name       string
		size, zone int64
	}{{"small", 64 << 20, 0}, {"zones", 32 << 30, 1 << 20}, {"large", large, 0}} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newThin(t, 1, 1, tc.size)
				if tc.zone > 0 {
					option := c.all[0].Status().Find("sysfs/volume_options/data_alloc_zone_blocks")
					c.must("set zones", option.Write(fmt.Append(nil, tc.zone)))
				}
				if tc.size > 1<<30 {
					c.disks[dataDisk].trim = func(o *opener, off, n int64) error { return o.Opener.Trim(off, n) }
				}
				first := int64(format.FirstDataBlkno) * page
				c.must("forget what mkfs has wiped", c.disks[dataDisk].Opener("").Trim(first, tc.size-first))
				for i := range c.all {
					c.store(c.v(i), fmt.Sprint("gone", i), 20)
					c.store(c.v(i), fmt.Sprint("kept", i), 3)
					c.remove(c.v(i), fmt.Sprint("gone", i))
				}
				free, commits := c.free(c.v(1)), c.superWrites()
				c.expectTrim(c.v(1), everything, free)
				commits = c.superWrites() - commits
				t.Logf("campaign: trims: %d GiB in %d commits", tc.size>>30, commits)
				if commits > 60 {
					t.Error("too many commits")
				}
				if n := c.disks[dataDisk].Allocated(first); n != 6 || c.free(c.v(0)) != free {
					t.Errorf("the disk keeps %d blocks of files; %d bytes are free, before %d", n, c.free(c.v(0)), free)
				}
				c.verify(c.v(0), "kept1", 3)
				c.verify(c.v(1), "kept0", 3)
				c.close()
			})
		})
	}
}

// TestTrimRanges has holes of one block, more than a window takes, and one of five blocks.
func TestTrimRanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const holes, first = 1100, uint64(format.FirstDataBlkno)
		c := newThin(t, 1, 0, 64<<20)
		c.disks[dataDisk].trim = func(o *opener, off, n int64) error { return o.Opener.Trim(off, n) }
		v := c.v(0)
		var inos [2]format.Ino
		for i := range inos {
			a, err := v.Create(root, format.RootIno, fmt.Sprint(i), 0o644)
			c.must("create", err)
			inos[i] = a.Ino
		}
		const head = 1<<20 - first*page // stays free, and the next block keeps it apart from the holes
		c.must("fallocate", v.Fallocate(root, inos[1], 1, 0, page))
		c.must("fallocate", v.Fallocate(root, inos[0], 1, 0, 5*page))
		for i := range int64(2*holes + 1) {
			c.must("fallocate", v.Fallocate(root, inos[1-i%2], 1, (i+5)*page, page))
		}
		c.remove(v, "0")
		free := c.free(v)
		tail := free - head - (holes+5)*page
		c.expectTrim(v, everything, free)
		c.expectTrim(v, messages.TrimRange{Len: math.MaxUint64, MinLen: 5 * page}, head+tail+5*page)
		c.expectTrim(v, messages.TrimRange{Len: math.MaxUint64, MinLen: 5*page + 1}, head+tail)
		c.expectTrim(v, messages.TrimRange{Len: math.MaxUint64, MinLen: tail}, tail)
		c.expectTrim(v, messages.TrimRange{Len: math.MaxUint64, MinLen: math.MaxUint64}, 0)
		c.expectTrim(v, messages.TrimRange{Len: first * page}, 0)
		c.expectTrim(v, messages.TrimRange{Start: first*page + 1, Len: 3 * page}, 2*page)
		c.expectTrim(v, messages.TrimRange{Start: 63 << 20, Len: math.MaxUint64}, 1<<20)
		for _, bad := range []messages.TrimRange{
			{Len: page - 1}, {Start: 64 << 20, Len: page}, {Start: math.MaxUint64, Len: page},
		} {
			if _, err := v.Trim(root, bad); !errors.Is(err, syscall.EINVAL) {
				t.Errorf("trim of %+v: %v", bad, err)
			}
		}
		c.close()
	})
}

// writeBesideTrims has two mounts keep a small volume more than half full while both trim it, and
// then fills it. It returns the pages of the files that remain.
func (c *thin) writeBesideTrims(rounds int) map[string]int {
	const pages = 400
	var writers, trimmers sync.WaitGroup
	var done atomic.Bool
	files := make(map[string]int)
	for i := range c.all {
		v := c.v(i)
		files[fmt.Sprint(i, "-", rounds)] = pages
		c.store(v, fmt.Sprint(i, "-0"), pages)
		writers.Go(func() {
			for n := range rounds {
				c.store(v, fmt.Sprint(i, "-", n+1), pages)
				c.remove(v, fmt.Sprint(i, "-", n))
				time.Sleep(70 * time.Millisecond)
			}
		})
		trimmers.Go(func() {
			for again := true; again; again = !done.Load() {
				_, err := v.Trim(root, everything)
				c.must("trim", err)
				time.Sleep(time.Millisecond)
			}
		})
	}
	writers.Wait()
	done.Store(true)
	trimmers.Wait()
	return files
}

// slowDiscards makes each discard of a mount take some time.
func (c *thin) slowDiscards(m *mount.Mount, d time.Duration) {
	p := c.processOf(m)
	p.onDiscard(func(_, _ int64) error {
		p.sleep(d)
		return nil
	})
}

// TestTrimBesideWriters: no write fails for lack of space, and no discard hits a block that a power
// cut would leave assigned.
func TestTrimBesideWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThin(t, 1, 1, 12<<20)
		c.slowDiscards(c.all[0], 50*time.Millisecond)
		for name, pages := range c.writeBesideTrims(stepsOf(t, 4, 200)) {
			c.verify(c.v(0), name, pages)
		}
		c.close()
	})
}

// TestTrimFindsPlantedFaults gives the disk the faults that a wrong server would have. Both the
// check of each discard and the contents of files show them.
func TestTrimFindsPlantedFaults(t *testing.T) {
	for _, tc := range []struct {
		name  string
		wider int64
		late  time.Duration
	}{{"none", 0, 0}, {"one block too many", page, 0}, {"lands after the window", 0, time.Second}} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newThin(t, 1, 0, 12<<20)
				var found atomic.Bool
				c.disks[dataDisk].trim = func(o *opener, off, n int64) error {
					land := func() {
						if c.checkDiscard(off-tc.wider, n+tc.wider) != nil {
							found.Store(true)
						}
						c.must("discard", o.Opener.Trim(off-tc.wider, n+tc.wider))
					}
					if tc.late > 0 {
						time.AfterFunc(tc.late, land)
					} else {
						land()
					}
					return nil
				}
				c.store(c.v(0), "before", 2)
				c.expectTrim(c.v(0), everything, c.free(c.v(0)))
				c.store(c.v(0), "after", 2)
				time.Sleep(2 * tc.late)
				damaged := !isIntact(c.v(0), "before", 2) || !isIntact(c.v(0), "after", 2)
				if want := tc.name != "none"; found.Load() != want || damaged != want {
					t.Errorf("the check has found a fault: %v; a file is damaged: %v", found.Load(), damaged)
				}
				c.close()
			})
		})
	}
}

// TestTrimPowerCuts cuts the power after each discard and each super block of a trim, which begins
// while a deletion is not committed yet. No file is damaged, and no free space is lost.
func TestTrimPowerCuts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 12 << 20
		c := newThin(t, 1, 1, size)
		c.store(c.v(0), "deleted", 4)
		c.store(c.v(1), "kept", 4)
		c.must("unlink", c.v(1).Unlink(root, format.RootIno, "deleted"))
		var mu sync.Mutex
		var cuts []disks
		rng := rand.New(rand.NewPCG(1, 1))
		cut := func() {
			mu.Lock()
			defer mu.Unlock()
			cuts = append(cuts, disks{c.disks[metaDisk].Crash(rng, 0), c.disks[dataDisk].Crash(rng, 50)})
		}
		c.disks[metaDisk].OnWrite(func(op simdisk.FaultOp) {
			if op.Off == block.SuperOff || *campaign {
				cut()
			}
		})
		c.disks[dataDisk].trim = func(o *opener, off, n int64) error {
			defer cut()
			return c.discardSafely(o, off, n)
		}
		c.expectTrim(c.v(1), everything, size-(uint64(format.FirstDataBlkno)+4)*page)
		c.disks[metaDisk].OnWrite(nil)
		c.close()
		for i, d := range cuts {
			checkDisks(t, fmt.Sprint("cut ", i), d) // it reports blocks that are neither used nor free
			n, err := startNode(t, d, rng)
			if err != nil {
				t.Fatal(err)
			}
			c.verify(n.v(), "kept", 4)
			if _, err := n.v().Lookup(root, format.RootIno, "deleted"); err == nil {
				c.verify(n.v(), "deleted", 4)
			}
			n.kill()
		}
	})
}

// holdDiscard makes the first discard of a mount hang until release is called, or the process is
// killed. hanging receives its bytes.
func (c *thin) holdDiscard(m *mount.Mount) (hanging <-chan int64, release func()) {
	p, began, released := c.processOf(m), make(chan int64, 1), make(chan struct{})
	var once sync.Once
	p.onDiscard(func(_, n int64) error {
		once.Do(func() { began <- n })
		select {
		case <-released:
		case <-p.ctx.Done():
		}
		return nil
	})
	return began, func() { close(released) }
}

func startTrim(v *volume.Volume, c *volume.Caller) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := v.Trim(c, everything)
		result <- err
	}()
	return result
}

// TestDiscardHangs: mounts get all free blocks but those of the discard, and those afterwards. The
// caller can be killed meanwhile.
func TestDiscardHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThin(t, 1, 0, 2<<30)
		v := c.v(0)
		hanging, release := c.holdDiscard(c.all[0])
		caller, signal := *root, make(chan struct{})
		caller.Cancel = signal
		result := startTrim(v, &caller)
		piece := <-hanging
		close(signal)
		if err := <-result; err != syscall.EINTR {
			t.Errorf("trim of a caller that is killed: %v", err)
		}
		a, err := v.Create(root, format.RootIno, "all", 0o644)
		c.must("create", err)
		free := int64(c.free(v))
		if err := v.Fallocate(root, a.Ino, 1, 0, free); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("allocation of blocks that are being discarded: %v", err)
		}
		c.must("sync", v.Fsync(root, 0))
		if left := c.free(v); left != uint64(piece) {
			t.Errorf("%d bytes are left beside a discard of %d", left, piece)
		}
		release()
		synctest.Wait()
		c.must("fallocate", v.Fallocate(root, a.Ino, 1, 0, free))
		c.close()
	})
}

// TestTrimAcrossLeaders: no other server starts while a discard of the leader hangs, unless the
// leader is fenced. The next leader then finishes the trim.
func TestTrimAcrossLeaders(t *testing.T) {
	for _, how := range []string{"killed", "unmounted"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newThin(t, 3, 0, 64<<20)
				leader := c.processOf(c.all[0])
				c.store(c.v(1), "kept", 2)
				hanging, _ := c.holdDiscard(c.all[0])
				result := startTrim(c.v(1), root)
				<-hanging
				var ended sync.WaitGroup
				done := make(chan struct{})
				defer close(done)
				go c.fenceLoop(rand.New(rand.NewPCG(1, 12)), done)
				if how == "killed" {
					leader.kill()
				} else {
					ended.Go(func() { _ = c.all[0].Close(leader.ctx) }) // it fails when the host is fenced
				}
				ended.Go(func() {
					<-leader.ctx.Done()
					c.all[0].Abort()
				})
				c.must("trim", <-result)
				if leader.ctx.Err() == nil {
					t.Error("another server has started although the discard may still land")
					leader.kill()
				}
				ended.Wait()
				c.verify(c.v(2), "kept", 2)
				c.close()
			})
		})
	}
}

func TestTrimErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThin(t, 1, 1, 64<<20)
		expect := func(what string, want error) {
			if _, err := c.v(1).Trim(root, everything); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", what, err, want)
			}
		}
		stop := c.v(1).RestartWaits()
		c.slowDiscards(c.all[0], time.Millisecond)
		expect("during an upgrade", volume.ErrRestart)
		stop()
		c.processOf(c.all[0]).onDiscard(func(_, _ int64) error { return simdisk.ErrInjected })
		expect("discards fail", syscall.EIO)
		c.processOf(c.all[0]).onDiscard(func(_, _ int64) error { return syscall.EOPNOTSUPP })
		expect("the device cannot discard", syscall.EOPNOTSUPP)
		c.slowDiscards(c.all[0], 0)
		c.expectTrim(c.v(1), everything, c.free(c.v(1)))
		c.close()
	})
}

// TestTrimBesideFailedCommit: the server has a deletion in memory that it cannot make durable.
func TestTrimBesideFailedCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newThin(t, 1, 1, 32<<30)
		c.store(c.v(1), "file", 2)
		a, err := c.v(1).Lookup(root, format.RootIno, "file")
		c.must("lookup", err)
		extents, err := c.v(1).Extents(root, a.Ino, 0, 1)
		if err != nil {
			t.Fatal(err)
		}
		file := messages.TrimRange{Start: uint64(extents[0].Blkno) * page, Len: 2 * page}
		// A server's first trim always commits.
		c.expectTrim(c.v(0), messages.TrimRange{Start: 31 << 30, Len: page}, page)
		_, err = c.v(1).Setattr(root, a.Ino, &volume.SetAttr{Valid: volume.SetSize})
		c.must("truncate", err)
		c.disks[metaDisk].SetFault(func(op simdisk.FaultOp) error {
			if op.Write && op.Off == block.SuperOff {
				return simdisk.ErrInjected
			}
			return nil
		})
		var synced sync.WaitGroup
		synced.Go(func() { c.must("sync", c.v(1).Fsync(root, 0)) })
		time.Sleep(time.Second)
		if n, err := c.v(0).Trim(root, file); n != 0 || !errors.Is(err, syscall.EIO) {
			t.Errorf("trim: %d bytes, %v", n, err)
		}
		c.disks[metaDisk].SetFault(nil)
		synced.Wait()
		c.expectTrim(c.v(0), file, file.Len)
		c.close()
	})
}

// TestTrimBesideSilentMount: a mount that does not answer keeps its blocks, and delays a trim once.
func TestTrimBesideSilentMount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const held = 4 << 30
		c := newThin(t, 1, 1, 9<<30)
		c.disks[dataDisk].trim = func(o *opener, off, n int64) error { return o.Opener.Trim(off, n) }
		free := c.free(c.v(0))
		c.hosts[1].links(simnet.Link{Cut: true}, simnet.Link{Cut: true}, 8*time.Second)
		c.expectTrim(c.v(0), everything, free-held)
		c.close()
	})
}
