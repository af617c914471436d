// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"scoutfs/bench"
)

// archiver is a mount with an archive on another device.
type archiver struct {
	*figures
	daemon      *daemon
	dir, target string
	batches     int
}

// withArchiver calls fn for a new volume with so many empty files.
func (f *figures) withArchiver(ctx context.Context, files int, fn func(*archiver) error) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	target, err := f.mountExt4(ctx, &undo, sparseData)
	if err != nil {
		return err
	}
	d, err := f.loopVolume(ctx, &undo, sparseData, files, bench.DefaultJob().DirFiles)
	if err == nil {
		err = d.mount(ctx, 0)
	}
	if err != nil {
		return err
	}
	undo.add(d.umount)
	if err := runCommand(ctx, f.Scoutfs, "archive", "init", "--to", target, d.dir); err != nil {
		return err
	}
	return fn(&archiver{figures: f, daemon: d, dir: d.dir, target: target})
}

// archiver measures `scoutfs archive`.
func (f *figures) archiver(ctx context.Context) error {
	return f.withArchiver(ctx, 0, func(a *archiver) error {
		f.sizes("5,000 small files, or 200 with one object for each; two large files of 256 MiB")
		s, err := f.interleave(ctx, "archiver, small files", 1, a.ingest(5000, 4<<10, 50000), a.ingest(200, 4<<10, 1))
		if err != nil {
			return err
		}
		packed, single := median(s[0], rateOf), median(s[1], rateOf)
		f.least("ingest of 4 KiB files against one object for each", bench.Number(packed)+"/s",
			bench.Number(single)+"/s",
			packed/single, 10, "").
			ratio("archive files of 4 KiB, packed into objects", "the rate with one object for each file",
				"/s", each(s[0], rateOf), each(s[1], rateOf))
		if s, err = f.interleave(ctx, "archiver, large files", 1, a.ingest(2, 256<<20, 50000),
			a.cp(2, 256<<20)); err != nil {
			return err
		}
		mib := func(s sample) float64 { return 256 * s.rate }
		ours, cp := median(s[0], mib), median(s[1], mib)
		f.least("ingest of large files, read back, against cp and sync", bench.Number(ours)+" MiB/s",
			bench.Number(cp)+" MiB/s",
			ours/cp, 0.8, "").
			ratio("archive large files and read the copies back", "the rate of `cp` and `sync`", " MiB/s",
				each(s[0], mib), each(s[1], mib))
		return a.firstByte(ctx)
	})
}

// archiverMemory measures the greatest size of an agent that meets a million files at once.
func (f *figures) archiverMemory(ctx context.Context) error {
	files := f.size(1_000_000, 100_000)
	f.sizes("%s empty files", files)
	f.part.Rounds = 1
	return f.withArchiver(ctx, files, func(a *archiver) error {
		c := exec.CommandContext(ctx, f.Scoutfs, "archive", "run", "--now", a.dir)
		if err := c.Start(); err != nil {
			return err
		}
		peak := 0.0
		for n, err := 0.0, error(nil); err == nil; n, err = peakResident(c.Process.Pid) {
			peak = max(peak, n)
			time.Sleep(100 * time.Millisecond)
		}
		f.most(fmt.Sprintf("memory of an agent that archives %d empty files", files), bench.Number(peak)+" MiB", "",
			peak,
			200e6/(1<<20), " MiB").
			plain("greatest memory of an agent that archives all files in one run", "MiB")
		return c.Wait()
	})
}

// withFiles times a command for new files that are in no cache.
func (a *archiver) withFiles(ctx context.Context, n, size int, command func(dir string) error) (sample, error) {
	a.batches++
	dir, data := filepath.Join(a.dir, fmt.Sprint(a.batches)), bytes.Repeat([]byte("data"), size/4)
	err := errors.Join(runCommand(ctx, a.Scoutfs, "archive", "run", "--now", a.dir), os.Mkdir(dir, 0o755))
	for i := 0; i < n && err == nil; i++ {
		var f *os.File
		// appends bypass the pages
		if f, err = os.OpenFile(filepath.Join(dir, fmt.Sprint(i)), os.O_WRONLY|os.O_CREATE|os.O_APPEND,
			0o644); err == nil {
			_, err = f.Write(data)
			err = errors.Join(err, f.Close())
		}
	}
	if err = errors.Join(err, syncFile(filepath.Join(dir, "0"))); err != nil {
		return sample{}, err
	}
	start := time.Now()
	err = command(dir)
	s := sample{rate: float64(n) / time.Since(start).Seconds()}
	return s, errors.Join(err, os.RemoveAll(dir))
}

func (a *archiver) ingest(n, size, perObject int) side {
	return func(ctx context.Context) (sample, error) {
		if err := runCommand(ctx, "sed", "-i", fmt.Sprintf("s/^files = .*/files = %d/", perObject),
			a.policyFile()); err != nil {
			return sample{}, err
		}
		return a.withFiles(ctx, n, size, func(string) error {
			return runCommand(ctx, a.Scoutfs, "archive", "run", "--now", a.dir)
		})
	}
}

func (a *archiver) cp(n, size int) side {
	return func(ctx context.Context) (sample, error) {
		return a.withFiles(ctx, n, size, func(dir string) error {
			return errors.Join(runCommand(ctx, "cp", "-r", dir, a.target), runCommand(ctx, "sync", "-f", a.target))
		})
	}
}

func (a *archiver) firstByte(ctx context.Context) error {
	const files = 21
	var longest time.Duration
	_, err := a.withFiles(ctx, files, 4<<10, func(dir string) error {
		err := errors.Join(runCommand(ctx, a.Scoutfs, "archive", "run", "--now", a.dir),
			runCommand(ctx, a.Scoutfs, "archive", "release", dir))
		agent := exec.CommandContext(ctx, a.Scoutfs, "archive", "run", a.dir)
		if err := agent.Start(); err != nil {
			return err
		}
		for i := 0; i < files && err == nil; i++ {
			start := time.Now()
			// the first one waits for the agent to start
			if _, err = os.ReadFile(filepath.Join(dir, fmt.Sprint(i))); i > 0 {
				longest = max(longest, time.Since(start))
			}
		}
		return errors.Join(err, agent.Process.Signal(os.Interrupt), agent.Wait())
	})
	a.most("read of a released small file, the longest of 20", bench.Number(us(longest)/1e3)+" ms",
		"", us(longest)/1e3, 200, " ms").
		plain("read a small file that is offline, the slowest of 20", "ms")
	return err
}
