// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"scoutfs/bench"
)

// keyCost compares a lock handover on a volume with a cluster key with one on a volume without. Two
// mounts take turns to create a file in one directory, while a third one runs the server.
func (f *figures) keyCost(ctx context.Context) (err error) {
	turns := f.size(40, 4)
	var sides []side
	for _, action := range []string{"on", "off"} {
		nodes, startErr := f.keyCluster(ctx, action)
		defer func() { err = errors.Join(err, stopKeyCluster(nodes)) }()
		if startErr != nil {
			return startErr
		}
		files := 0
		sides = append(sides, func(context.Context) (sample, error) {
			return timed(turns, func(i int) error {
				files++
				return os.WriteFile(filepath.Join(nodes[1+i%2].dir, fmt.Sprint("f", files)), nil, 0o644)
			})
		})
	}
	s, err := f.interleave(ctx, "cluster, lock handover with and without the key", 10, sides...)
	if err != nil {
		return err
	}
	with, without := median(s[0], latOf), median(s[1], latOf)
	f.most("cluster, lock handover with the cluster key against one without",
		bench.Number(with)+" us", bench.Number(without)+" us", with/without, 1.1, "").
		ratio("a lock handover between two mounts with the cluster key", "the time without the key", " µs",
			each(s[0], latOf), each(s[1], latOf))
	return nil
}

// keyCluster mounts a new volume three times, after that action of the command cluster-key. It
// returns the mounts that have started also after an error, the server's first.
func (f *figures) keyCluster(ctx context.Context, action string) (nodes []*daemon, err error) {
	server, err := f.newVolume()
	if err != nil {
		return nil, err
	}
	out, err := exec.CommandContext(ctx, f.Scoutfs, "cluster-key", action, "--offline", server.meta).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("cluster-key: %w: %s", err, out)
	}
	for i := range 3 {
		d := server
		if i > 0 {
			if d, err = server.peer(fmt.Sprint("mnt", i)); err != nil {
				return nodes, err
			}
		}
		if err := d.mount(ctx, 0); err != nil {
			return nodes, err
		}
		nodes = append(nodes, d)
	}
	return nodes, nil
}

func stopKeyCluster(nodes []*daemon) (err error) {
	if len(nodes) == 0 {
		return nil
	}
	for _, d := range nodes[1:] {
		err = errors.Join(err, d.umount())
	}
	return errors.Join(err, nodes[0].umount(), nodes[0].remove())
}
