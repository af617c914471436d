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

	"golang.org/x/sys/unix"
)

// archiverScan measures the work of the archiver that looks at all files. Each file has a copy.
func (f *figures) archiverScan(ctx context.Context) error {
	files := f.size(1_000_000, 10_000)
	f.sizes("%s archived files of 1 byte, and one destination", files)
	f.part.Rounds = 1
	return f.withArchiver(ctx, 0, func(a *archiver) error {
		var dumps [2]cost
		for i, span := range [][2]int{{0, files / 10}, {files / 10, files}} {
			err := a.archiveFiles(ctx, span[0], span[1])
			if err == nil {
				dumps[i], err = a.costOf(ctx, "dump")
			}
			if err != nil {
				return err
			}
		}
		each, growth := us(dumps[1].cpu)/float64(files), dumps[1].peak/dumps[0].peak
		f.most("dump, CPU for each inode", bench.Number(each)+" us", "", each, 15, " us").
			plain("CPU time of a dump for each inode, with the daemon", "µs")
		f.most("dump, memory", bench.Number(dumps[1].peak)+" MiB", "", dumps[1].peak, 256, " MiB").
			plain("greatest memory of a dump", "MiB")
		// The buffers of a dump fill up with the first half million files.
		f.most("dump, growth of the memory", bench.Number(dumps[1].peak)+" MiB", bench.Number(dumps[0].peak)+" MiB",
			growth, 2.6, "").
			plain("the same, against a tenth of the files", "times")
		if err := runCommand(ctx, "sed", "-i", `s/^min_age = .*/min_age = "0"/`, a.policyFile()); err != nil {
			return err
		}
		pass, err := a.costOf(ctx, "run", "--once")
		if err != nil {
			return err
		}
		each = us(pass.cpu) / float64(files)
		f.most("pass after a change of the policy, CPU for each inode", bench.Number(each)+" us", "", each, 25, " us").
			plain("CPU time for each inode after a change of the policy, with the daemon", "µs")
		wait, err := a.firstRelease(ctx)
		f.most("from ENOSPC to the first release", bench.Number(wait.Seconds())+" s", "", wait.Seconds(), 2, " s").
			plain("from ENOSPC until the space of the first released file can be used", "s")
		return err
	})
}

func (a *archiver) policyFile() string { return a.dir + "/.scoutfs-archive/policy.toml" }

// archiveFiles makes the files with the numbers from first up to, and without, end. The second run
// finds the files that the first has marked.
func (a *archiver) archiveFiles(ctx context.Context, first, end int) error {
	a.Progress(fmt.Sprintf("  archive %d files", end-first))
	for i := first; i < end; i++ {
		dir := filepath.Join(a.dir, fmt.Sprint("dir", i/1000))
		if i%1000 == 0 {
			if err := errors.Join(ctx.Err(), os.Mkdir(dir, 0o755)); err != nil {
				return err
			}
		}
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), []byte{1}, 0o644); err != nil {
			return err
		}
	}
	for range 2 {
		if err := runCommand(ctx, a.Scoutfs, "archive", "run", "--now", a.dir); err != nil {
			return err
		}
	}
	return a.daemon.waitQuiet(ctx)
}

// cost is what a command has used.
type cost struct {
	cpu  time.Duration // includes the CPU time of the daemon
	peak float64       // MiB
	wall time.Duration
}

func (a *archiver) costOf(ctx context.Context, args ...string) (cost, error) {
	return a.daemon.costOf(ctx, a.Scoutfs, append(append([]string{"archive"}, args...), a.dir)...)
}

// costOf runs a command that uses the mount, and discards its output.
func (d *daemon) costOf(ctx context.Context, name string, args ...string) (c cost, _ error) {
	before, err := d.cpuTime()
	if err != nil {
		return c, err
	}
	var out bytes.Buffer
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stderr = &out
	start := time.Now()
	if err := cmd.Start(); err != nil {
		return c, err
	}
	// The rusage of a child has the memory of this process, if that is more.
	for n, err := 0.0, error(nil); err == nil; n, err = peakResident(cmd.Process.Pid) {
		c.peak = max(c.peak, n)
		time.Sleep(5 * time.Millisecond)
	}
	if err := cmd.Wait(); err != nil {
		return c, fmt.Errorf("%v: %w: %s", cmd, err, bytes.TrimSpace(out.Bytes()))
	}
	c.wall = time.Since(start)
	after, err := d.cpuTime()
	c.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime() + after - before
	return c, err
}

// firstRelease fills the volume beside an idle agent, and returns when there is space again.
func (a *archiver) firstRelease(ctx context.Context) (_ time.Duration, err error) {
	agent := exec.CommandContext(ctx, a.Scoutfs, "archive", "run", a.dir)
	if err := agent.Start(); err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, agent.Process.Signal(os.Interrupt), agent.Wait()) }()
	filler, err := os.Create(filepath.Join(a.dir, "filler"))
	if err != nil {
		return 0, err
	}
	defer filler.Close()
	waitIdle(ctx)
	fd := int(filler.Fd())
	if err := unix.Fallocate(fd, 0, 0, bench.ScratchData); err != unix.ENOSPC {
		return 0, fmt.Errorf("fill %s: got %v instead of ENOSPC", a.dir, err)
	}
	for start := time.Now(); time.Since(start) < 10*time.Minute && ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		if err := unix.Fallocate(fd, 0, bench.ScratchData, 4096); err != unix.ENOSPC {
			return time.Since(start), err
		}
	}
	return 0, errors.Join(ctx.Err(), fmt.Errorf("the agent of %s releases nothing", a.dir))
}
