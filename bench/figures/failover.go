// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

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
	"sync"
	"syscall"
	"time"

	"scoutfs/bench"
)

// death is a way in which one of three mounts fails.
type death struct {
	what, title string  // the labels in the text table and on the page
	leader      bool    // the leader dies, otherwise a follower
	apart       bool    // each mount has a host of its own, so the others have no proof of the death
	lost        bool    // the host answers nothing any more
	supervised  bool    // the daemon has a supervisor, as a mount from fstab does
	options     string  // mount options that are not the default
	limit       float64 // seconds; doc/guide/fencing.md#plan-for-failures has the sums
}

var deaths = []death{
	{
		what: "leader killed, on the same host", title: "the leader's daemon is killed, all mounts on one host",
		leader: true, limit: 1,
	},
	{what: "client killed, on the same host", title: "a follower's daemon is killed, all mounts on one host", limit: 1},
	{
		what: "leader killed, on another host, supervised", title: "the leader's daemon is killed on another host",
		leader: true, apart: true, supervised: true, limit: 2,
	},
	{
		what: "client killed, on another host, supervised", title: "a follower's daemon is killed on another host",
		apart: true, supervised: true, limit: 2,
	},
	{
		what:   "leader killed, on another host, heartbeat timeout 2 s",
		title:  "the leader's daemon is killed unannounced, with `quorum_heartbeat_timeout_ms=2000`",
		leader: true, apart: true, options: ",quorum_heartbeat_timeout_ms=2000", limit: 4,
	},
	{
		what: "leader killed, on another host", title: "the leader's daemon is killed unannounced", leader: true,
		apart: true, limit: 12,
	},
	{
		what: "client killed, on another host", title: "a follower's daemon is killed unannounced",
		apart: true, limit: 20,
	},
	{what: "leader's host lost", title: "the leader's host is lost", leader: true, apart: true, lost: true, limit: 12},
	{what: "client's host lost", title: "a follower's host is lost", apart: true, lost: true, limit: 45},
}

// failover measures how long the other mounts wait when one of three dies: until both have
// created a file in a directory that the dead one had locked. Unannounced deaths only wait
// for timeouts, so they run at the same time, each in a cluster of its own.
func (f *figures) failover(ctx context.Context) error {
	f.sizes("three mounts with quorum slots, and one death in each round")
	took, errs := make([][]float64, len(deaths)), make([]error, len(deaths))
	var wg sync.WaitGroup
	for i, c := range deaths {
		f.Progress("  failover, " + c.what)
		run := func() {
			if took[i], errs[i] = f.repeatDeath(ctx, &c); errs[i] != nil {
				errs[i] = fmt.Errorf("%s: %w", c.what, errs[i])
			}
		}
		if c.apart && !c.supervised {
			wg.Go(run)
		} else {
			run()
		}
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	for i, c := range deaths {
		worst := slices.Max(took[i])
		f.most("failover, "+c.what+": next create, median and worst", bench.Number(middle(took[i]))+" s",
			bench.Number(worst)+" s",
			worst, c.limit, " s").
			plain(c.title, "s in the slowest round", took[i]...)
	}
	return nil
}

// repeatDeath kills a mount in each round, and returns the seconds that the others have waited.
func (f *figures) repeatDeath(ctx context.Context, c *death) (took []float64, err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	net, err := newNetwork(ctx, &undo, 3)
	if err != nil {
		return nil, err
	}
	first, err := f.newCluster(net.addrs, sparseData)
	if err != nil {
		return nil, err
	}
	undo.add(first.remove)
	nodes, err := first.members(net, c)
	if err != nil {
		return nil, err
	}
	if c.apart {
		stop, err := first.fenced()
		if err != nil {
			return nil, err
		}
		undo.add(stop)
	}
	undo.add(func() error { return atOnce(nodes, (*daemon).umount) })
	if err := atOnce(nodes, func(d *daemon) error { return d.mount(ctx, 0) }); err != nil {
		return nil, err
	}
	for n := range f.Rounds {
		waitIdle(ctx)
		if c.lost { // the delay depends on the phase of the lease renewals, which are 5 s apart
			time.Sleep(5 * time.Second * time.Duration(n) / time.Duration(f.Rounds))
		}
		at := slices.IndexFunc(nodes, func(d *daemon) bool { return d.leads() == c.leader })
		if at < 0 {
			return nil, errors.New("no mount to kill")
		}
		stop := func() {}
		if c.supervised {
			if stop, err = nodes[at].supervise(ctx); err != nil {
				return nil, err
			}
		}
		d, err := killOne(ctx, net, nodes, at, c.lost, fmt.Sprint("locked", n))
		stop()
		if err != nil {
			return nil, err
		}
		took = append(took, d.Seconds())
		if err := nodes[at].mount(ctx, 0); err != nil {
			return nil, err
		}
	}
	return took, nil
}

// members are the mounts of all hosts of the network, d first.
func (d *daemon) members(net *network, c *death) (nodes []*daemon, err error) {
	d.run, d.options = filepath.Join(filepath.Dir(d.meta), "run"), c.options
	for slot := range net.hosts {
		m := *d
		m.slot, m.enter = slot, net.hosts[slot].enter()
		if slot > 0 {
			m.dir = fmt.Sprint(d.dir, slot)
			err = errors.Join(err, os.Mkdir(m.dir, 0o755))
		}
		registry := "host0"
		if c.apart {
			registry = fmt.Sprint("host", slot)
		}
		m.flags = []string{"--run-dir=" + d.run, "--registry-dir=" + filepath.Join(filepath.Dir(d.meta), registry)}
		nodes = append(nodes, &m)
	}
	return nodes, err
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
	script := fmt.Sprintf("#!/bin/sh\nfor host in %s/host*; do %s fence --registry-dir $host && exit; done\nexit 1\n",
		dir, self)
	err = errors.Join(os.WriteFile(agent, []byte(script), 0o755),
		os.WriteFile(conf, []byte("SCOUTFS_FENCED_DELAY=1\nSCOUTFS_FENCED_RUN="+agent+"\n"), 0o644))
	if err != nil {
		return nil, err
	}
	c := exec.Command(self, "fenced", "--run-dir="+d.run)
	c.Env = append(os.Environ(), "SCOUTFS_FENCED_CONFIG_FILE="+conf)
	return func() error { return errors.Join(c.Process.Signal(syscall.SIGTERM), c.Wait()) }, c.Start()
}

// supervise starts the supervisor that systemd would run. Its attempt to mount again fails, since
// it gets no metadata device: the next round needs a daemon whose process is known.
func (d *daemon) supervise(ctx context.Context) (stop func(), err error) {
	argv := slices.Concat(d.enter,
		[]string{d.f.Scoutfs, "mount", "--supervise=" + d.id(), "-o", "metadev_path=" + d.meta + ".missing"},
		d.flags, []string{d.data, d.dir})
	c := exec.CommandContext(ctx, argv[0], argv[1:]...)
	if err := c.Start(); err != nil {
		return nil, err
	}
	waitIdle(ctx)
	return func() { _, _ = c.Process.Kill(), c.Wait() }, nil // it may have exited
}

// id returns the name of the mount's status tree, or "".
func (d *daemon) id() string {
	records, _ := filepath.Glob(filepath.Join(d.run, "mounts", "*.json"))
	for _, path := range records {
		var r struct{ Dir, ID string }
		if text, _ := os.ReadFile(path); json.Unmarshal(text, &r) == nil && r.Dir == d.dir {
			return r.ID
		}
	}
	return ""
}

// leads reports whether the mount runs the server.
func (d *daemon) leads() bool {
	is, _ := os.ReadFile(filepath.Join(d.run, "sysfs", d.id(), "quorum", "is_leader"))
	return strings.TrimSpace(string(is)) == "1"
}

// killOne kills the mount of a slot, and returns how long the other mounts then need to create a
// file each in a directory that it had locked. If the host is to be lost, its link goes down first,
// so that its kernel cannot close the connections.
func killOne(
	ctx context.Context, net *network, nodes []*daemon, slot int, lost bool, dir string,
) (time.Duration, error) {
	locked := filepath.Join(nodes[slot].dir, dir)
	if err := os.Mkdir(locked, 0o755); err != nil {
		return 0, err
	}
	if err := errors.Join(syncAll(locked), os.WriteFile(filepath.Join(locked, "old"), nil, 0o644)); err != nil {
		return 0, err
	}
	if lost {
		if err := net.setPort(ctx, slot, "down"); err != nil {
			return 0, err
		}
	}
	start := time.Now()
	if err := syscall.Kill(nodes[slot].pid, syscall.SIGKILL); err != nil {
		return 0, err
	}
	err := atOnce(slices.Delete(slices.Clone(nodes), slot, slot+1), func(d *daemon) error {
		return os.WriteFile(filepath.Join(d.dir, dir, fmt.Sprint("new", d.slot)), nil, 0o644)
	})
	took := time.Since(start)
	return took, errors.Join(err, net.setPort(ctx, slot, "up"))
}
