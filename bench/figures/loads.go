// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"

	"scoutfs/bench"

	"golang.org/x/sys/unix"
)

// load runs calls on the file system at root, and returns their rate. Its preparations do not
// count.
type load func(ctx context.Context, root string) (rate float64, err error)

// loads are the loads of the parts posix and growth, with their sizes.
type loads struct {
	scratch string
	daemons []*daemon
	files   int           // the number of files in a load on names
	mib     int           // the size of a data file
	runtime time.Duration // the duration of a load that repeats a call
}

func (f *figures) newLoads(daemons ...*daemon) *loads {
	l := &loads{f.dir, daemons, f.size(10000, 1000), f.size(512, 32), 700 * time.Millisecond}
	if f.Short {
		l.runtime = 200 * time.Millisecond
	}
	return l
}

// on makes a side of a load.
func (l *loads) on(root string, run load) side {
	return func(ctx context.Context) (sample, error) {
		rate, err := run(ctx, root)
		if err != nil {
			return sample{}, fmt.Errorf("on %s: %w", root, err)
		}
		return sample{rate: rate}, l.quiesce(ctx, root)
	}
}

// quiesce waits for writeback and for background work of the daemons, which would otherwise slow
// down the next side.
func (l *loads) quiesce(ctx context.Context, root string) error {
	err := syncAll(root)
	for _, d := range l.daemons {
		err = errors.Join(err, d.waitQuiet(ctx))
	}
	return err
}

// syncAll makes a whole file system durable. syncfs may not reach a FUSE server, the fsync does.
func syncAll(root string) error {
	return bench.WithFile(root, unix.O_RDONLY,
		func(fd int) error { return errors.Join(unix.Syncfs(fd), unix.Fsync(fd)) })
}

func writeAll(fd int, b []byte) error {
	for len(b) > 0 {
		n, err := unix.Write(fd, b)
		if err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

// measureRate returns the rate of the operations that fn does and counts.
func measureRate(fn func() (ops int, err error)) (float64, error) {
	start := time.Now()
	ops, err := fn()
	return float64(ops) / time.Since(start).Seconds(), err
}

// pinned is measureRate on one CPU, for the reason given at [figures.fuse].
func pinned(fn func() (ops int, err error)) (float64, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	all, cpu, err := allowedCPUs()
	if err != nil {
		return 0, err
	}
	var one unix.CPUSet
	one.Set(cpu)
	if err := unix.SchedSetaffinity(0, &one); err != nil {
		return 0, err
	}
	rate, err := measureRate(fn)
	return rate, errors.Join(err, unix.SchedSetaffinity(0, &all))
}

// allowedCPUs returns the CPUs on which the thread may run, and the first of them.
func allowedCPUs() (all unix.CPUSet, first int, err error) {
	if err := unix.SchedGetaffinity(0, &all); err != nil {
		return all, 0, fmt.Errorf("read the CPU affinity: %w", err)
	}
	for !all.IsSet(first) {
		first++
	}
	return all, first, nil
}

// fileNames are n names as the engines make them.
func fileNames(first, n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprintf("f%07d", first+i)
	}
	return names
}

// nameCall is a call on a name in an open directory.
type nameCall func(dir int, name string) error

func statAt(dir int, name string) error {
	var st unix.Stat_t
	return unix.Fstatat(dir, name, &st, unix.AT_SYMLINK_NOFOLLOW)
}

func unlinkAt(dir int, name string) error { return unix.Unlinkat(dir, name, 0) }

func createAt(data []byte) nameCall {
	return func(dir int, name string) error {
		fd, err := unix.Openat(dir, name, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY|unix.O_CLOEXEC, 0o644)
		if err != nil {
			return err
		}
		return errors.Join(writeAll(fd, data), unix.Close(fd))
	}
}

func callEach(dir string, names []string, call nameCall) error {
	return bench.WithFile(dir, unix.O_RDONLY, func(fd int) error {
		for _, name := range names {
			if err := call(fd, name); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
		return nil
	})
}

func rateOfEach(dir string, names []string, call nameCall) (float64, error) {
	return pinned(func() (int, error) { return len(names), callEach(dir, names, call) })
}

func (l *loads) create(size int) load {
	return func(_ context.Context, root string) (float64, error) {
		dir, err := os.MkdirTemp(root, "create")
		if err != nil {
			return 0, err
		}
		return rateOfEach(dir, fileNames(0, l.files), createAt(noise(size)))
	}
}

// filledDir makes a directory of committed empty files, unless an earlier load has left it.
func (l *loads) filledDir(ctx context.Context, root string) (dir string, names []string, err error) {
	dir, names = filepath.Join(root, "filled"), fileNames(0, l.files)
	switch err := os.Mkdir(dir, 0o755); {
	case errors.Is(err, os.ErrExist):
		return dir, names, nil
	case err != nil:
		return "", nil, err
	}
	return dir, names, errors.Join(callEach(dir, names, createAt(nil)), l.quiesce(ctx, root))
}

// coldDir is a filledDir that the kernel has forgotten. The daemon keeps its caches.
func (l *loads) coldDir(ctx context.Context, root string) (dir string, names []string, err error) {
	if dir, names, err = l.filledDir(ctx, root); err != nil {
		return "", nil, err
	}
	return dir, names, l.dropNames(ctx, root)
}

func (l *loads) dropNames(ctx context.Context, root string) error {
	return errors.Join(bench.DropNameCaches(root), l.quiesce(ctx, root))
}

func (l *loads) unlink(ctx context.Context, root string) (float64, error) {
	dir, names, err := l.filledDir(ctx, root)
	if err != nil {
		return 0, err
	}
	rate, err := rateOfEach(dir, names, unlinkAt)
	return rate, errors.Join(err, unix.Rmdir(dir))
}

func (l *loads) hotStat(ctx context.Context, root string) (float64, error) {
	dir, names, err := l.filledDir(ctx, root)
	if err == nil {
		err = callEach(dir, names, statAt)
	}
	if err != nil {
		return 0, err
	}
	return rateOfEach(dir, slices.Repeat(names, 10), statAt)
}

func (l *loads) coldStat(ctx context.Context, root string) (float64, error) {
	dir, names, err := l.coldDir(ctx, root)
	if err != nil {
		return 0, err
	}
	return rateOfEach(dir, names, statAt)
}

func (l *loads) listAndStat(ctx context.Context, root string) (float64, error) {
	dir, _, err := l.coldDir(ctx, root)
	if err != nil {
		return 0, err
	}
	return pinned(func() (int, error) {
		d, err := os.Open(dir)
		if err != nil {
			return 0, err
		}
		infos, err := d.Readdir(0)
		return len(infos), errors.Join(err, d.Close())
	})
}

// noise is data that no layer below can skip or compress.
func noise(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // cannot fail
	return b
}

// sourceTar writes an archive that is shaped like a source tree: 16 files in a directory, with
// log-normal sizes around a median of 3 KiB.
func sourceTar(path string, files int) error {
	var out bytes.Buffer
	w, rng, data := tar.NewWriter(&out), rand.New(rand.NewPCG(1, 1)), noise(1<<20)
	modified := time.Unix(1e9, 0)
	for i := range files {
		dir := fmt.Sprintf("package%d/", i/16)
		if i%16 == 0 {
			if err := w.WriteHeader(&tar.Header{
				Typeflag: tar.TypeDir, Name: dir, Mode: 0o755, ModTime: modified,
			}); err != nil {
				return err
			}
		}
		size := min(int(3072*math.Exp(1.4*rng.NormFloat64())), len(data))
		if err := w.WriteHeader(&tar.Header{
			Name: fmt.Sprintf("%sfile%d.c", dir, i), Mode: 0o644, Size: int64(size), ModTime: modified,
		}); err != nil {
			return err
		}
		if _, err := w.Write(data[:size]); err != nil {
			return err
		}
	}
	return errors.Join(w.Close(), os.WriteFile(path, out.Bytes(), 0o644),
		bench.WithFile(path, unix.O_RDONLY, unix.Fsync))
}

func (l *loads) untar(ctx context.Context, root string) (float64, error) {
	archive, files := filepath.Join(l.scratch, "source.tar"), l.files/2
	if _, err := os.Stat(archive); err != nil {
		if err := sourceTar(archive, files); err != nil {
			return 0, err
		}
	}
	dir, err := os.MkdirTemp(root, "tar")
	if err != nil {
		return 0, err
	}
	return pinned(func() (int, error) { // tar inherits the CPU
		return files, errors.Join(runCommand(ctx, "tar", "-xf", archive, "-C", dir), syncAll(root))
	})
}

// repeat returns the rate of a call that is repeated until the runtime is over.
func (l *loads) repeat(call func() error) (float64, error) {
	return pinned(func() (ops int, err error) {
		for start := time.Now(); err == nil && time.Since(start) < l.runtime; ops++ {
			err = call()
		}
		return ops, err
	})
}

// appendFor repeats call on a new file that is open for appending, until the runtime is over.
func (l *loads) appendFor(root string, call func(fd int) error) (float64, error) {
	path := filepath.Join(root, "log")
	rate, err := pinned(func() (ops int, err error) {
		err = bench.WithFile(path, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY|unix.O_APPEND, func(fd int) (err error) {
			for start := time.Now(); err == nil && time.Since(start) < l.runtime; ops++ {
				err = call(fd)
			}
			return err
		})
		return ops, err
	})
	return rate, errors.Join(err, os.Remove(path))
}

func (l *loads) appendAndSync(_ context.Context, root string) (float64, error) {
	data := noise(4096)
	return l.appendFor(root, func(fd int) error { return errors.Join(writeAll(fd, data), unix.Fsync(fd)) })
}

// overwriteAndSync writes random blocks of a file that is durable, as a database does.
func (l *loads) overwriteAndSync(_ context.Context, root string) (rate float64, err error) {
	const blocks = 1024
	path, data := filepath.Join(root, "table"), noise(4096)
	err = bench.WithFile(path, unix.O_CREAT|unix.O_EXCL|unix.O_RDWR, func(fd int) (err error) {
		for i := 0; i < blocks && err == nil; i++ { // one large write would leave large folios on ext4
			err = writeAll(fd, data)
		}
		if err := errors.Join(err, unix.Fsync(fd)); err != nil {
			return err
		}
		rate, err = l.repeat(func() error {
			_, err := unix.Pwrite(fd, data, rand.Int64N(blocks)*int64(len(data)))
			return errors.Join(err, unix.Fdatasync(fd))
		})
		return err
	})
	return rate, errors.Join(err, os.Remove(path))
}

func (l *loads) tinyAppends(_ context.Context, root string) (float64, error) {
	data := noise(4)
	return l.appendFor(root, func(fd int) error { return writeAll(fd, data) })
}

// fsyncs appends 4 KiB to each of some files, then syncs the first few at once. The rate is that
// of such bursts, without the appends.
func (l *loads) fsyncs(files, synced int) load {
	return func(_ context.Context, root string) (rate float64, err error) {
		// With fewer Ps, each call would wait until the runtime takes the P of a blocked one.
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(max(synced, runtime.NumCPU())))
		var undo cleanups
		defer func() { err = errors.Join(err, undo.run()) }()
		fds := make([]int, files)
		for i, name := range fileNames(0, files) {
			if fds[i], err = unix.Open(filepath.Join(root, name),
				unix.O_CREAT|unix.O_WRONLY|unix.O_APPEND|unix.O_CLOEXEC, 0o644); err != nil {
				return 0, err
			}
			undo.add(func() error { return unix.Close(fds[i]) })
		}
		var bursts []sample
		data := noise(4096)
		for start := time.Now(); len(bursts) == 0 || time.Since(start) < l.runtime; {
			for _, fd := range fds {
				if err := writeAll(fd, data); err != nil {
					return 0, err
				}
			}
			rate, err := measureRate(func() (int, error) { return 1, syncAtOnce(fds[:synced]) })
			if err != nil {
				return 0, err
			}
			bursts = append(bursts, sample{rate: rate})
		}
		return median(bursts, rateOf), nil
	}
}

func syncAtOnce(fds []int) error {
	errs := make([]error, len(fds))
	var wg sync.WaitGroup
	for i, fd := range fds {
		wg.Go(func() { errs[i] = unix.Fsync(fd) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// writeStream writes a new data file through the page cache and syncs it.
func (l *loads) writeStream(path string, mib []byte) error {
	return bench.WithFile(path, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY, func(fd int) error {
		for range l.mib {
			if err := writeAll(fd, mib); err != nil {
				return err
			}
		}
		return unix.Fsync(fd)
	})
}

// bufferedWrite removes its file, so each run starts with the same free space and page cache.
func (l *loads) bufferedWrite(_ context.Context, root string) (float64, error) {
	path, data := filepath.Join(root, "stream"), noise(1<<20)
	rate, err := measureRate(func() (int, error) { return l.mib, l.writeStream(path, data) })
	return rate, errors.Join(err, os.Remove(path))
}

const dataName = "data"

// dataFile returns a written file without cached pages, the same one for all loads.
func (l *loads) dataFile(root string) (string, error) {
	path := filepath.Join(root, dataName)
	if err := l.writeStream(path, noise(1<<20)); err != nil && !errors.Is(err, unix.EEXIST) {
		return "", err
	}
	return path, bench.DropPages(path)
}

func (l *loads) coldRead(_ context.Context, root string) (float64, error) {
	path, err := l.dataFile(root)
	if err != nil {
		return 0, err
	}
	buf := make([]byte, 1<<20)
	return measureRate(func() (int, error) { return l.mib, readThrough(path, buf) })
}

// readThrough reads a whole file, and keeps nothing.
func readThrough(path string, buf []byte) error {
	return bench.WithFile(path, unix.O_RDONLY, func(fd int) error {
		for {
			if n, err := unix.Read(fd, buf); n <= 0 {
				return err
			}
		}
	})
}

// direct runs threads of fio on one file; [figures.data] says why fio is the client.
func (l *loads) direct(rw, bs string, threads int) load {
	return func(ctx context.Context, root string) (float64, error) {
		path, err := l.dataFile(root)
		if err != nil {
			return 0, err
		}
		s, err := runForJSON(ctx, []string{
			"fio", "--output-format=json", "--name=direct", "--ioengine=psync", "--direct=1", "--thread",
			"--group_reporting", "--norandommap", "--filename=" + path, "--rw=" + rw, "--bs=" + bs,
			fmt.Sprint("--numjobs=", threads), "--time_based", fmt.Sprintf("--runtime=%dms", l.runtime.Milliseconds()),
		})
		return s.rate, err
	}
}
