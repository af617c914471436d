// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package proof

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strconv"

	"scoutfs/base/syncs"
	"scoutfs/format"
)

// Volume is the part of a host's registry that is about one volume.
type Volume struct {
	*Registry
	Fsid    uint64
	Rids    []format.Rid
	Devices [][2]string // the metadata and data devices of all mounts of this host
}

// Volumes returns the volumes that have a mount for which match is true, with these mounts. It
// leaves out directories that cannot be read or trusted. dir is as in [EndMount].
func Volumes(dir string, match func(fsid uint64, rid format.Rid) bool) (list []Volume) {
	paths, _ := filepath.Glob(filepath.Join(cmp.Or(dir, DefaultDir), "????????????????"))
	for _, path := range paths {
		fsid, err := strconv.ParseUint(filepath.Base(path), 16, 64)
		if err != nil {
			continue
		}
		r, err := registryAt(path)
		if err != nil {
			continue
		}
		v := Volume{Registry: r, Fsid: fsid}
		rids, _ := r.List()
		for _, rid := range rids {
			e, err := r.Get(rid)
			if err != nil || e.Host != r.host {
				continue
			}
			if match(fsid, rid) {
				v.Rids = append(v.Rids, rid)
			}
			if pair := [2]string{e.Meta, e.Data}; e.Meta != "" && !slices.Contains(v.Devices, pair) {
				v.Devices = append(v.Devices, pair)
			}
		}
		if len(v.Rids) > 0 {
			list = append(list, v)
		}
	}
	return list
}

// EarlierBoots is [Volumes] for the mounts of this host's earlier boots. It leaves out stored
// entries without a pulse, from before release 0.7, for which a reboot cannot be told from a clone.
func EarlierBoots(dir string) (list []Volume) {
	for _, v := range Volumes(dir, func(uint64, format.Rid) bool { return true }) {
		v.Rids = slices.DeleteFunc(v.Rids, func(rid format.Rid) bool {
			e, err := v.Get(rid)
			return err != nil || e.BootID == v.boot || e.pulse == "" || v.isCloned(&e)
		})
		if len(v.Rids) > 0 {
			list = append(list, v)
		}
	}
	return list
}

// AwaitDead returns the mounts that are dead, and those that are dying. While there are only dying
// ones it waits, until ctx is done.
func (r *Registry) AwaitDead(ctx context.Context, rids []format.Rid, devices ...Device) (dead, dying []format.Rid) {
	_ = r.listenOn(ctx, devices) // after a failure the mounts of other boots are not proven dead
	for {
		dying = nil
		for _, rid := range rids {
			switch v, _ := r.Judge(rid, devices...); v {
			case Dead:
				dead = append(dead, rid)
			case Dying:
				dying = append(dying, rid)
			}
		}
		if len(dead) > 0 || len(dying) == 0 {
			return dead, dying
		}
		if !syncs.Sleep(ctx, endPoll) {
			return nil, dying
		}
	}
}
