// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"scoutfs/bench"
)

// largePart needs 55 GB of disk, so it runs only if it is asked for by name.
const largePart = "large"

// large measures what an administrator waits for in a volume of very many files.
func (f *figures) large(ctx context.Context) (err error) {
	files := f.size(45_000_000, 10_000)
	f.sizes("%s empty files, and three mounts on one host for the failover", files)
	f.part.Rounds = 1
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	d, err := f.newVolume()
	if err != nil {
		return err
	}
	undo.add(d.remove)
	if err := bench.MakeVolume(d.meta, d.data, nil, max(bench.ScratchMeta, int64(files)*1200&^(1<<20-1)),
		bench.ScratchData); err != nil {
		return err
	}
	if err := populate(ctx, d, files); err != nil {
		return err
	}
	if err := f.largeCommands(ctx, d, files); err != nil {
		return err
	}
	return f.largeFailover(ctx, d)
}

// largeRow adds a time, which should stay below limit seconds.
func (f *figures) largeRow(what, detail string, took time.Duration, limit float64) {
	f.Progress(fmt.Sprintf("  large, %s: %v; %s", what, took, detail))
	f.most("large, "+what, bench.Number(took.Seconds())+" s", detail, took.Seconds(), limit, " s").plain(what, "s")
}

func (f *figures) largeCommands(ctx context.Context, d *daemon, files int) (err error) {
	start := time.Now()
	if err := d.mount(ctx, 0); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.umount()) }()
	f.largeRow("mount", "", time.Since(start), 2)
	target := filepath.Join(filepath.Dir(d.meta), "archive")
	if err := os.Mkdir(target, 0o700); err != nil {
		return err
	}
	if err := runCommand(ctx, f.Scoutfs, "archive", "init", "--to", target, d.dir); err != nil {
		return err
	}
	for _, c := range []struct {
		command string
		goal    float64 // µs for each file
	}{{"find", 3}, {"check --online", 15}, {"archive dump", 15}} {
		used, err := d.coldCost(ctx, f.Scoutfs, append(strings.Fields(c.command), d.dir)...)
		if err != nil {
			return err
		}
		detail := fmt.Sprintf("%s s of CPU, %s MiB", bench.Number(used.cpu.Seconds()), bench.Number(used.peak))
		f.largeRow("`"+c.command+"`", detail, used.wall, 1+c.goal*float64(files)/1e6)
	}
	return nil
}

// largeFailover gives the volume three members, and kills their leader.
func (f *figures) largeFailover(ctx context.Context, d *daemon) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	net, err := newNetwork(ctx, &undo, 3)
	if err != nil {
		return err
	}
	argv := []string{f.Scoutfs, "change-quorum-config", "-F", d.meta}
	for slot, addr := range net.addrs {
		argv = append(argv, "-Q", fmt.Sprintf("%d,%s,%d", slot, addr.Addr(), addr.Port()))
	}
	nodes, err := d.members(net, &death{})
	if err := errors.Join(err, runCommand(ctx, argv...)); err != nil {
		return err
	}
	undo.add(func() error { return atOnce(nodes, (*daemon).umount) })
	if err := atOnce(nodes, func(d *daemon) error { return d.mount(ctx, 0) }); err != nil {
		return err
	}
	waitIdle(ctx)
	at := slices.IndexFunc(nodes, (*daemon).leads)
	if at < 0 {
		return errors.New("no mount to kill")
	}
	took, err := killOne(ctx, net, nodes, at, false, "locked")
	if err != nil {
		return err
	}
	f.largeRow("failover", "", took, 1)
	return nodes[at].mount(ctx, 0)
}
