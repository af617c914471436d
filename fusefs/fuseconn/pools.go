// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/syncs"
	"scoutfs/block/zerocopy"
	"scoutfs/host/process"
	"scoutfs/iouring"
)

// The layout of the pools outlives an upgrade.
const (
	poolSpace   = 1 << 32 // addresses for each queue; the length of a pool has 32 bits
	poolBuffers = (poolSpace - process.HugePage) / MaxWrite

	hotBuffers = 8 // so many buffers keep their memory at the start of a pool, where the kernel looks first
)

// maxEntries is the number of entries at which a queue with a pool stops growing. Each entry may
// hold a buffer, even a parked one, and a queue without a free buffer stands still. Tests
// change it.
var maxEntries = 4000

// pools is the memory of a connection with zero copy. The kernel lends pages only to a queue that
// has a pool, from which it chooses a buffer for the payload of each other request.
type pools struct {
	buffers []byte
	shadows zerocopy.Shadow
}

// mapPools maps the pools of n queues at addr, or anywhere if that is 0.
func mapPools(n int, addr uint64) (p *pools, err error) {
	p = new(pools)
	if addr == 0 {
		p.buffers, err = process.MapFixed(n*poolSpace, unix.MAP_NORESERVE)
	} else {
		p.buffers, err = process.MapFixedAt(addr, n*poolSpace, unix.MAP_NORESERVE)
	}
	if err != nil {
		return nil, err
	}
	if p.shadows, err = zerocopy.NewShadow(n * poolSpace); err != nil {
		process.UnmapFixed(p.buffers)
		return nil, err
	}
	_ = unix.Madvise(p.buffers, unix.MADV_DONTDUMP)
	_ = unix.Madvise(p.buffers, unix.MADV_NOHUGEPAGE)
	for cpu := range n {
		_ = unix.Madvise(p.of(cpu)[:hotBuffers*MaxWrite], unix.MADV_HUGEPAGE)
	}
	return p, nil
}

// of returns the pool of a queue.
func (p *pools) of(cpu int) []byte {
	skip := int(-process.Address(p.buffers) % process.HugePage)
	return p.buffers[cpu*poolSpace+skip:][:poolBuffers*MaxWrite]
}

func (p *pools) close() {
	process.UnmapFixed(p.buffers)
	p.shadows.Close()
}

// startZeroCopy gives the queues pools if that was asked for and is possible. It follows the reply
// to INIT. u is nil over /dev/fuse.
func (c *Conn) startZeroCopy(u *uring) {
	if c.lent == nil {
		return
	}
	err := errors.New("it needs Linux 7.3 and requests over io_uring")
	if u != nil && u.hasPoolOffer {
		err = u.addPools()
	}
	if err != nil {
		c.log.Warn("fuse: the option zerocopy has no effect: leave it out", "dir", c.dir, "because", err)
		return
	}
	c.log.Info("fuse: zero copy is on", "dir", c.dir)
}

// stopZeroCopy precedes an abort, which does not wait for the device to finish with the memory of
// applications. The wait has a limit, since a fenced mount must stop serving its cached pages.
func (c *Conn) stopZeroCopy() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if !syncs.Await(ctx, c.lent.Stop) {
		c.log.Error("fuse: the data device may still use the buffers of direct reads and writes that fail now: "+
			"restart the applications that made them", "dir", c.dir)
	}
}

// addPools makes the kernel's queues. There is no way back after the first one, so a later error
// ends the connection.
func (u *uring) addPools() error {
	const queueZeroCopy = 1
	p, err := mapPools(len(u.queues), 0)
	if err != nil {
		return err
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	ring := u.openRing(1)
	defer ring.Close()
	for cpu := range uint64(len(u.queues)) {
		pool := p.of(int(cpu))
		for step, cmd := range []iouring.Command{
			{Op: ringAddQueue, Data: [3]uint64{0: queueZeroCopy, 2: cpu}},
			{Op: ringAddPool, Data: [3]uint64{2: cpu}, More: [2]uint64{process.Address(pool), uint64(len(pool))}},
		} {
			cmd.FD = u.c.fd
			ring.Push(&cmd)
			if _, res := ring.Wait(); res < 0 {
				p.close()
				if cpu > 0 || step > 0 {
					u.ended(unix.Errno(-res))
				}
				return fmt.Errorf("add a queue with a pool: %w", unix.Errno(-res))
			}
		}
	}
	u.usePools(p)
	return nil
}

// adoptPools maps the pools of the previous program again.
func (u *uring) adoptPools(addr uint64) error {
	if u.c.lent == nil {
		return errors.New("the connection has zero copy, and the handler has not")
	}
	p, err := mapPools(len(u.queues), addr)
	if err == nil {
		u.usePools(p)
	}
	return err
}

func (u *uring) usePools(p *pools) {
	u.pools, u.single.entries = p, zerocopy.MaxOps
	u.c.lent.SwitchOn()
}

// claimEntry counts one more entry that is not parked, unless the queue has a pool and is full.
// Requests then wait in the kernel until another one is answered.
func (q *queue) claimEntry() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.u.pools != nil && q.claimed >= maxEntries {
		return false
	}
	q.claimed++
	return true
}
