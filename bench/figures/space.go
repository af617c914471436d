// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"scoutfs/bench"
	"scoutfs/mount/mountstate"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/volume"
)

// space fills and empties a volume again and again, and mounts one whose mounts have all died.
func (f *figures) space(ctx context.Context) error {
	if err := f.refills(ctx); err != nil {
		return err
	}
	return f.afterCrash(ctx)
}

// refills compares a volume that is filled for the eighth to tenth time with new ones,
// alternately, so that other load of the machine slows down both. New ones have nothing to merge,
// so the old one has completed its merges, too.
func (f *figures) refills(ctx context.Context) (err error) {
	const rounds, compared = 10, 3
	old, young := f.newRefill("old"), f.newRefill("new")
	f.sizes("each filling has %s small files and %s MiB of data", old.files, int(old.size>>20))
	f.part.Rounds = compared
	defer func() { err = errors.Join(err, old.v.Close(), young.v.Close()) }()
	if err := errors.Join(old.make(ctx), young.make(ctx)); err != nil {
		return err
	}
	before, err := old.free()
	if err != nil {
		return err
	}
	// The file system below must have allocated what the new volumes write.
	if _, err = young.fill(ctx); err == nil {
		err = young.close(ctx)
	}
	if err != nil {
		return err
	}
	var after freeSpace
	var creates, writes []float64 // old against new
	for i := range rounds {
		var theirs rates
		if i >= rounds-compared {
			if err := young.make(ctx); err != nil {
				return err
			}
			if theirs, err = young.fill(ctx); err == nil {
				err = young.close(ctx)
			}
			if err != nil {
				return fmt.Errorf("new volume: %w", err)
			}
		}
		ours, err := old.fill(ctx)
		if err == nil {
			after, err = old.empty(ctx, before, i >= rounds-compared-1)
		}
		if err != nil {
			return fmt.Errorf("filling %d: %w", i+1, err)
		}
		f.Progress(fmt.Sprintf("  space, filling %d: %s, then free: %d of %d metadata and %d of %d data blocks",
			i+1, ours, after.meta, before.meta, after.data, before.data))
		if theirs != (rates{}) {
			f.Progress("  space, new volume: " + theirs.String())
			creates, writes = append(creates, ours.creates/theirs.creates), append(writes, ours.writes/theirs.writes)
		}
	}
	ratio := func(what string, list []float64) {
		slices.Sort(list)
		f.least("space, "+what+" in the last three of ten fillings against new volumes",
			bench.Number(list[0])+" to "+bench.Number(list[compared-1]), "1", list[compared/2], 0.9, "").
			plain(what+" in the last three of ten fillings", "times the rate on a new volume", list...)
	}
	ratio("creates", creates)
	ratio("writes", writes)
	f.least("space, free metadata after ten fillings against before", fmt.Sprint(after.meta), fmt.Sprint(before.meta),
		float64(after.meta)/float64(before.meta), 0.9, "").
		plain("free metadata blocks after ten fillings", "times those of the new volume")
	f.least("space, free data after ten fillings against before", fmt.Sprint(after.data), fmt.Sprint(before.data),
		float64(after.data)/float64(before.data), 0.9, "").
		plain("free data blocks after ten fillings", "times those of the new volume")
	return nil
}

// close unmounts the volume, so that it uses no CPU time any more.
func (r *refill) close(ctx context.Context) error {
	m := r.v.Mount
	r.v.Mount = nil
	return m.Close(ctx)
}

// freeSpace is the free space of both devices.
type freeSpace struct{ meta, data uint64 }

// refill is a volume that is filled and emptied.
type refill struct {
	v     *bench.ScratchVolume
	size  int64 // bytes of the data device
	files int   // small ones of each filling
	dirs  []format.Ino
	big   int // files that fill the data device
}

// rates are files and MiB a second.
type rates struct{ creates, writes float64 }

func (r rates) String() string {
	return bench.Number(r.creates) + " creates/s, " + bench.Number(r.writes) + " MiB/s"
}

func (f *figures) newRefill(name string) *refill {
	return &refill{
		v: &bench.ScratchVolume{Dir: filepath.Join(f.dir, name)}, size: int64(f.size(2048, 256)) << 20,
		files: f.size(100_000, 5000),
	}
}

// make mounts a new volume on the same files.
func (r *refill) make(ctx context.Context) error {
	meta, data := filepath.Join(r.v.Dir, "meta"), filepath.Join(r.v.Dir, "data")
	if _, err := os.Stat(data); err != nil {
		if err := errors.Join(os.MkdirAll(r.v.Dir, 0o755),
			bench.Layout(&bench.Job{Filename: data, Size: r.size})); err != nil {
			return err
		}
	}
	j := bench.DefaultJob()
	return errors.Join(bench.MakeVolume(meta, data, nil, bench.ScratchMeta, r.size),
		r.v.MountLeader(ctx, &j, meta, data))
}

const (
	refillDir = 10000   // small files of a directory
	refillBig = 1 << 28 // bytes of a big file
)

func (r *refill) free() (free freeSpace, err error) {
	list, err := r.v.Mount.Volume().AllocDetail(&volume.Caller{})
	for _, e := range list {
		if e.Meta {
			free.meta += e.Blocks
		} else {
			free.data += e.Blocks
		}
	}
	return free, err
}

// fill makes small files, then writes big ones until no space is left.
func (r *refill) fill(ctx context.Context) (got rates, err error) {
	c, v, began := &volume.Caller{}, r.v.Mount.Volume(), time.Now()
	r.dirs, r.big = r.dirs[:0], 0
	for i := range r.files {
		if i%refillDir == 0 {
			d, err := v.Mkdir(c, format.RootIno, "dir"+strconv.Itoa(i/refillDir), 0o755)
			if err != nil {
				return got, err
			}
			r.dirs = append(r.dirs, d.Ino)
		}
		a, err := v.Create(c, r.dirs[i/refillDir], strconv.Itoa(i), 0o644)
		if err != nil {
			return got, err
		}
		v.Forget(a.Ino, 1)
	}
	if err := v.Commit(c); err != nil {
		return got, err
	}
	got.creates = float64(r.files) / time.Since(began).Seconds()
	began = time.Now()
	written := int64(0)
	for ; err == nil && ctx.Err() == nil; r.big++ {
		var n int64
		n, err = r.write(c)
		written += n
	}
	if !errors.Is(err, syscall.ENOSPC) {
		return got, errors.Join(err, ctx.Err())
	}
	err = v.Commit(c)
	got.writes = float64(written>>20) / time.Since(began).Seconds()
	return got, err
}

// write makes one big file.
func (r *refill) write(c *volume.Caller) (size int64, err error) {
	v, buf := r.v.Mount.Volume(), block.AlignedBuf(1<<20)
	defer block.FreeBuf(buf)
	a, err := v.Create(c, format.RootIno, "big"+strconv.Itoa(r.big), 0o644)
	if err != nil {
		return 0, err
	}
	defer v.Forget(a.Ino, 1)
	for size < refillBig && err == nil {
		var n int
		n, _, err = v.Write(c, a.Ino, size, buf, 0)
		size += int64(n)
	}
	return size, err
}

// empty removes all files and waits until the data blocks are free. If merge is set, it also
// triggers log merges and waits until their blocks are free, or no more blocks become free.
func (r *refill) empty(ctx context.Context, before freeSpace, merge bool) (free freeSpace, err error) {
	c, v := &volume.Caller{}, r.v.Mount.Volume()
	for i := range r.big {
		if err := v.Unlink(c, format.RootIno, "big"+strconv.Itoa(i)); err != nil {
			return free, err
		}
	}
	for i := range r.files {
		if err := v.Unlink(c, r.dirs[i/refillDir], strconv.Itoa(i)); err != nil {
			return free, err
		}
	}
	for i, d := range r.dirs {
		if err := v.Rmdir(c, format.RootIno, "dir"+strconv.Itoa(i)); err != nil {
			return free, err
		}
		v.Forget(d, 1)
	}
	force := r.v.Mount.Status().Find("debugfs/trigger/log_merge_force_finalize_ours")
	for changed := time.Now(); time.Since(changed) < 15*time.Second; {
		n := r.v.Mount.Counters()
		if merge && n["log_merge_start"] == n["log_merge_complete"] {
			_ = force.Write([]byte("1"))
		}
		if err := errors.Join(v.Commit(c), ctx.Err()); err != nil {
			return free, err
		}
		now, err := r.free()
		if err != nil {
			return free, err
		}
		if now.meta > free.meta || now.data > free.data {
			free, changed = now, time.Now()
		}
		if free.data == before.data && (!merge || free.meta+64 >= before.meta) {
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	return free, nil
}

// afterCrash measures how long the first mount takes after all mounts of a volume
// died, each with a log tree, until it has made a file.
func (f *figures) afterCrash(ctx context.Context) (err error) {
	const metaSize, dataSize = 256 << 30, 1 << 40 // sparse, and large enough that space never runs low
	mounts, files := f.size(100, 5), f.size(1000, 10)
	f.sizes("%s mounts crash, with %s files each", mounts, files)
	f.Progress(fmt.Sprintf("  space, %d mounts die", mounts))
	j := bench.DefaultJob()
	j.Budget, j.NoRing = 8<<20, true
	v := &bench.ScratchVolume{Dir: filepath.Join(f.dir, "crash")}
	meta, data := filepath.Join(v.Dir, "meta"), filepath.Join(v.Dir, "data")
	if err := errors.Join(os.Mkdir(v.Dir, 0o755), bench.MakeVolume(meta, data, nil, metaSize, dataSize),
		v.MountLeader(ctx, &j, meta, data)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, v.Close()) }()
	all, errs := make([]*mount.Mount, mounts), make([]error, mounts)
	all[0] = v.Mount
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() {
			if i > 0 {
				all[i], errs[i] = v.MountSlot(ctx, &j, meta, data, mountstate.NoSlot)
			}
			if errs[i] == nil {
				errs[i] = litter(all[i].Volume(), "mount"+strconv.Itoa(i), files)
			}
		})
	}
	wg.Wait()
	for _, m := range all {
		if m != nil {
			m.Abort()
		}
	}
	if err := errors.Join(errs...); err != nil {
		v.Mount = nil
		return err
	}
	began := time.Now()
	if err := v.MountLeader(ctx, &j, meta, data); err != nil {
		return err
	}
	opened := time.Since(began)
	if err := litter(v.Mount.Volume(), "after", 1); err != nil {
		return err
	}
	took := time.Since(began)
	f.most(fmt.Sprintf("space, mount and first commit after a crash with %d log trees", mounts),
		bench.Number(took.Seconds())+" s",
		"mounted after "+bench.Number(opened.Seconds())+" s", took.Seconds(), 5, " s").
		plain("mount and first commit after all mounts have crashed", "s")
	return nil
}

// litter makes files in a new directory and commits them.
func litter(v *volume.Volume, dir string, files int) error {
	c := &volume.Caller{}
	d, err := v.Mkdir(c, format.RootIno, dir, 0o755)
	for i := 0; i < files && err == nil; i++ {
		var a volume.Attr
		if a, err = v.Create(c, d.Ino, strconv.Itoa(i), 0o644); err == nil {
			v.Forget(a.Ino, 1)
		}
	}
	if err != nil {
		return err
	}
	return v.Commit(c)
}
