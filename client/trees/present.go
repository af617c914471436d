// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"sync"

	"golang.org/x/sys/unix"

	"scoutfs/client"
)

// maxListed limits the memory for one directory. Its further names are looked up one by one.
const maxListed = 1 << 20

// present tells a source which files the target has already, so that it does not read them. A nil
// value keeps no file.
type present struct {
	keepsOlder bool
	observer   Observer
	volumes    *volumes

	mu       sync.Mutex
	hasCalls bool   // guarded by mu
	cursor   cursor // guarded by mu
}

// presentDir is one directory of the target. It is read at its first use, and several goroutines
// may use it. A nil value keeps no file.
type presentDir struct {
	*present
	path string

	once   sync.Once
	mtimes map[string]unix.Timespec // the files that tree calls have found in it
	fd     int                      // the directory if it can have other files, and otherwise -1
}

func (p *present) open(dir string) *presentDir {
	if p == nil {
		return nil
	}
	return &presentDir{present: p, path: dir, fd: -1}
}

func (d *presentDir) close() {
	if d != nil && d.fd >= 0 {
		unix.Close(d.fd)
	}
}

func (d *presentDir) load() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.listLocked() {
		return
	}
	// After an error the source reads all files, and the sink looks at the target itself.
	if fd, err := d.cursor.at(d.path); err == nil {
		d.fd, _ = unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	}
}

// listLocked fills mtimes by tree calls, and reports whether the directory has no other files.
func (d *presentDir) listLocked() bool {
	d.mtimes = map[string]unix.Timespec{}
	isWhole := true
	for pos := uint64(0); d.hasCalls && len(d.mtimes) < maxListed; {
		list, next, err := client.File{Fd: d.cursor.top}.GetTree(d.path, pos, nil)
		if err != nil {
			d.hasCalls = !d.volumes.refuses(err, d.cursor.top, d.observer)
			return err == unix.ENOENT
		}
		for i := range list {
			if a := attributesOf(0, &list[i]); list[i].Err != 0 || a.isSymlink() {
				isWhole = false
			} else if !a.isDir() {
				d.mtimes[list[i].Name] = a.mtime
			}
		}
		if next == 0 {
			return isWhole
		}
		pos = next
	}
	return false
}

// hasFiles reports whether the directory may have files.
func (d *presentDir) hasFiles() bool {
	if d == nil {
		return false
	}
	d.once.Do(d.load)
	return d.fd >= 0 || len(d.mtimes) > 0
}

// keeps reports whether the directory has a file that stays in the place of an entry.
func (d *presentDir) keeps(e *entry) bool {
	if e.isDir() || !d.hasFiles() {
		return false
	}
	_, name := split(e.path)
	mtime, ok := d.mtimes[name]
	if !ok && d.fd >= 0 {
		a, err := statAt(d.fd, name, unix.AT_SYMLINK_NOFOLLOW)
		if a.isSymlink() && e.isRegular() && e.from != nil { // cp writes through the link
			a, err = statAt(d.fd, name, 0)
		}
		mtime = a.mtime
		ok = err == nil && !a.isDir()
	}
	return ok && (d.keepsOlder || !isBefore(mtime, e.mtime))
}

func isBefore(a, b unix.Timespec) bool { return a.Sec < b.Sec || a.Sec == b.Sec && a.Nsec < b.Nsec }
