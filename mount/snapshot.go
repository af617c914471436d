// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"errors"
	"io/fs"
	"math"
	"math/rand/v2"
	"syscall"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/cluster/messages"
	"scoutfs/cluster/rpc"
	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
)

// A mount of read-only devices is a mount of a snapshot. The snapshot has the id, the slots and the
// key of a volume that may be live, even on this host. So the mount joins no cluster, opens no
// socket, and leaves the host's registry alone. See doc/reference/protocol.md#snapshots.

// IsSnapshot reports whether the devices are read-only, so that the mount can never write. See
// [Options].ReadOnly.
func (m *Mount) IsSnapshot() bool { return m.dev.readOnly }

// refusesWrites reports whether a device could not be opened because it may not be written.
func refusesWrites(err error) bool {
	return errors.Is(err, syscall.EROFS) || errors.Is(err, fs.ErrPermission)
}

// openDevicesOrSnapshot is openDevices, but opens read-only devices for reading if the options
// allow it.
func (m *Mount) openDevicesOrSnapshot(how block.OpenOptions, next func(path string)) (*devices, error) {
	o := &m.o
	d, err := openDevices(o.MetadevPath, o.Device, &o.Host, how, next)
	if !o.ReadOnly || !refusesWrites(err) {
		return d, err
	}
	// One half of a live volume beside one half of its snapshot would give wrong contents.
	for _, path := range []string{o.MetadevPath, o.Device} {
		next(path)
		if f, openErr := o.Host.Open(path, block.OpenOptions{NoRing: true}); openErr == nil {
			_ = f.Close() // nothing was written
			return nil, block.Refuse(err, "%s is writable, but the volume's other device is read-only: "+
				"give both devices of a snapshot, and make both read-only (blockdev --setro)", path)
		}
	}
	how.ReadOnly = true
	return openDevices(o.MetadevPath, o.Device, &o.Host, how, next)
}

// readSnapshot takes the place of register. It refuses a volume that lists mounts: they may still
// write through another path, and two snapshots of devices in use need not fit together.
func (m *Mount) readSnapshot() (err error) {
	if m.super, err = checkSupers(m.dev.meta, m.dev.data); err != nil {
		return err
	}
	if !m.super.MountedClients.Ref.IsNull() {
		return block.Refuse(syscall.EROFS, "%s is read-only, and its volume is in use or was not unmounted cleanly: "+
			"unmount the volume on all hosts before the snapshot, or take a writable copy to a host that cannot "+
			"reach the original, give the copy a slot there with scoutfs change-quorum-config --all-dead, and mount it",
			m.dev.meta.Name())
	}
	if m.rid == 0 { // an upgrade keeps it
		m.rid = format.Rid(1 + rand.Uint64N(math.MaxUint64-1))
	}
	m.o.QuorumSlot = mountstate.NoSlot
	m.o.Locks = locksLocal // lets a snapshot mount with the options of the live volume
	m.dataMajMin, err = majMin(m.o.Device)
	return err
}

// prepareSnapshot is the last step of prepare.
func (m *Mount) prepareSnapshot() {
	for _, d := range []*fencedDevice{m.dev.meta, m.dev.data} {
		d.beforeWrite, d.hasLease = func(*fencedDevice, []block.Op) error { return syscall.EROFS }, nil
	}
	m.checks.Store = noResults{}
	blocks := clusterkey.BlocksOf(m.dev.meta, &m.super)
	state, _ := blocks.Load(&m.super.Quorum) // only the status shows the key
	m.keys = clusterkey.NewRing(blocks, state, m.log)
	term := uint64(1)
	if s := m.o.Inherit; s != nil {
		term += s.Session.Term
	}
	m.snapshot = newSnapshotServer(m.cache, &m.super, term)
	m.log.Info("the devices are read-only: this mount reads them alone, and joins no cluster")
}

// forSnapshot adapts the options of the connection to a server in this process, which needs no key
// and has no address to log.
func (m *Mount) forSnapshot(o rpc.ClientOptions) rpc.ClientOptions {
	if m.IsSnapshot() {
		o.Dial, o.Keys, o.Log = m.snapshot.Dial, nil, nil
	}
	return o
}

// noResults keeps the checks of a snapshot apart from those of the live volume.
type noResults struct{}

// Load implements [messages.ResultStore].
func (noResults) Load() messages.CheckResult { return messages.CheckResult{} }

// Save implements [messages.ResultStore].
func (noResults) Save(messages.CheckResult) error { return nil }

// watchSnapshot stops the mount if the volume changes after all. The devices may only be a
// read-only path to a volume that another host mounts later, or an array may refresh the snapshot.
// The mount has no locks, so it would then return blocks that belong to other files.
func (m *Mount) watchSnapshot() {
	for ticks := time.Tick(stallPoll); ; {
		select {
		case <-m.ctx.Done():
			return
		case <-ticks:
		}
		if now, err := block.ReadSuper(m.dev.meta); err == nil && now.Hdr != m.super.Hdr {
			m.log.Error("the volume has changed through another path, so this read-only mount stops: "+
				"mount a snapshot that does not change, or writable devices", "device", m.dev.meta.Name())
			m.shutOff()
			m.fencedOnce.Do(func() { close(m.fenced) })
			return
		}
	}
}

// snapshotStatus is the state of a mount without a cluster.
func (t *statusTree) snapshotStatus() mountstate.Cluster {
	return mountstate.Cluster{
		Fsid: text.Hex16(t.m.super.Hdr.Fsid), Rid: text.Hex16(t.m.rid), Snapshot: true, Slots: []mountstate.Slot{},
		Stalled: t.m.stalledDevices(),
	}
}
