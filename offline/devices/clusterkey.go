// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package devices

import (
	"context"
	"errors"

	"scoutfs/block"
	"scoutfs/client/rundir"
	"scoutfs/fence/stamp"
	"scoutfs/offline/mkfs"
	"scoutfs/quorum/clusterkey"
)

// KeyStatus reads the state of the cluster key from a metadata device, which may be in use.
func KeyStatus(path string) (clusterkey.Status, error) {
	dev, err := OpenReadOnly(path)
	if err != nil {
		return clusterkey.Status{}, err
	}
	defer dev.Close()
	super, _, err := block.ReadSupers(dev, nil)
	if err != nil {
		return clusterkey.Status{}, err
	}
	state, err := clusterkey.BlocksOf(dev, super).Load(&super.Quorum)
	s := clusterkey.Status{Report: state.Report(), Source: clusterkey.FromDevice}
	if errors.Is(err, clusterkey.ErrDamaged) {
		s.Mode, s.Damaged, err = clusterkey.On, true, nil
	}
	return s, err
}

// ChangeKey changes the cluster key of a volume that no mount uses. It also turns the key off while
// only programs without key support run the volume, and replaces damaged blocks whatever dead
// mounts the volume records: in both cases no mount of this program could start and clear those
// records.
func ChangeKey(runDir rundir.Dir, path string, op clusterkey.Op) error {
	if op == clusterkey.OpOff {
		if done, err := turnOffIgnoredKey(path); done || err != nil {
			return err
		}
	}
	return WithAlone(runDir, func(devs []*block.File) error {
		if err := devs[0].LockWhole(); err != nil {
			return err
		}
		super, _, err := block.ReadSupers(devs[0], nil)
		if err != nil {
			return err
		}
		blocks := clusterkey.BlocksOf(devs[0], super)
		if _, err := blocks.Load(&super.Quorum); !errors.Is(err, clusterkey.ErrDamaged) {
			if err := mkfs.CheckUnused(devs[0], nil); err != nil {
				return err
			}
		}
		if err := stamp.CheckIdle(context.Background(), devs[0]); err != nil {
			return err
		}
		_, err = blocks.Change(&super.Quorum, op)
		return err
	}, path)
}

func turnOffIgnoredKey(path string) (done bool, err error) {
	dev, err := block.Open(path, block.OpenOptions{})
	if err != nil {
		return false, nil // the ordinary way reports it
	}
	defer func() { err = errors.Join(err, dev.Close()) }()
	super, _, err := block.ReadSupers(dev, nil)
	if err != nil {
		return false, err
	}
	blocks := clusterkey.BlocksOf(dev, super)
	if !clusterkey.IsIgnored(blocks.Members(&super.Quorum)) {
		return false, nil
	}
	_, err = blocks.Change(&super.Quorum, clusterkey.OpOff)
	return true, err
}
