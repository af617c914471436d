// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"scoutfs/bench"
)

// cluster measures two mounts of one volume while a third one runs the server.
func (f *figures) cluster(ctx context.Context) error {
	server, err := f.newVolume()
	if err != nil {
		return err
	}
	nodes := []*daemon{server}
	for cpu := range 2 {
		d, err := server.peer(fmt.Sprint("mnt", cpu))
		if err != nil {
			return err
		}
		nodes = append(nodes, d)
	}
	for _, d := range nodes {
		if err := d.mount(ctx, 0); err != nil {
			return err
		}
	}
	err = errors.Join(f.scaling(ctx, server, nodes[1:]), f.contended(ctx, nodes[1:]))
	for _, d := range []*daemon{nodes[1], nodes[2], server} {
		err = errors.Join(err, d.umount())
	}
	if err := errors.Join(err, server.remove()); err != nil {
		return err
	}
	return f.keyCost(ctx)
}

// scaling compares two mounts that create files in separate directories, each with its program on
// one core, with one of them.
func (f *figures) scaling(ctx context.Context, server *daemon, nodes []*daemon) error {
	files := f.size(20000, 1000)
	f.sizes("%s files for each mount in separate directories", files)
	round := 0
	create := func(cpu int) side {
		return func(ctx context.Context) (sample, error) {
			dir := filepath.Join(nodes[cpu].dir, fmt.Sprintf("round%d.%d", round, cpu))
			if err := os.Mkdir(dir, 0o755); err != nil {
				return sample{}, err
			}
			return f.self([]string{"taskset", "-c", strconv.Itoa(cpu)}, "--name=create", "--ioengine=path",
				"--op=create", "--directory="+dir, fmt.Sprint("--nrfiles=", files))(ctx)
		}
	}
	for cpu, d := range nodes {
		if err := d.pin(strconv.Itoa(cpu)); err != nil {
			return err
		}
	}
	one := func(ctx context.Context) (sample, error) {
		round++
		return create(0)(ctx)
	}
	both := func(ctx context.Context) (sample, error) {
		round++
		var s [2]sample
		errs := make(chan error)
		for cpu := range s {
			go func() {
				var err error
				s[cpu], err = create(cpu)(ctx)
				errs <- err
			}()
		}
		err := errors.Join(<-errs, <-errs)
		s[0].rate += s[1].rate
		return s[0], err
	}
	before, err := server.cpuTime()
	if err != nil {
		return err
	}
	s, err := f.interleave(ctx, "cluster, create in separate directories", 1, both, one)
	if err != nil {
		return err
	}
	after, err := server.cpuTime()
	if err != nil {
		return err
	}
	rates := [2]float64{median(s[0], rateOf), median(s[1], rateOf)}
	what := fmt.Sprintf("cluster, creates of two mounts on a core each against one (server: %.1f us each)",
		float64((after-before).Microseconds())/float64(3*files*f.Rounds))
	f.least(what, bench.Number(rates[0])+"/s", bench.Number(rates[1])+"/s", rates[0]/rates[1], 1.6, "").
		ratio("two mounts create files in separate directories, on one core each", "the rate of one mount",
			"/s", each(s[0], rateOf), each(s[1], rateOf))
	return nil
}

// contended compares alternating creates of two mounts in one directory with the sum of their
// steps: a commit and a new transaction, and four lock messages.
func (f *figures) contended(ctx context.Context, nodes []*daemon) error {
	turns, slices := f.size(40, 4), 5
	f.sizes("%s files in the shared directory", turns*slices)
	for _, d := range nodes {
		if err := d.pin("0-1"); err != nil {
			return err
		}
	}
	n := 0
	create := func(d *daemon, dir string) (*os.File, error) {
		n++
		return os.OpenFile(filepath.Join(d.dir, dir, fmt.Sprint("f", n)), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	}
	for _, dir := range []string{"shared", "own"} {
		if err := os.Mkdir(filepath.Join(nodes[0].dir, dir), 0o755); err != nil {
			return err
		}
	}
	inTurn := func(i int) error {
		x, err := create(nodes[i%2], "shared")
		if err == nil {
			err = x.Close()
		}
		return err
	}
	committed := func(int) error {
		x, err := create(nodes[0], "own")
		if err == nil {
			err = errors.Join(x.Close(), syncAll(nodes[0].dir))
		}
		return err
	}
	s, err := f.interleave(ctx, "cluster, creates in one directory", slices,
		func(context.Context) (sample, error) { return timed(turns, inTurn) },
		func(context.Context) (sample, error) { return timed(turns, committed) },
		func(context.Context) (sample, error) { return pingPong(turns) })
	if err != nil {
		return err
	}
	ours, commit, ping := median(s[0], latOf), median(s[1], latOf), median(s[2], latOf)
	f.most("cluster, create in a directory that mounts use in turn, against commit + lock messages",
		bench.Number(ours)+" us", bench.Number(commit)+" + "+bench.Number(2*ping)+" us", ours/(commit+2*ping), 1.5, "").
		ratio("two mounts take turns to create a file in one directory",
			"the time of one commit and four lock messages", " µs",
			each(s[0], latOf), added(s[1], s[2], 2, latOf))
	return nil
}

// timed is the mean time of a step.
func timed(turns int, step func(i int) error) (sample, error) {
	start := time.Now()
	for i := range turns {
		if err := step(i); err != nil {
			return sample{}, err
		}
	}
	each := time.Since(start) / time.Duration(turns)
	return sample{rate: 1 / each.Seconds(), lat: float64(each.Nanoseconds()) / 1e3}, nil
}

// pingPong is the time of a message of a lock's size and its answer by TCP.
func pingPong(turns int) (sample, error) {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		return sample{}, err
	}
	defer l.Close()
	go func() {
		if c, err := l.Accept(); err == nil {
			_, _ = io.Copy(c, c)
			c.Close()
		}
	}()
	c, err := net.Dial("tcp4", l.Addr().String())
	if err != nil {
		return sample{}, err
	}
	defer c.Close()
	msg := make([]byte, 80)
	return timed(turns, func(int) error {
		if _, err := c.Write(msg); err != nil {
			return err
		}
		_, err := io.ReadFull(c, msg)
		return err
	})
}
