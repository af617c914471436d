// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// failover measures how long the other mounts wait when one of three is killed: until one has
// created a file in a directory that the dead one had locked.
func (f *figures) failover(ctx context.Context) error {
	for _, c := range []struct {
		what   string
		apart  bool // as on different hosts: a fence agent has to confirm the death
		leader bool
		limit  float64 // seconds
	}{
		{"leader killed, on the same host", false, true, 1},
		{"client killed, on the same host", false, false, 1},
		{"leader killed, on another host, heartbeat timeout 2 s", true, true, 4},
	} {
		took, err := f.deaths(ctx, c.apart, c.leader)
		if err != nil {
			return err
		}
		slices.Sort(took)
		worst := took[len(took)-1].Seconds()
		f.most("failover, "+c.what+": next create, median and worst", number(took[len(took)/2].Seconds())+" s", number(worst)+" s", worst, c.limit, " s")
	}
	return nil
}

// deaths kills a mount in each round.
func (f *figures) deaths(ctx context.Context, apart, leader bool) (took []time.Duration, err error) {
	first, err := f.newCluster(3)
	if err != nil {
		return nil, err
	}
	nodes, err := first.members(3, apart)
	if err != nil {
		return nil, err
	}
	if apart {
		stop, err := first.fenced()
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, stop()) }()
	}
	defer func() { err = errors.Join(err, atOnce(nodes, (*daemon).umount), first.remove()) }()
	if err := atOnce(nodes, func(d *daemon) error { return d.mount(ctx, 0) }); err != nil {
		return nil, err
	}
	for n := range f.Rounds {
		waitIdle(ctx)
		at := slices.IndexFunc(nodes, func(d *daemon) bool { return d.leads() == leader })
		if at < 0 {
			return nil, errors.New("no mount to kill")
		}
		d, err := nodes[at].killed(nodes[(at+1)%len(nodes)], fmt.Sprint("locked", n))
		if err != nil {
			return nil, err
		}
		took = append(took, d)
		if err := nodes[at].mount(ctx, 0); err != nil {
			return nil, err
		}
	}
	return took, nil
}

// members are n mounts with quorum slots, d first.
func (d *daemon) members(n int, apart bool) (nodes []*daemon, err error) {
	d.run = filepath.Join(filepath.Dir(d.meta), "run")
	d.options = ",quorum_heartbeat_timeout_ms=2000"
	for slot := range n {
		m := *d
		m.slot = slot
		if slot > 0 {
			m.dir = fmt.Sprint(d.dir, slot)
			err = errors.Join(err, os.Mkdir(m.dir, 0o755))
		}
		registry := filepath.Join(filepath.Dir(d.meta), "host0")
		if apart {
			registry = fmt.Sprint(registry[:len(registry)-1], slot)
		}
		m.flags = []string{"--run-dir=" + d.run, "--registry-dir=" + registry}
		nodes = append(nodes, &m)
	}
	return nodes, err
}

// atOnce does the same with all mounts in parallel, since a majority must be mounted.
func atOnce(nodes []*daemon, do func(d *daemon) error) (err error) {
	errs := make(chan error)
	for _, d := range nodes {
		go func() { errs <- do(d) }()
	}
	for range nodes {
		err = errors.Join(err, <-errs)
	}
	return err
}

// fenced runs the fence daemon for the mounts of a run directory, with an agent that
// reaches all their hosts.
func (d *daemon) fenced() (stop func() error, err error) {
	dir := filepath.Dir(d.meta)
	self, err := filepath.Abs(d.f.Scoutfs)
	if err != nil {
		return nil, err
	}
	agent, conf := filepath.Join(dir, "agent"), filepath.Join(dir, "conf")
	script := fmt.Sprintf("#!/bin/sh\nfor host in %s/host*; do %s fence --registry-dir $host && exit; done\nexit 1\n", dir, self)
	err = errors.Join(os.WriteFile(agent, []byte(script), 0o755),
		os.WriteFile(conf, []byte("SCOUTFS_FENCED_DELAY=0.5\nSCOUTFS_FENCED_RUN="+agent+"\n"), 0o644))
	if err != nil {
		return nil, err
	}
	c := exec.Command(self, "fenced", "--run-dir="+d.run)
	c.Env = append(os.Environ(), "SCOUTFS_FENCED_CONFIG_FILE="+conf)
	return func() error { return errors.Join(c.Process.Signal(syscall.SIGTERM), c.Wait()) }, c.Start()
}

// leads reports whether the mount runs the server.
func (d *daemon) leads() bool {
	records, _ := filepath.Glob(filepath.Join(d.run, "mounts", "*.json"))
	for _, path := range records {
		var r struct{ Dir, ID string }
		text, _ := os.ReadFile(path)
		if json.Unmarshal(text, &r) != nil || r.Dir != d.dir {
			continue
		}
		is, _ := os.ReadFile(filepath.Join(d.run, "sysfs", r.ID, "quorum", "is_leader"))
		return strings.TrimSpace(string(is)) == "1"
	}
	return false
}

// killed kills the mount and returns how long another one then needs to create a file in a
// directory that this one had locked.
func (d *daemon) killed(other *daemon, dir string) (time.Duration, error) {
	if err := os.Mkdir(filepath.Join(d.dir, dir), 0o755); err != nil {
		return 0, err
	}
	durable, err := os.Open(filepath.Join(d.dir, dir))
	if err != nil {
		return 0, err
	}
	if err := errors.Join(durable.Sync(), durable.Close()); err != nil {
		return 0, err
	}
	if err := os.WriteFile(filepath.Join(d.dir, dir, "old"), nil, 0o644); err != nil {
		return 0, err
	}
	start := time.Now()
	if err := syscall.Kill(d.pid, syscall.SIGKILL); err != nil {
		return 0, err
	}
	err = os.WriteFile(filepath.Join(other.dir, dir, "new"), nil, 0o644)
	return time.Since(start), err
}
