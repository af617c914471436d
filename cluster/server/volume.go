// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"scoutfs/alloc"
	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/cluster/messages"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// volume serves requests about the volume as a whole.
type volume struct {
	store      *store.Store
	meta, data block.Device
	changing   syncs.Mutex // held by a change of options until it is durable
}

// allocInodes hands out inode numbers. Nr 0 means that there are no more.
// See doc/reference/protocol.md#alloc_inodes.
func (v *volume) allocInodes(ctx context.Context, count uint64) (r format.NetInoRange, err error) {
	err = v.store.Update(ctx, func(h *store.Hold) error {
		next := h.Super().NextIno
		r = format.NetInoRange{Ino: next, Nr: min(count, ^uint64(0)-uint64(next))}
		h.Super().NextIno = next + format.Ino(r.Nr)
		return nil
	})
	if err != nil {
		return format.NetInoRange{}, err
	}
	return r, nil
}

// roots are the roots of the last super that was written.
func (v *volume) roots(context.Context, format.Rid) (format.NetRoots, error) {
	sup := v.store.Written()
	return format.NetRoots{FSRoot: sup.FSRoot, LogsRoot: sup.LogsRoot, SrchRoot: sup.SrchRoot}, nil
}

// statfs counts free space and inodes as of the last super that was written.
// See doc/reference/protocol.md#statfs.
func (v *volume) statfs(ctx context.Context, _ format.Rid) (format.NetStatfs, error) {
	var last *format.Super
	for {
		sup := v.store.Written()
		st, err := Statfs(v.store.Cache(), sup)
		if !errors.Is(err, syscall.ESTALE) || ctx.Err() != nil {
			return st, err
		}
		if last == sup {
			return st, fmt.Errorf("server: statfs: %w: %w", syscall.EIO, err)
		}
		last = sup
	}
}

// Statfs counts the free space and the inodes of a super block.
func Statfs(c *block.Cache, sup *format.Super) (format.NetStatfs, error) {
	st := format.NetStatfs{
		UUID: sup.UUID, TotalMeta: sup.TotalMetaBlocks, TotalData: sup.TotalDataBlocks,
		FreeData: sup.DataAlloc.TotalLen, InodeCount: sup.InodeCount,
	}
	for i := range 2 {
		st.FreeMeta += sup.MetaAlloc[i].TotalLen + sup.ServerMetaAvail[i].TotalNr + sup.ServerMetaFreed[i].TotalNr
	}
	err := store.WalkLogTrees(c, &sup.LogsRoot, func(lt *format.LogTrees) error {
		st.FreeMeta += lt.MetaAvail.TotalNr + lt.MetaFreed.TotalNr
		st.FreeData += lt.DataAvail.TotalLen + lt.DataFreed.TotalLen
		st.InodeCount += lt.InodeCountDelta
		return nil
	})
	if err != nil {
		return st, err
	}
	err = store.Each(c, &sup.SrchRoot, format.KeySrchPending(0),
		func(v *format.SrchCompact) { st.FreeMeta += v.MetaAvail.TotalNr + v.MetaFreed.TotalNr })
	if err != nil {
		return st, err
	}
	err = store.Each(c, &sup.LogMerge, format.Key{Zone: format.ZoneMergeRequest},
		func(v *format.MergeRequest) { st.FreeMeta += v.MetaAvail.TotalNr + v.MetaFreed.TotalNr })
	if err != nil {
		return st, err
	}
	err = store.Each(c, &sup.LogMerge, format.Key{Zone: format.ZoneMergeComplete},
		func(v *format.MergeComplete) { st.FreeMeta += v.MetaAvail.TotalNr + v.MetaFreed.TotalNr })
	return st, err
}

// getOptions returns the options as of the last super that was written.
func (v *volume) getOptions(context.Context, format.Rid) (format.VolumeOptions, error) {
	return v.store.Written().VolOpt, nil
}

// setOptions sets the options whose bits are set in o.
// See doc/reference/interfaces.md#volume-options.
func (v *volume) setOptions(ctx context.Context, _ format.Rid, o *format.VolumeOptions) error {
	return v.changeOptions(ctx, o, func(have *format.VolumeOptions) error {
		if o.SetBits == 0 {
			return nil
		}
		z := o.Values[format.VolOptDataAllocZoneBlocks]
		if err := format.VerifyNewZoneBlocks(z, v.store.Super().TotalDataBlocks); err != nil {
			return fmt.Errorf("server: %v: %w", err, syscall.EINVAL)
		}
		have.SetBits |= o.SetBits
		have.Values[format.VolOptDataAllocZoneBlocks] = z
		return nil
	})
}

// clearOptions clears the options whose bits are set in o.
func (v *volume) clearOptions(ctx context.Context, _ format.Rid, o *format.VolumeOptions) error {
	return v.changeOptions(ctx, o, func(have *format.VolumeOptions) error {
		for n := range have.Values {
			if o.SetBits>>n&1 != 0 {
				have.SetBits &^= 1 << n
				have.Values[n] = 0
			}
		}
		return nil
	})
}

// changeOptions commits a change of the options; if that fails they are as
// before.
func (v *volume) changeOptions(
	ctx context.Context, o *format.VolumeOptions, change func(*format.VolumeOptions) error,
) error {
	if o.SetBits&^(1<<format.VolOptDataAllocZoneBlocks) != 0 {
		return fmt.Errorf("server: volume options %x: %w", o.SetBits, syscall.EINVAL)
	}
	// One after the other. Otherwise a change that fails could restore options that
	// another one has set and failed to commit.
	v.changing.Lock()
	defer v.changing.Unlock()
	var before format.VolumeOptions
	changed := false
	err := v.store.Update(ctx, func(h *store.Hold) error {
		before = h.Super().VolOpt
		if err := change(&h.Super().VolOpt); err != nil {
			return err
		}
		changed = true
		return nil
	})
	if err != nil && changed {
		v.store.Lock()
		v.store.Super().VolOpt = before
		v.store.Unlock()
	}
	return err
}

// resize makes the volume use more of its devices. Zero and equal totals
// change nothing. Data allocation zones grow if there would be too many of them, so that
// mounts keep zones of their own everywhere; the original keeps the old size, and what it
// adds beyond the last zone has none, see [alloc.Zones]. See
// doc/reference/protocol.md#resize_devices.
//
// allSee reports, under the lock of the store, whether all mounts see the new sizes.
func (v *volume) resize(ctx context.Context, r *format.NetResize, allSee func() bool) error {
	return v.store.Update(ctx, func(h *store.Hold) error {
		sup := h.Super()
		if err := v.checkResize(sup, r); err != nil {
			return err
		}
		if messages.Grows(*r, sup.TotalMetaBlocks, sup.TotalDataBlocks) && !allSee() {
			return errNotAsked
		}
		if old := sup.TotalMetaBlocks; r.MetaBlocks > old {
			if err := alloc.InsertExtent(&h.Tx, h.MetaAvail(), format.Blkno(old), r.MetaBlocks-old); err != nil {
				return fmt.Errorf("server: resize: %w", err)
			}
			sup.TotalMetaBlocks = r.MetaBlocks
		}
		if old := sup.TotalDataBlocks; r.DataBlocks > old {
			if err := alloc.InsertExtent(&h.Tx, &sup.DataAlloc, format.Blkno(old), r.DataBlocks-old); err != nil {
				return fmt.Errorf("server: resize: %w", err)
			}
			sup.TotalDataBlocks = r.DataBlocks
			if o := &sup.VolOpt; o.SetBits>>format.VolOptDataAllocZoneBlocks&1 != 0 {
				z := &o.Values[format.VolOptDataAllocZoneBlocks]
				*z = max(*z, (r.DataBlocks+format.MaxZones-1)/format.MaxZones)
			}
		}
		return nil
	})
}

// deviceSize is the size that a device has now, in bytes; it may have grown.
func deviceSize(dev block.Device) (int64, error) {
	if r, ok := dev.(block.Resizer); ok {
		return r.Resize()
	}
	return dev.Size(), nil
}

func (v *volume) checkResize(sup *format.Super, r *format.NetResize) error {
	meta, err := deviceSize(v.meta)
	if err != nil {
		return fmt.Errorf("server: resize: %w", err)
	}
	data, err := deviceSize(v.data)
	if err != nil {
		return fmt.Errorf("server: resize: %w", err)
	}
	for _, c := range []struct {
		what           string
		want, now, max uint64
	}{
		{"metadata", r.MetaBlocks, sup.TotalMetaBlocks, uint64(meta) >> format.LargeShift},
		{"data", r.DataBlocks, sup.TotalDataBlocks, uint64(data) >> format.SmallShift},
	} {
		if c.want != 0 && (c.want < c.now || c.want > c.max) {
			return fmt.Errorf("server: resize %s from %d to %d blocks, the device has %d: %w", c.what, c.now, c.want,
				c.max, syscall.EINVAL)
		}
	}
	return nil
}
