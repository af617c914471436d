// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"time"

	"scoutfs/block"
	"scoutfs/block/reserve"
	"scoutfs/cluster/lock"
	"scoutfs/cluster/rpc"
	"scoutfs/format"
	"scoutfs/txn"
)

// Sweep cleans the registry now.
func (m *Mount) Sweep() { m.fencing.sweep() }

// IsLeaving reports whether Close has committed everything and turned to the farewell.
func (m *Mount) IsLeaving() bool { return m.leaving.Load() }

// Engine is the mount's transactions.
func (m *Mount) Engine() *txn.Engine { return m.engine.Load() }

// HandleSync calls the handler of the server's commit request.
func (m *Mount) HandleSync(reply func([]byte, error)) {
	m.handleSync(0, rpc.Empty{}, func(_ rpc.Empty, err error) { reply(nil, err) })
}

// ExpireLease expires the lease, as after a long time without a server. An answer that is still
// on its way is then too old to renew it.
func (m *Mount) ExpireLease() {
	m.fencing.arbiter.Expire(m.lease.now())
	m.lease.seen.Store(0)
}

// RewriteData writes a block of the data device again as it is.
func (m *Mount) RewriteData() error {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	const off = 1 << 20
	if err := block.ReadAt(m.dev.data, buf, off); err != nil {
		return err
	}
	return block.WriteAt(m.dev.data, buf, off)
}

// InvalidateEarly lets a revocation arrive, and be answered, before there is a
// client.
func InvalidateEarly(reply func([]byte, error)) {
	var m Mount
	locks := lock.NewClient(lock.ClientOptions{Respond: m.respondLock})
	defer locks.Close()
	m.locks.Store(locks)
	var l format.NetLock
	m.handleInvalidate(1, l, func(_ format.NetLock, err error) { reply(nil, err) })
	m.respondLock(1, l)
}

// SetKilledWait changes how long a mount waits for the devices of a killed daemon, until the
// returned function is called.
func SetKilledWait(d time.Duration) (restore func()) {
	old := killedWait
	killedWait = d
	return func() { killedWait = old }
}

// SetDeviceWait changes how long a mount waits for a device that hangs, until the returned function
// is called.
func SetDeviceWait(d time.Duration) (restore func()) {
	old := deviceWait
	deviceWait = d
	return func() { deviceWait = old }
}

// UnusedCounters are the counters that stay 0, in order.
func UnusedCounters() []string { return unusedNames() }

// SetOpenDisk replaces the reservations of real devices, until the returned function is called.
func SetOpenDisk(open func(path, name string) reserve.Disk) (restore func()) {
	openDisk = open
	return func() { openDisk = reserve.Open }
}
