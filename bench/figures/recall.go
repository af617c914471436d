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
	"scoutfs/host/procfs"
)

// recall measures an application that reads released small files one after the other.
func (f *figures) recall(ctx context.Context) error {
	files := f.size(20_000, 1000)
	f.sizes("%s files of 4 KiB in directories of 1,000, and a directory as the destination", files)
	return f.withArchiver(ctx, 0, func(a *archiver) error {
		tree := filepath.Join(a.dir, "tree")
		for i := range files {
			dir := filepath.Join(tree, fmt.Sprint(i/1000))
			data := bytes.Repeat(fmt.Appendf(nil, "%15d\n", i), 256)
			err := errors.Join(ctx.Err(), os.MkdirAll(dir, 0o755))
			if err == nil {
				err = os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), data, 0o644)
			}
			if err != nil {
				return err
			}
		}
		s, err := f.interleave(ctx, "grep -r", 1, a.grep(tree, files, "release"), a.grep(tree, files, "stage"))
		if err != nil {
			return err
		}
		released, online := median(s[0], rateOf), median(s[1], rateOf)
		f.least("grep -r over released small files, against online ones", bench.Number(released)+"/s",
			bench.Number(online)+"/s",
			released/online, 0.25, "").
			ratio("`grep -r` over released files", "the rate when they are online and in no cache", "/s",
				each(s[0], rateOf), each(s[1], rateOf))
		return a.firstBytes(ctx)
	})
}

// firstBytes measures how much an agent fetches for an application that reads the start of a large
// file.
func (a *archiver) firstBytes(ctx context.Context) (err error) {
	mib, path := a.size(1024, 64), filepath.Join(a.dir, "large")
	a.sizes("a file of %s MiB", mib)
	for _, argv := range [][]string{
		{"dd", "if=/dev/urandom", "of=" + path, "bs=1M", fmt.Sprint("count=", mib), "conv=fsync"},
		{a.Scoutfs, "archive", "run", "--now", a.dir}, {a.Scoutfs, "archive", "release", path},
	} {
		if err := runCommand(ctx, argv...); err != nil {
			return err
		}
	}
	agent := exec.CommandContext(ctx, a.Scoutfs, "archive", "run", a.dir)
	if err := agent.Start(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, agent.Process.Signal(os.Interrupt), agent.Wait()) }()
	if err := runCommand(ctx, "head", "-c", "10", path); err != nil {
		return err
	}
	time.Sleep(time.Second) // gives readahead time to show in the count
	// This is all that the agent has read since it started, from any file.
	counts, err := os.ReadFile(procfs.Process(agent.Process.Pid).Path("io"))
	if err != nil {
		return err
	}
	var fetched float64
	if _, err := fmt.Sscanf(string(counts), "rchar: %f", &fetched); err != nil {
		return fmt.Errorf("bytes that the agent has read: %w", err)
	}
	fetched /= 1 << 20
	a.most("fetched for the first 10 bytes of a released file", bench.Number(fetched)+" MiB", "", fetched, 16, " MiB").
		plain("data fetched for the first 10 bytes of the large file", "MiB")
	return nil
}

// grep times a search on a new mount with an agent, after a command has released or staged the
// tree.
func (a *archiver) grep(tree string, files int, command string) side {
	return func(ctx context.Context) (_ sample, err error) {
		backup := []string{a.Scoutfs, "archive", "run", "--now", a.dir}
		for _, args := range [][]string{backup, {a.Scoutfs, "archive", command, tree}, backup} {
			if err := runCommand(ctx, args...); err != nil {
				return sample{}, err
			}
		}
		if err := a.daemon.umount(); err != nil {
			return sample{}, err
		}
		if err := a.daemon.mount(ctx, 0); err != nil {
			return sample{}, err
		}
		if err := os.WriteFile("/proc/sys/vm/drop_caches", []byte("1\n"), 0); err != nil { // the objects
			return sample{}, err
		}
		agent := exec.CommandContext(ctx, a.Scoutfs, "archive", "run", a.dir)
		if err := agent.Start(); err != nil {
			return sample{}, err
		}
		defer func() { err = errors.Join(err, agent.Process.Signal(os.Interrupt), agent.Wait()) }()
		if err := a.daemon.waitQuiet(ctx); err != nil {
			return sample{}, err
		}
		c, err := a.daemon.costOf(ctx, "grep", "-rc", " 0$", tree)
		return sample{rate: float64(files) / c.wall.Seconds()}, err
	}
}
