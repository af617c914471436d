// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// slowCluster mounts a new volume so many times, on devices with latency: 0.2 ms, unless flags for
// the command slowdisk say otherwise. The first mount leads. The volume is checked at the end.
func (f *figures) slowCluster(ctx context.Context, undo *cleanups, mounts int, flags ...string) ([]*daemon, error) {
	leader, err := f.newVolume()
	if err != nil {
		return nil, err
	}
	home := filepath.Dir(leader.meta)
	undo.add(func() error { return os.RemoveAll(home) })
	if leader, _, err = f.onSlowDisks(ctx, undo, *leader, flags...); err != nil {
		return nil, err
	}
	var all []*daemon
	for i := range mounts {
		d := *leader
		d.dir, d.run, d.client = filepath.Join(home, fmt.Sprint("mnt", i)), filepath.Join(home,
			fmt.Sprint("run", i)), i > 0
		d.flags = []string{"--run-dir=" + d.run}
		if err := os.Mkdir(d.dir, 0o755); err != nil {
			return nil, err
		}
		if err := d.mount(ctx, 0); err != nil {
			return nil, err
		}
		undo.add(d.umount)
		all = append(all, &d)
	}
	return all, nil
}

// onSlowDisks is onLoops with the command slowdisk, which gets the flags, between the loop devices
// and the files. It also returns the directory that slowdisk serves.
func (f *figures) onSlowDisks(ctx context.Context, undo *cleanups, d daemon, flags ...string) (*daemon, string, error) {
	disks, err := f.serve(filepath.Join(filepath.Dir(d.meta), "slow"), "slowdisk", append(flags, d.meta, d.data)...)
	if err != nil {
		return nil, "", err
	}
	undo.add(disks.close)
	d.meta, d.data = filepath.Join(disks.dir, filepath.Base(d.meta)), filepath.Join(disks.dir, filepath.Base(d.data))
	slow, err := f.onLoops(ctx, undo, d)
	return slow, disks.dir, err
}

// statusFile is the path of a status file of a daemon that has a run directory of its own.
func (d *daemon) statusFile(name string) (string, error) {
	found, err := filepath.Glob(filepath.Join(d.run, "sysfs", "f.*", name))
	if err == nil && len(found) != 1 {
		err = fmt.Errorf("%d status files %s below %s", len(found), name, d.run)
	}
	if err != nil {
		return "", err
	}
	return found[0], nil
}

// counter returns a counter of a daemon that has a run directory of its own.
func (d *daemon) counter(name string) (int, error) {
	path, err := d.statusFile("counters/" + name)
	if err != nil {
		return 0, err
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

// commitsOf is the number of commits that the daemons have written.
func commitsOf(daemons []*daemon) (sum int, _ error) {
	for _, d := range daemons {
		n, err := d.counter("trans_commit_written")
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

// withOption runs fn while a mount option of the daemons has another value.
func withOption(daemons []*daemon, name, value string, fn func() error) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	for _, d := range daemons {
		path, err := d.statusFile("mount_options/" + name)
		if err != nil {
			return err
		}
		old, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		undo.add(func() error { return os.WriteFile(path, old, 0) })
		if err := os.WriteFile(path, []byte(value), 0); err != nil {
			return err
		}
	}
	return fn()
}
