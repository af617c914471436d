// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"scoutfs/bench"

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

// streamRow names the row that runs on devices of its own.
const streamRow = "bufwrite"

// posixTitles has the rows as the JSON file names them, where that differs from the text table.
var posixTitles = map[string]string{
	"fsync":      "append 4 KiB, then fsync",
	"fdatasync":  "overwrite 4 KiB, then fdatasync",
	"smallfiles": "create a file, write 4 KiB and close it",
	"tar":        "extract small files with tar, then commit",
	streamRow:    "buffered writes of 1 MiB to a new file, then fsync",
	"bufread":    "buffered reads of one file that is not cached",
	"create":     "create an empty file and close it",
	"stathot":    "stat of a file that the kernel has cached",
	"statcold":   "stat of a file that the kernel has not cached",
	"readdir":    "list a directory that is not cached, and stat each file",
}

func posixRows(l *loads) []posixRow {
	const ops, mib = "/s", " MiB/s"
	ceiling := of(0.65, onNull, onExt4)
	return []posixRow{
		{"fsync", "append 4 KiB + fsync", ops, l.appendAndSync, of(0.25, onExt4)},
		{"fdatasync", "overwrite 4 KiB + fdatasync", ops, l.overwriteAndSync, of(0.5, onExt4)},
		{"smallfiles", "create + write 4 KiB + close", ops, l.create(4096), of(0.55, onNull)},
		{"tar", "tar -x, then sync, files", ops, l.untar, of(0.5, onNull)},
		{"unlink", "unlink", ops, l.unlink, of(0.5, onNull)},
		{"randread16", "4 KiB random direct reads, 16 threads", ops, l.direct("randread", "4k", 16), of(0.6, onExt4)},
		{"randwrite4", "4 KiB random direct writes, 4 threads", ops, l.direct("randwrite", "4k", 4), of(0.6, onExt4)},
		{"randwrite16", "4 KiB random direct writes, 16 threads", ops, l.direct("randwrite", "4k", 16),
			of(0.6, onExt4)},
		{streamRow, "buffered writes of 1 MiB + fsync", mib, l.bufferedWrite, of(1, onExt4)},
		{"bufread", "buffered cold read of one stream", mib, l.coldRead, of(0.4, onExt4)},
		{"appends", "appends of 4 bytes", ops, l.tinyAppends, slices.Concat(of(0.05, onExt4), of(0.45, onNull))},
		{"create", "create + close", ops, l.create(0), of(0.55, onNull)},
		{"stathot", "stat, hot", ops, l.hotStat, of(0.85, onNull)},
		{"statcold", "stat, cold", ops, l.coldStat, of(0.65, onNull)},
		{"readdir", "readdir + stat, cold", ops, l.listAndStat, of(0.85, onNull)},
		{"randread1", "4 KiB random direct reads, 1 thread", ops, l.direct("randread", "4k", 1), ceiling},
		{"randwrite1", "4 KiB random direct writes, 1 thread", ops, l.direct("randwrite", "4k", 1), ceiling},
		{"read1", "1 MiB direct reads, 1 thread", mib, l.direct("read", "1m", 1), of(0.8, onNull, onExt4)},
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
	d, ext4, err := f.mountPair(ctx, &undo, sparseData)
	if err != nil {
		return err
	}
	roots := map[string]string{onOurs: d.dir, onExt4: ext4, onNull: null.dir}
	l := f.newLoads(d)
	f.sizes("%s files for calls on names, %s MiB for data, and %s ms for calls that are repeated", l.files, l.mib,
		int(l.runtime.Milliseconds()))
	for _, r := range posixRows(l) {
		switch {
		case !f.wantsRow(r.name):
		case r.name == streamRow:
			err = f.stream(ctx, &r, l.mib)
		default:
			err = f.posixRow(ctx, l, &r, roots, 1)
		}
		if err != nil {
			return err
		}
	}
	if !f.wantsRow(crowdRow) {
		return nil
	}
	return f.fsyncCrowd(ctx, l, d.dir)
}

// stream measures a row that writes new blocks. On sparse devices it would also measure how the
// layers below allocate them, so its devices are written beforehand. Each side runs twice in a
// round, once before and once after the other side.
func (f *figures) stream(ctx context.Context, r *posixRow, mib int) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	d, ext4, err := f.mountPair(ctx, &undo, func(path string) (int64, error) {
		size := int64(max(4*mib, 512)) << 20
		if err := bench.Layout(&bench.Job{Filename: path, Size: size}); err != nil {
			return 0, err
		}
		return size, bench.DropPages(path) // otherwise the first direct writes would have to drop them
	})
	if err != nil {
		return err
	}
	return f.posixRow(ctx, f.newLoads(d), r, map[string]string{onOurs: d.dir, onExt4: ext4}, 2)
}

// dataMaker makes the file behind a device for data, and returns its size in bytes.
type dataMaker func(path string) (int64, error)

func sparseData(path string) (int64, error) {
	return bench.ScratchData, bench.Sparse(path, bench.ScratchData)
}

// mountPair mounts a new volume and a new ext4 on devices of the same kind.
func (f *figures) mountPair(ctx context.Context, undo *cleanups, data dataMaker) (d *daemon, ext4 string, err error) {
	if ext4, err = f.mountExt4(ctx, undo, data); err != nil {
		return nil, "", err
	}
	if d, err = f.loopVolume(ctx, undo, data, 0, 0); err != nil {
		return nil, "", err
	}
	if err := d.mount(ctx, 0); err != nil {
		return nil, "", err
	}
	undo.add(d.umount)
	return d, ext4, nil
}

func (f *figures) posixRow(ctx context.Context, l *loads, r *posixRow, roots map[string]string, runs int) error {
	sides := []side{l.on(roots[onOurs], r.load)}
	for _, g := range r.goals {
		for _, fs := range g.of {
			sides = append(sides, l.on(roots[fs], r.load))
		}
	}
	s, err := f.interleave(ctx, "posix/"+r.name, runs, sides...)
	if err != nil {
		return err
	}
	ours, others := median(s[0], rateOf), s[1:]
	for _, g := range r.goals {
		var seconds float64
		theirs := make([]float64, f.Rounds)
		for range g.of {
			seconds += 1 / median(others[0], rateOf)
			for i, x := range others[0] {
				theirs[i] += 1 / x.rate
			}
			others = others[1:]
		}
		for i := range theirs {
			theirs[i] = 1 / theirs[i]
		}
		against := strings.ReplaceAll(strings.Join(g.of, " and "), onNull, "the null server")
		if len(g.of) > 1 {
			against += " in series"
		}
		what := fmt.Sprintf("posix/%s: %s, against %s", r.name, r.what, strings.Join(g.of, " + "))
		f.least(what, bench.Number(ours)+r.unit, bench.Number(1/seconds)+r.unit, ours*seconds, g.ratio, "").
			ratio(cmp.Or(posixTitles[r.name], r.what), "the rate of "+against, r.unit, each(s[0], rateOf), theirs)
	}
	return nil
}

// fsyncCrowd compares 100 concurrent fsyncs with one fsync of the same changes, and with the
// smallest one.
func (f *figures) fsyncCrowd(ctx context.Context, l *loads, root string) error {
	s, err := f.interleave(ctx, "posix/"+crowdRow, 1, l.on(root, l.fsyncs(100, 100)), l.on(root, l.fsyncs(100, 1)),
		l.on(root, l.fsyncs(1, 1)))
	if err != nil {
		return err
	}
	ms := func(s sample) float64 { return 1e3 / s.rate }
	crowd := median(s[0], ms)
	bounds := []float64{3, 12} // the second baseline leaves out 99 of the appends
	for i, against := range []string{"the same appends", "one append"} {
		one := median(s[1+i], ms)
		f.most("posix/"+crowdRow+": 100 fsyncs at once, against one fsync of "+against, bench.Number(crowd)+" ms",
			bench.Number(one)+" ms", crowd/one, bounds[i], "").
			ratio("100 fsyncs at once, each after an append", "the time of one fsync of "+against, " ms",
				each(s[0], ms), each(s[1+i], ms))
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
func (f *figures) mountExt4(ctx context.Context, undo *cleanups, data dataMaker) (dir string, err error) {
	if dir, err = os.MkdirTemp(f.dir, "ext4-"); err != nil {
		return "", err
	}
	image := dir + ".img"
	if _, err := data(image); err != nil {
		return "", err
	}
	undo.add(func() error { return errors.Join(os.Remove(image), os.Remove(dir)) })
	return dir, ext4On(ctx, undo, image, dir)
}

// ext4On formats an image, and mounts it on dir.
func ext4On(ctx context.Context, undo *cleanups, image, dir string) error {
	dev, detach, err := attachLoop(image)
	if err != nil {
		return err
	}
	undo.add(detach)
	// Lazy initialization would write during the measurements, and a discard would make the image
	// sparse.
	if err := runCommand(ctx,
		"mkfs.ext4", "-q", "-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=0", dev); err != nil {
		return err
	}
	if err := unix.Mount(dev, dir, "ext4", 0, ""); err != nil {
		return fmt.Errorf("mount ext4 of %s on %s: %w", dev, dir, err)
	}
	undo.add(func() error { return unix.Unmount(dir, 0) })
	return nil
}

// loopVolume makes a volume with files, dirFiles in each directory, on loop devices with direct
// I/O. The cleanup runs the checker: a figure of a mount that damages its volume is worthless.
func (f *figures) loopVolume(
	ctx context.Context, undo *cleanups, data dataMaker, files, dirFiles int,
) (*daemon, error) {
	onFiles, err := f.newCluster(nil, data)
	if err != nil {
		return nil, err
	}
	undo.add(onFiles.remove)
	if files > 0 {
		f.Progress(fmt.Sprintf("  make %d files", files))
		if err := bench.Populate(ctx, onFiles.meta, onFiles.data, files, dirFiles); err != nil {
			return nil, err
		}
	}
	return f.onLoops(ctx, undo, *onFiles)
}

// mountOnLoops mounts an empty [figures.loopVolume]. Each of the options follows a comma.
func (f *figures) mountOnLoops(ctx context.Context, undo *cleanups, options string) (*daemon, error) {
	d, err := f.loopVolume(ctx, undo, sparseData, 0, 0)
	if err != nil {
		return nil, err
	}
	d.options = options
	if err := d.mount(ctx, 0); err != nil {
		return nil, err
	}
	undo.add(d.umount)
	return d, nil
}

// onLoops returns d with loop devices in place of its files. The cleanup runs the checker.
func (f *figures) onLoops(ctx context.Context, undo *cleanups, d daemon) (*daemon, error) {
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
