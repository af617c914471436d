// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"scoutfs/bench"

	"golang.org/x/sys/unix"
)

// zeroCopy compares a mount that has the option zerocopy with one that lacks it and with ext4, on a
// device in memory and on the disk.
func (f *figures) zeroCopy(ctx context.Context) (err error) {
	memory := filepath.Join(f.dir, "memory")
	if err := errors.Join(os.Mkdir(memory, 0o755), unix.Mount("none", memory, "tmpfs", 0, "")); err != nil {
		return fmt.Errorf("mount a tmpfs on %s: %w", memory, err)
	}
	defer func() { err = errors.Join(err, unix.Unmount(memory, unix.MNT_DETACH)) }()
	mib := f.size(256, 32)
	f.sizes("a file of %s MiB", mib)
	for _, c := range []copyComparison{
		{f: f, where: "in memory", dir: memory, goal: copyGoals{cpu: 0.5, direct: 1, buffered: 1, ext4: 0.3}},
		// A disk may be much slower with the small pages of an application.
		{f: f, where: "on the disk", dir: f.dir, goal: copyGoals{cpu: 0.6, direct: noGoal, buffered: 0.85, ext4: 0.5}},
	} {
		var undo cleanups
		err := c.mount(ctx, &undo, mib)
		if err == nil {
			err = c.measure(ctx)
		}
		if err = errors.Join(err, undo.run()); err != nil {
			return err
		}
	}
	return nil
}

// copyGoals are the bounds for one kind of device.
type copyGoals struct {
	cpu, direct    float64 // the daemon's CPU time and the rate of large direct I/O, against copying
	buffered, ext4 float64 // the rate of buffered reads against copying, and against ext4
}

// copyComparison is three file systems on one kind of device.
type copyComparison struct {
	f             *figures
	where, dir    string
	goal          copyGoals
	ours, copying *daemon
	ext4          string
	l             *loads
}

// mount makes the file systems on loop devices whose files lie in c.dir.
func (c *copyComparison) mount(ctx context.Context, undo *cleanups, mib int) (err error) {
	f := *c.f
	f.dir = c.dir
	if c.ext4, err = f.mountExt4(ctx, undo, sparseData); err != nil {
		return err
	}
	for _, d := range []**daemon{&c.ours, &c.copying} {
		if *d, err = f.loopVolume(ctx, undo, sparseData, 0, 0); err != nil {
			return err
		}
	}
	c.ours.options = ",zerocopy"
	for _, d := range []*daemon{c.ours, c.copying} {
		if err := d.mount(ctx, 0); err != nil {
			return err
		}
		undo.add(d.umount)
	}
	c.l = f.newLoads(c.ours, c.copying)
	c.l.mib, c.l.runtime = mib, 300*time.Millisecond
	return nil
}

func (c *copyComparison) measure(ctx context.Context) error {
	for _, call := range []struct {
		what string
		do   func(fd int, b []byte) (int, error)
	}{{"direct reads of 1 MiB", unix.Read}, {"direct writes of 1 MiB", unix.Write}} {
		what := call.what + " " + c.where
		s, err := c.f.interleave(ctx, what, 2, c.direct(c.ours, call.do), c.direct(c.copying, call.do))
		if err != nil {
			return err
		}
		ours, theirs := median(s[0], cpuOf), median(s[1], cpuOf)
		c.f.most("zerocopy, "+what+": CPU of the daemon", bench.Number(ours)+" us", bench.Number(theirs)+" us",
			ours/theirs,
			c.goal.cpu, "").
			ratio(what, "the CPU time of a daemon that copies", " µs", each(s[0], cpuOf), each(s[1], cpuOf))
		c.f.rates(what, "a mount that copies", " MiB/s", c.goal.direct, s[0], s[1])
	}
	l, what := c.l, "buffered reads of an uncached file "+c.where
	s, err := c.f.interleave(ctx, what, 2,
		l.on(c.ours.dir, l.coldRead), l.on(c.ext4, l.coldRead), l.on(c.copying.dir, l.coldRead))
	if err != nil {
		return err
	}
	c.f.rates(what, "ext4", " MiB/s", c.goal.ext4, s[0], s[1])
	c.f.rates(what, "a mount that copies", " MiB/s", c.goal.buffered, s[0], s[2])
	small, what := l.direct("randread", "4k", 16), "direct reads of 4 KiB by 16 threads "+c.where
	if s, err = c.f.interleave(ctx, what, 1, l.on(c.ours.dir, small), l.on(c.copying.dir, small)); err == nil {
		c.f.rates(what, "a mount that copies", "/s", 0.35, s[0], s[1]) // zero copy has no pipelines
	}
	return err
}

// direct is a side that reads or writes the data file once. Its buffer has small pages, as that of
// most applications.
func (c *copyComparison) direct(d *daemon, do func(fd int, b []byte) (int, error)) side {
	return func(context.Context) (s sample, err error) {
		path, err := c.l.dataFile(d.dir)
		if err != nil {
			return s, err
		}
		buf, err := unix.Mmap(-1, 0, 1<<20, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
		if err != nil {
			return s, err
		}
		defer func() { err = errors.Join(err, unix.Munmap(buf)) }()
		copy(buf, noise(len(buf)))
		before, errBefore := d.cpuTime()
		s.rate, err = measureRate(func() (int, error) {
			return c.l.mib, bench.WithFile(path, unix.O_RDWR|unix.O_DIRECT, func(fd int) (err error) {
				for i := 0; i < c.l.mib && err == nil; i++ {
					_, err = do(fd, buf)
				}
				return err
			})
		})
		after, errAfter := d.cpuTime()
		s.cpu = float64((after - before).Microseconds()) / float64(c.l.mib)
		return s, errors.Join(err, errBefore, errAfter, bench.DropPages(path))
	}
}
