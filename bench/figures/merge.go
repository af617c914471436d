// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"scoutfs/bench"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/volume"
)

// merge fills a volume while its log trees are merged again and again. It compares the rate of
// creates afterwards with that at the beginning, and single creates during merges with those
// without a merge.
func (f *figures) merge(ctx context.Context) error {
	a := aging{part: f.size(500_000, 20_000), perMerge: f.size(50_000, 10_000)}
	files := f.size(10_000_000, 200_000)
	j := bench.DefaultJob()
	j.Directory = f.dir
	v, err := bench.NewScratchVolume(ctx, &j)
	if err != nil {
		return err
	}
	a.m = v.Mount
	fresh, aged, err := a.run(ctx, files, f.Progress)
	if err = errors.Join(err, v.Close()); err != nil {
		return err
	}
	f.sizes("%s files, and %s merges", files, int(a.ended))
	f.part.Rounds = 1
	f.least(fmt.Sprintf("merge, creates after %d files and %d merges against those on a new volume", files, a.ended),
		bench.Number(aged)+"/s", bench.Number(fresh)+"/s", aged/fresh, 0.8, "").
		ratio("create, after all merges", "the rate on the new volume", "/s", []float64{aged}, []float64{fresh})
	idle, busy := a.lat[0].Percentile(99), a.lat[1].Percentile(99)
	f.most("merge, 99th percentile of creates during merges against others",
		bench.Number(us(busy))+" us", bench.Number(us(idle))+" us", us(busy)/us(idle), 2, "").
		ratio("99th percentile of the time of a create during a merge", "the percentile without a merge", " µs",
			[]float64{us(busy)}, []float64{us(idle)})
	return nil
}

func us(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1e3 }

// aging is a volume that is being filled.
type aging struct {
	m        *mount.Mount
	part     int // files between two lines of progress
	perMerge int // the least number of files between the starts of merges

	dir     format.Ino
	made    atomic.Int64
	lat     [2]bench.Histogram // the latencies without and with a merge under way
	merging atomic.Int32       // 1 during a merge
	ended   uint64             // merges
}

// run makes the first and the last part without merges and those in between with merges, and
// returns the rates of the first and the last.
func (a *aging) run(ctx context.Context, files int, progress func(string)) (fresh, aged float64, err error) {
	if fresh, err = a.fill(ctx); err != nil {
		return 0, 0, err
	}
	progress(fmt.Sprintf("  merge, %s/s on a new volume", bench.Number(fresh)))
	watching, stop := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		a.watch(watching)
	}()
	for err == nil && int(a.made.Load()) < files {
		var rate float64
		rate, err = a.fill(ctx)
		progress(fmt.Sprintf("  merge, %d files, %s/s, %d merges", a.made.Load(), bench.Number(rate),
			a.m.Counters()["log_merge_complete"]))
	}
	stop()
	<-ended
	for err == nil && a.underWay() > 0 {
		time.Sleep(10 * time.Millisecond)
		err = ctx.Err()
	}
	if err != nil {
		return 0, 0, err
	}
	a.ended = a.m.Counters()["log_merge_complete"]
	aged, err = a.fill(ctx)
	return fresh, aged, err
}

// fill makes one more part of the files, commits, and returns the rate.
func (a *aging) fill(ctx context.Context) (rate float64, err error) {
	const perDir = 10000
	c, v, start := &volume.Caller{}, a.m.Volume(), time.Now()
	for range a.part {
		i := int(a.made.Add(1) - 1)
		if i%perDir == 0 {
			d, err := v.Mkdir(c, format.RootIno, strconv.Itoa(i/perDir), 0o755)
			if err != nil {
				return 0, err
			}
			a.dir = d.Ino
		}
		merging, began := a.merging.Load(), time.Now()
		x, err := v.Create(c, a.dir, strconv.Itoa(i), 0o644)
		if err != nil {
			return 0, fmt.Errorf("create %d: %w", i, err)
		}
		v.Forget(x.Ino, 1)
		a.lat[merging].Add(time.Since(began), 1)
	}
	if err := v.Commit(c); err != nil {
		return 0, err
	}
	return float64(a.part) / time.Since(start).Seconds(), ctx.Err()
}

// underWay is how many merges are running.
func (a *aging) underWay() uint64 {
	n := a.m.Counters()
	return n["log_merge_start"] - n["log_merge_complete"]
}

// watch records whether a merge is running, and triggers the next one soon.
func (a *aging) watch(ctx context.Context) {
	defer a.merging.Store(0)
	force := a.m.Status().Find("debugfs/trigger/log_merge_force_finalize_ours")
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for last := int64(0); ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		n := a.underWay()
		a.merging.Store(int32(min(n, 1)))
		if made := a.made.Load(); n == 0 && made-last >= int64(a.perMerge) {
			last = made
			_ = force.Write([]byte("1"))
		}
	}
}
