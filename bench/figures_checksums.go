// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// checksums compares buffered reads of an archived file with those of the last release, once with
// read checksums and once without.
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
	for i, archiver := range []string{f.Scoutfs, release.Scoutfs, release.Scoutfs} {
		dir := mounts[i].dir
		target := filepath.Join(filepath.Dir(dir), "archive")
		_, err := l.dataFile(dir)
		err = errors.Join(err, os.Mkdir(target, 0o700),
			runCommand(ctx, archiver, "archive", "init", "--to", target, dir),
			runCommand(ctx, archiver, "archive", "run", "--now", dir))
		if err != nil {
			return err
		}
		sides = append(sides, l.on(dir, l.coldRead))
	}
	if _, err := unix.Getxattr(filepath.Join(mounts[0].dir, "data"), format.FirstSums, nil); err != nil {
		return fmt.Errorf("the file has no read checksums: %w", err)
	}
	s, err := f.interleave(ctx, "buffered reads", 4, sides...)
	if err == nil {
		f.rates("buffered reads with checksums", "the release", " MiB/s", 0.85, s[0], s[2])
		f.rates("buffered reads without checksums", "the release", " MiB/s", 0.98, s[1], s[2])
	}
	return err
}
