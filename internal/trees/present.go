// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"sync"

	"golang.org/x/sys/unix"

	"scoutfs/internal/client"
)

// maxListed limits the memory for one directory. Its further names are looked up one by one.
const maxListed = 1 << 20

// present tells a source which files the target has already, so that it does not read them. A nil
// value keeps no file.
type present struct {
	keepsOlder, hasCalls bool

	mu      sync.Mutex
	cursor  cursor
	dir     string                   // the last directory
	mtimes  map[string]unix.Timespec // the files that tree calls have found in it
	isWhole bool                     // it has no other files
}

func (p *present) listLocked(dir string) {
	if p.mtimes != nil && dir == p.dir {
		return
	}
	p.dir = dir
	p.mtimes = map[string]unix.Timespec{}
	p.isWhole = true
	for pos := uint64(0); p.hasCalls && len(p.mtimes) < maxListed; {
		list, next, err := client.File{Fd: p.cursor.top}.GetTree(dir, pos, nil)
		if err == unix.ENOENT {
			return
		}
		if err != nil {
			p.hasCalls = err != unix.ENOTTY
			break
		}
		for i := range list {
			if a := attributesOf(0, &list[i]); list[i].Err != 0 || a.isSymlink() {
				p.isWhole = false
			} else if !a.isDir() {
				p.mtimes[list[i].Name] = a.mtime
			}
		}
		if next == 0 {
			return
		}
		pos = next
	}
	_, err := p.cursor.at(dir)
	p.isWhole = err != nil
}

// hasFilesIn reports whether a directory of the target may have files.
func (p *present) hasFilesIn(dir string) bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.listLocked(dir)
	return !p.isWhole || len(p.mtimes) > 0
}

// keeps reports whether the target has a file that stays in the place of an entry.
func (p *present) keeps(e *entry) bool {
	if p == nil || e.isDir() {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	dir, name := split(e.path)
	p.listLocked(dir)
	mtime, ok := p.mtimes[name]
	if !ok && !p.isWhole {
		fd, _ := p.cursor.at(dir) // after an error, statAt fails too
		a, err := statAt(fd, name, unix.AT_SYMLINK_NOFOLLOW)
		if a.isSymlink() && e.isRegular() && e.from != nil { // cp writes through the link
			a, err = statAt(fd, name, 0)
		}
		mtime = a.mtime
		ok = err == nil && !a.isDir()
	}
	return ok && (p.keepsOlder || !isBefore(mtime, e.mtime))
}

func isBefore(a, b unix.Timespec) bool { return a.Sec < b.Sec || a.Sec == b.Sec && a.Nsec < b.Nsec }
