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

// checksums compares buffered reads of a file that has read checksums with those of a file that has
// none, and the latter with those of the last release.
func (f *figures) checksums(ctx context.Context) (err error) {
	release := f.release()
	if release == nil {
		return nil
	}
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	var mounts []*daemon
	for _, program := range []*figures{f, f, release} {
		d, err := program.loopVolume(ctx, &undo, sparseData, 0, 0)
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
	var sides []side
	for _, d := range mounts {
		if _, err := l.dataFile(d.dir); err != nil {
			return err
		}
		sides = append(sides, l.on(d.dir, l.coldRead))
	}
	target := filepath.Join(filepath.Dir(mounts[0].dir), "archive")
	err = errors.Join(os.Mkdir(target, 0o700),
		runCommand(ctx, f.Scoutfs, "archive", "init", "--to", target, mounts[0].dir),
		runCommand(ctx, f.Scoutfs, "archive", "run", "--now", mounts[0].dir))
	if err != nil {
		return err
	}
	if _, err := unix.Getxattr(filepath.Join(mounts[0].dir, "data"), format.FirstSums, nil); err != nil {
		return fmt.Errorf("the file has no read checksums: %w", err)
	}
	s, err := f.interleave(ctx, "buffered reads", 4, sides...)
	if err == nil {
		f.rates("buffered reads with checksums", "reads without them", " MiB/s", 0.85, s[0], s[1])
		f.rates("buffered reads without checksums", "the release", " MiB/s", 0.98, s[1], s[2])
	}
	return err
}
