// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// The file systems that a load runs on.
const (
	onOurs = "ours"
	onExt4 = "ext4"
	onNull = "null"
)

// posixRow is a load, and the rates that a mount must reach with it.
type posixRow struct {
	name, what, unit string
	load             load
	goals            []goal
}

// goal is the least ratio of a mount's rate to that of other file systems. With two of them, a
// call waits for one after the other, so their times add up.
type goal struct {
	ratio float64
	of    []string
}

func of(ratio float64, on ...string) []goal { return []goal{{ratio, on}} }

// crowdRow names the row that compares a mount with itself.
const crowdRow = "fsync100"

func posixRows(l *loads) []posixRow {
	const ops, mib = "/s", " MiB/s"
	ceiling := of(0.8, onNull, onExt4)
	return []posixRow{
		{"fsync", "append 4 KiB + fsync", ops, l.appendAndSync, of(0.6, onExt4)},
		{"smallfiles", "create + write 4 KiB + close", ops, l.create(4096), of(0.85, onNull)},
		{"tar", "tar -x, then sync, files", ops, l.untar, of(0.85, onNull)},
		{"unlink", "unlink", ops, l.unlink, of(0.85, onNull)},
		{"randread16", "4 KiB random direct reads, 16 threads", ops, l.direct("randread", "4k", 16), of(0.6, onExt4)},
		{"randwrite4", "4 KiB random direct writes, 4 threads", ops, l.direct("randwrite", "4k", 4), of(0.6, onExt4)},
		{"randwrite16", "4 KiB random direct writes, 16 threads", ops, l.direct("randwrite", "4k", 16), of(0.6, onExt4)},
		{"bufwrite", "buffered writes of 1 MiB + fsync", mib, l.bufferedWrite, of(1, onExt4)},
		{"bufread", "buffered cold read of one stream", mib, l.coldRead, of(0.8, onExt4)},
		{"appends", "appends of 4 bytes", ops, l.tinyAppends, slices.Concat(of(0.5, onExt4), of(0.85, onNull))},
		{"create", "create + close", ops, l.create(0), of(0.85, onNull)},
		{"stathot", "stat, hot", ops, l.hotStat, of(0.85, onNull)},
		{"statcold", "stat, cold", ops, l.coldStat, of(0.85, onNull)},
		{"readdir", "readdir + stat, cold", ops, l.listAndStat, of(0.85, onNull)},
		{"randread1", "4 KiB random direct reads, 1 thread", ops, l.direct("randread", "4k", 1), ceiling},
		{"randwrite1", "4 KiB random direct writes, 1 thread", ops, l.direct("randwrite", "4k", 1), ceiling},
		{"read1", "1 MiB direct reads, 1 thread", mib, l.direct("read", "1m", 1), ceiling},
		{"write1", "1 MiB direct writes, 1 thread", mib, l.direct("write", "1m", 1), ceiling},
	}
}

func posixRowNames() []string {
	var names []string
	for _, r := range posixRows(new(loads)) {
		names = append(names, r.name)
	}
	return append(names, crowdRow)
}

// posix compares common calls on a mount with those on ext4 and on the null file system.
func (f *figures) posix(ctx context.Context) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	null, err := f.mountNull()
	if err != nil {
		return err
	}
	undo.add(null.close)
	ext4, err := f.mountExt4(ctx, &undo)
	if err != nil {
		return err
	}
	d, err := f.loopVolume(ctx, &undo, 0, 0)
	if err != nil {
		return err
	}
	if err := d.mount(ctx, 0); err != nil {
		return err
	}
	undo.add(d.umount)

	roots := map[string]string{onOurs: d.dir, onExt4: ext4, onNull: null.dir}
	l := f.newLoads(d)
	for _, r := range posixRows(l) {
		if f.wants("posix", r.name) {
			if err := f.posixRow(ctx, l, &r, roots); err != nil {
				return err
			}
		}
	}
	if !f.wants("posix", crowdRow) {
		return nil
	}
	return f.fsyncCrowd(ctx, l, d.dir)
}

func (f *figures) posixRow(ctx context.Context, l *loads, r *posixRow, roots map[string]string) error {
	sides := []side{l.on(roots[onOurs], r.load)}
	for _, g := range r.goals {
		for _, fs := range g.of {
			sides = append(sides, l.on(roots[fs], r.load))
		}
	}
	s, err := f.interleave(ctx, "posix/"+r.name, 1, sides...)
	if err != nil {
		return err
	}
	ours, others := median(s[0], rateOf), s[1:]
	for _, g := range r.goals {
		var seconds float64
		for range g.of {
			seconds += 1 / median(others[0], rateOf)
			others = others[1:]
		}
		what := fmt.Sprintf("posix/%s: %s, against %s", r.name, r.what, strings.Join(g.of, " + "))
		f.least(what, number(ours)+r.unit, number(1/seconds)+r.unit, ours*seconds, g.ratio, "")
	}
	return nil
}

// fsyncCrowd compares 100 concurrent fsyncs with a commit of the same changes, and with the
// smallest commit.
func (f *figures) fsyncCrowd(ctx context.Context, l *loads, root string) error {
	s, err := f.interleave(ctx, "posix/"+crowdRow, 1, l.on(root, l.fsyncs(100, 100)), l.on(root, l.fsyncs(100, 1)), l.on(root, l.fsyncs(1, 1)))
	if err != nil {
		return err
	}
	crowd := 1e3 / median(s[0], rateOf)
	for i, against := range []string{"the same appends", "one append"} {
		one := 1e3 / median(s[1+i], rateOf)
		f.most("posix/"+crowdRow+": 100 fsyncs at once, against a commit of "+against, number(crowd)+" ms", number(one)+" ms", crowd/one, 3, "")
	}
	return nil
}

// cleanups release resources in the reverse order of their acquisition.
type cleanups []func() error

func (c *cleanups) add(fn func() error) { *c = append(*c, fn) }

func (c *cleanups) run() (err error) {
	for _, fn := range slices.Backward(*c) {
		err = errors.Join(err, fn())
	}
	return err
}

// mountExt4 mounts a new ext4 on a loop device with direct I/O.
func (f *figures) mountExt4(ctx context.Context, undo *cleanups) (dir string, err error) {
	dir, image := filepath.Join(f.dir, "ext4"), filepath.Join(f.dir, "ext4.img")
	if err := errors.Join(os.Mkdir(dir, 0o755), sparse(image, scratchData)); err != nil {
		return "", err
	}
	undo.add(func() error { return errors.Join(os.Remove(image), os.Remove(dir)) })
	dev, detach, err := attachLoop(image)
	if err != nil {
		return "", err
	}
	undo.add(detach)
	// Lazy initialization would write during the measurements.
	if err := runCommand(ctx, "mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", dev); err != nil {
		return "", err
	}
	if err := unix.Mount(dev, dir, "ext4", 0, ""); err != nil {
		return "", fmt.Errorf("mount ext4 of %s on %s: %w", dev, dir, err)
	}
	undo.add(func() error { return unix.Unmount(dir, 0) })
	return dir, nil
}

// loopVolume makes a volume with files, dirFiles in each directory, on loop devices with direct
// I/O. The cleanup runs the checker: a figure of a mount that damages its volume is worthless.
func (f *figures) loopVolume(ctx context.Context, undo *cleanups, files, dirFiles int) (*daemon, error) {
	onFiles, err := f.newVolume()
	if err != nil {
		return nil, err
	}
	undo.add(onFiles.remove)
	if files > 0 {
		f.Progress(fmt.Sprintf("  make %d files", files))
		if err := populateDirs(ctx, onFiles, files, dirFiles); err != nil {
			return nil, err
		}
	}
	d := *onFiles
	for _, path := range []*string{&d.meta, &d.data} {
		dev, detach, err := attachLoop(*path)
		if err != nil {
			return nil, err
		}
		undo.add(detach)
		*path = dev
	}
	undo.add(func() error { return runCommand(ctx, f.Scoutfs, "check", "--no-progress", d.meta, d.data) })
	return &d, nil
}
