// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/block"
)

// program is one of several that run at the same time.
type program struct {
	call       func(n int) error // is called with 0, 1, ...
	background bool              // its calls are not part of the rate
}

// preparation makes the programs of a load on so many mounts.
type preparation func(c *contention, undo *cleanups, mounts int) ([]program, error)

// atOnce calls fn for all items at the same time.
func atOnce[T any](items []T, fn func(T) error) error {
	errs := make([]error, len(items))
	var wg sync.WaitGroup
	for i, item := range items {
		wg.Go(func() { errs[i] = fn(item) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// race runs programs at the same time, and returns their joint rate, their longest call and the
// number of calls.
func race(runtime time.Duration, programs []program) (s sample, calls int, err error) {
	var mu sync.Mutex
	start := time.Now()
	err = atOnce(programs, func(p program) error {
		n, longest := 0, time.Duration(0)
		for last := time.Since(start); last < runtime; n++ {
			if err := p.call(n); err != nil {
				return err
			}
			now := time.Since(start)
			longest, last = max(longest, now-last), now
		}
		mu.Lock()
		defer mu.Unlock()
		s.longest = max(s.longest, us(longest))
		if !p.background {
			calls += n
		}
		return nil
	})
	s.rate = float64(calls) / time.Since(start).Seconds()
	return s, calls, err
}

// openUntil opens a file until undo runs.
func openUntil(undo *cleanups, path string, flags int) (int, error) {
	fd, err := unix.Open(path, flags|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", path, err)
	}
	undo.add(func() error { return unix.Close(fd) })
	return fd, nil
}

// creators has each mount create files with these contents.
func creators(shared bool, data []byte) preparation {
	return func(c *contention, undo *cleanups, mounts int) (programs []program, err error) {
		dirs, err := c.newDirs(mounts, shared)
		if err != nil {
			return nil, err
		}
		for i, dir := range dirs {
			fd, err := openUntil(undo, dir, unix.O_RDONLY)
			if err != nil {
				return nil, err
			}
			programs = append(programs, program{
				call: func(n int) error { return createAt(data)(fd, fmt.Sprint(i, ".", n)) },
			})
		}
		return programs, nil
	}
}

var (
	createApart    = creators(false, nil)
	createTogether = creators(true, nil)
	writeApart     = creators(false, make([]byte, 4<<10))
)

// createInOrder has the mounts create a file in one directory, each after the one before.
func createInOrder(c *contention, undo *cleanups, mounts int) ([]program, error) {
	all, err := createTogether(c, undo, mounts)
	return []program{{call: func(n int) error { return all[n%mounts].call(n) }}}, err
}

// createAfterPolling is createInOrder for mounts that learn of the last file only by asking for it
// again and again.
func createAfterPolling(c *contention, undo *cleanups, mounts int) (programs []program, err error) {
	dirs, err := c.newDirs(mounts, true)
	if err != nil {
		return nil, err
	}
	for i, dir := range dirs {
		var end time.Time // the previous mount makes no files after this time
		programs = append(programs, program{call: func(n int) error {
			if n == 0 {
				end = time.Now().Add(c.runtime)
			}
			n = n*mounts + i
			for n > 0 && statAt(unix.AT_FDCWD, filepath.Join(dir, fmt.Sprint(n-1))) == unix.ENOENT {
				if time.Now().After(end) {
					return nil
				}
			}
			return createAt(nil)(unix.AT_FDCWD, filepath.Join(dir, fmt.Sprint(n)))
		}})
	}
	return programs, nil
}

// createAndList has the first mount create files, and the others list them again and again.
func createAndList(c *contention, undo *cleanups, mounts int) ([]program, error) {
	programs, err := createTogether(c, undo, mounts)
	for i := 1; i < mounts && err == nil; i++ {
		var dir *os.File
		if dir, err = os.Open(filepath.Join(c.mounts[i].dir, fmt.Sprint(c.dirs))); err == nil {
			undo.add(dir.Close)
			programs[i] = program{call: listCalls(dir), background: true}
		}
	}
	return programs, err
}

// listCalls makes the calls of `ls -l`, one at a time: it reads all names, and then asks for the
// attributes of each.
func listCalls(dir *os.File) func(int) error {
	var names []string
	fd, buf, reading := int(dir.Fd()), make([]byte, 32<<10), true
	return func(int) error {
		switch {
		case reading:
			n, err := unix.ReadDirent(fd, buf)
			if err == nil {
				_, _, names = unix.ParseDirent(buf[:n], -1, names)
			}
			reading = n > 0
			return err
		case len(names) > 0:
			name := names[0]
			names = names[1:]
			return statAt(fd, name)
		}
		reading = true
		_, err := unix.Seek(fd, 0, 0)
		return err
	}
}

// writeParts has each mount overwrite its own part of one file, in direct writes of 64 KiB.
func writeParts(c *contention, undo *cleanups, mounts int) (programs []program, err error) {
	const size, part = 64 << 10, 16 << 20
	dirs, err := c.newDirs(mounts, true)
	if err != nil {
		return nil, err
	}
	first := filepath.Join(dirs[0], "file")
	if err := os.WriteFile(first, noise(mounts*part), 0o644); err != nil {
		return nil, err
	}
	undo.add(func() error { return os.Remove(first) })
	buf := block.AlignedBuf(size)
	undo.add(func() error { block.FreeBuf(buf); return nil })
	for i, dir := range dirs {
		fd, err := openUntil(undo, filepath.Join(dir, "file"), unix.O_WRONLY|unix.O_DIRECT)
		if err != nil {
			return nil, err
		}
		programs = append(programs, program{call: func(n int) error {
			_, err := unix.Pwrite(fd, buf, int64(i*part+n*size%part))
			return err
		}})
	}
	return programs, nil
}

// statBeside has the first mount ask for the attributes of cached files while a load runs.
func statBeside(load preparation) preparation {
	return func(c *contention, undo *cleanups, mounts int) ([]program, error) {
		dirs, err := c.newDirs(1, false)
		if err != nil {
			return nil, err
		}
		names := fileNames(0, c.size(4096, 1024)) // whole lock groups
		if err := callEach(dirs[0], names, createAt(nil)); err != nil {
			return nil, err
		}
		programs, err := load(c, undo, mounts)
		for i := range programs {
			programs[i].background = true
		}
		return append(programs, program{call: func(n int) error {
			return statAt(unix.AT_FDCWD, dirs[0]+"/"+names[n%len(names)])
		}}), err
	}
}
