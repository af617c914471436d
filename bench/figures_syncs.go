// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"os"
	"path/filepath"
)

// syncs compares small synced writes with ext4 on devices with latency, as a SAN has.
func (f *figures) syncs(ctx context.Context) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	const delay = "--delay=1ms"
	mounts, err := f.slowCluster(ctx, &undo, 2, delay)
	if err != nil {
		return err
	}
	ext4, err := f.slowExt4(ctx, &undo, delay)
	if err != nil {
		return err
	}
	l := f.newLoads(mounts...)
	f.sizes("devices with 1 ms of latency, also for a flush, and %s ms for each load", int(l.runtime.Milliseconds()))
	for _, r := range posixRows(l) {
		if r.name != "fsync" && r.name != "fdatasync" {
			continue
		}
		s, err := f.interleave(ctx, "syncs, "+r.name, 1,
			l.on(mounts[0].dir, r.load), l.on(mounts[1].dir, r.load), l.on(ext4, r.load))
		if err != nil {
			return err
		}
		for i, where := range []string{", on the leader", ", on another mount"} {
			f.rates(posixTitles[r.name]+where, "ext4", "/s", r.goals[0].ratio, s[i], s[2])
		}
	}
	return nil
}

// slowExt4 mounts a new ext4 on a device of the command slowdisk.
func (f *figures) slowExt4(ctx context.Context, undo *cleanups, flags ...string) (dir string, err error) {
	if dir, err = os.MkdirTemp(f.dir, "ext4-"); err != nil {
		return "", err
	}
	image := dir + ".img"
	if err := sparse(image, 1<<30); err != nil {
		return "", err
	}
	disks, err := f.serve(dir+".slow", "slowdisk", append(flags, image)...)
	if err != nil {
		return "", err
	}
	undo.add(disks.close)
	return dir, ext4On(ctx, undo, filepath.Join(disks.dir, filepath.Base(image)), dir)
}
