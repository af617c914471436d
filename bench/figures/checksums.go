// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// checksums compares buffered reads and writes on a volume with an archive, whose data has read
// checksums, with those on a volume without one.
func (f *figures) checksums(ctx context.Context) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	var mounts []*daemon
	for range 2 {
		d, err := f.loopVolume(ctx, &undo, sparseData, 0, 0)
		if err == nil {
			err = d.mount(ctx, 0)
		}
		if err != nil {
			return err
		}
		undo.add(d.umount)
		mounts = append(mounts, d)
	}
	l := f.newLoads(mounts...)
	l.mib = f.size(512, 32)
	f.sizes("a file of %s MiB", l.mib)
	var reads, writes []side
	for _, d := range mounts {
		if _, err := l.dataFile(d.dir); err != nil {
			return err
		}
		reads, writes = append(reads, l.on(d.dir, l.coldRead)), append(writes, l.on(d.dir, l.bufferedWrite))
	}
	target := filepath.Join(filepath.Dir(mounts[0].dir), "archive")
	err = errors.Join(os.Mkdir(target, 0o700),
		runCommand(ctx, f.Scoutfs, "archive", "init", "--to", target, mounts[0].dir),
		runCommand(ctx, f.Scoutfs, "archive", "run", "--now", mounts[0].dir))
	if err != nil {
		return err
	}
	if _, err := unix.Getxattr(filepath.Join(mounts[0].dir, "data"), format.HeadName, nil); err != nil {
		return fmt.Errorf("the file has no read checksums: %w", err)
	}
	s, err := f.interleave(ctx, "buffered reads", 4, reads...)
	if err != nil {
		return err
	}
	f.rates("buffered reads with checksums", "reads without them", " MiB/s", 0.92, s[0], s[1])
	s, err = f.interleave(ctx, "buffered writes", 4, writes...)
	if err == nil {
		f.rates("buffered writes with checksums", "writes without them", " MiB/s", 0.92, s[0], s[1])
	}
	return err
}
