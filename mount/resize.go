// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"fmt"
	"syscall"

	"scoutfs/cluster/messages"
	"scoutfs/cluster/rpc"
	"scoutfs/format"
)

// Resize makes the volume use more of its devices, for all mounts. It waits for a server, and fails
// unless every mount sees the new sizes. ctx ends the wait, but not a resize that the server has
// begun. See doc/reference/ioctls.md#resize_devices.
func (m *Mount) Resize(ctx context.Context, r format.NetResize) error {
	if m.IsSnapshot() {
		return syscall.EROFS
	}
	trusting := r.MetaBlocks&messages.TrustOlderMounts != 0
	r.MetaBlocks &^= messages.TrustOlderMounts
	m.status.resizeError.Store(nil)
	surveyed := make(chan error, 1)
	go func() { surveyed <- m.surveySizes(ctx, r, trusting) }() // it reads a device, which may hang
	var err error
	select {
	case err = <-surveyed:
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		return fmt.Errorf("mount: resize: %w: %w", syscall.EINTR, ctx.Err())
	}
	if err != nil {
		m.status.resizeError.Store(&err)
		m.log.Warn("refused to grow the volume: fix the cause, then try again", "err", err)
		return err
	}
	return m.client.Load().ResizeDevices(ctx, r)
}

// surveySizes asks all mounts. The server does that too, but it may be the original, and
// its response can name no mount.
func (m *Mount) surveySizes(ctx context.Context, r format.NetResize, trusting bool) error {
	c := m.client.Load()
	now, err := retryServer(ctx, m, c.Statfs)
	if err != nil || !messages.Grows(r, now.TotalMeta, now.TotalData) {
		return err
	}
	_, err = messages.SizeSurvey{
		Want: r,
		List: func() (messages.Mounts, error) { return m.mountsOfServer(ctx) },
		Ask: func(rid format.Rid, answer func(format.NetOpenInoMap, error)) {
			if rid == m.rid {
				answer(format.NetOpenInoMap{Bits: messages.SizesAnswer(m.dev.sizes())}, nil)
			} else {
				rpc.CmdOpenInoMap.Send(c, messages.SizesRequest(rid), answer)
			}
		},
		Trusts: func(rid format.Rid) bool { return trusting || m.dev.areSharedWith(rid) },
	}.Run(ctx)
	return err
}

// mountsOfServer waits for a server first, so that an election does not count as their silence.
func (m *Mount) mountsOfServer(ctx context.Context) (messages.Mounts, error) {
	if _, err := m.client.Load().GetRoots(ctx); err != nil {
		return nil, err
	}
	listed := m.status.listMounts()
	if listed == nil {
		return nil, fmt.Errorf("the list of mounts cannot be read: see scoutfs health: %w", syscall.EIO)
	}
	mounts := make(messages.Mounts)
	for _, l := range listed {
		mounts[l.rid] = l.MountedClient
	}
	return mounts, nil
}

// sizes returns the blocks that the devices have now. A device that does not tell has none.
func (d *devices) sizes() format.NetResize {
	meta, _ := d.meta.Resize()
	data, _ := d.data.Resize()
	return format.NetResize{
		MetaBlocks: uint64(meta) >> format.LargeShift, DataBlocks: uint64(data) >> format.SmallShift,
	}
}

// areSharedWith reports whether a mount has opened the same device nodes, and so sees the same
// sizes.
func (d *devices) areSharedWith(rid format.Rid) bool {
	meta, metaErr := d.metaFile.TestRid(rid)
	data, dataErr := d.dataFile.TestRid(rid)
	return meta && data && metaErr == nil && dataErr == nil
}

// confirmSizes fails if the volume has outgrown the devices of this host while the mount waited for
// a server. From now on the volume lists the mount, so each resize asks it.
func (m *Mount) confirmSizes(ctx context.Context) error {
	if m.o.Inherit != nil {
		return nil
	}
	now, err := m.cache.ReadSuper()
	for try := 0; err != nil && try < memberReads; try++ {
		now, err = m.cache.ReadSuper()
	}
	if err == nil &&
		(now.TotalMetaBlocks != m.super.TotalMetaBlocks || now.TotalDataBlocks != m.super.TotalDataBlocks) {
		_, err = checkSupers(m.dev.meta, m.dev.data)
	}
	if err != nil {
		m.withdraw(ctx)
	}
	return err
}

func (t *statusTree) resizeErrorText() string {
	if err := t.resizeError.Load(); err != nil {
		return (*err).Error() + "\n"
	}
	return ""
}
