// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"context"
	"encoding/json"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/quorum/clusterkey"
)

// keyFile is the way to the leader through the status tree of a mount.
type keyFile struct{ *mount.Node }

func keyOf(m *mount.Mount) keyFile { return keyFile{m.Status().Find("sysfs/" + clusterkey.StatusFile)} }

func (f keyFile) Begin(r clusterkey.Request) error { return f.Write([]byte(r.String())) }

func (f keyFile) Status() (s clusterkey.Status, err error) {
	b, err := f.Read()
	if err != nil {
		return s, err
	}
	return s, json.Unmarshal(b, &s)
}

func changeKey(ctx context.Context, m *mount.Mount, op clusterkey.Op) (clusterkey.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return clusterkey.Drive(ctx, keyOf(m), op, func(clusterkey.Status) {})
}

func (c *cluster) keyBlocks() (clusterkey.Blocks, *format.Super) {
	super, err := block.ReadSuper(c.disks[metaDisk].Disk)
	if err != nil {
		c.t.Fatal(err)
	}
	return clusterkey.BlocksOf(c.disks[metaDisk].Disk, super), super
}

// addKey gives the volume a key before it is mounted.
func (c *cluster) addKey() {
	blocks, super := c.keyBlocks()
	if _, err := blocks.Change(&super.Quorum, clusterkey.OpOn); err != nil {
		c.t.Fatal(err)
	}
}
