// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/client"
	"scoutfs/format"
)

// LostDir takes inodes that cannot have their own path.
const LostDir = "lost+found"

// An entry with a longer path gets LostDir/DIRECTORY-INODE/NAME instead, so that the bytes of a
// chain of directories grow with their number and not with its square. A restore goes by the
// directory, so it finds the real place.
const (
	maxEntryPath   = unix.PathMax - 1
	maxEntryLevels = 256
)

// maxRulePath is how much of the path of a directory the rules see.
const maxRulePath = 64 << 10

// IsBelow reports whether a path is dir or lies below it.
func IsBelow(path, dir string) bool {
	rest, ok := strings.CutPrefix(path, dir)
	return dir == "." || ok && (rest == "" || rest[0] == '/')
}

// paths remembers the paths of directories for one batch of inodes. That of the root is empty, and
// the others end with a slash.
type paths struct {
	volume env.Volume
	dirs   map[format.Ino]string
	bytes  int
}

func (t *Table) newPaths() *paths {
	return &paths{volume: t.volume, dirs: map[format.Ino]string{format.RootIno: ""}}
}

func (p *paths) remember(dir format.Ino, path string) {
	if p.bytes += len(path); p.bytes > MaxMetadata {
		p.dirs, p.bytes = map[format.Ino]string{format.RootIno: ""}, 0
	}
	p.dirs[dir] = path
}

func subdir(parent, name string) string {
	if len(parent) > maxRulePath {
		return parent
	}
	return parent + name + "/"
}

// of returns the path of a directory. ENOENT if it is gone.
func (p *paths) of(dir format.Ino) (string, error) {
	if path, ok := p.dirs[dir]; ok {
		return path, nil
	}
	path, err := p.volume.Path(dir)
	if path += "/"; err == unix.ENAMETOOLONG {
		path, err = p.climb(dir)
	}
	if err != nil {
		return "", err
	}
	p.remember(dir, path)
	return path, nil
}

// readAhead gets the paths of the directories of some inodes with one request. [paths.of] deals
// with those that it fails for.
func (p *paths) readAhead(inodes []lightRead) {
	var dirs []format.Ino
	for _, r := range inodes {
		if len(r.names) > 0 && r.names[0].Dir != format.RootIno && !slices.Contains(dirs, r.names[0].Dir) {
			dirs = append(dirs, r.names[0].Dir)
		}
	}
	if len(dirs) < 2 { // nothing to share
		return
	}
	env.Together(p.volume, dirs, func(v env.Volume, _ int, dir format.Ino) {
		if path, err := v.Path(dir); err == nil {
			p.remember(dir, path+"/")
		}
	})
}

// climb is of for a path that is too long for the volume to tell.
func (p *paths) climb(dir format.Ino) (string, error) {
	var names []string
	seen := make(map[format.Ino]bool)
	top, isKnown := p.dirs[dir]
	for ; !isKnown; top, isKnown = p.dirs[dir] {
		var up client.Name
		if err := p.volume.Names(dir, func(n client.Name) bool { up = n; return false }); err != nil {
			return "", err
		}
		if seen[dir] = true; up.Dir == 0 || seen[up.Dir] { // it was removed or moved meanwhile
			return "", unix.ENOENT
		}
		names, dir = append(names, up.Name), up.Dir
	}
	path := []byte(top)
	for _, name := range slices.Backward(names) {
		if len(path) <= maxRulePath {
			path = append(append(path, name...), '/')
		}
	}
	return string(path), nil
}

// addLinks sets the links of a file, except those in the state directory. It reports whether the
// names are out of date.
func (p *paths) addLinks(f *File, names []client.Name) (isMoving bool, _ error) {
	f.Links, f.rulePaths = nil, nil
	l := linker{File: f}
	for _, n := range names {
		dir, err := p.of(n.Dir)
		if env.Is(err, unix.ENOENT, unix.ESTALE, unix.ELOOP) {
			return true, nil
		}
		if err != nil {
			return false, err
		}
		if f.Type() == unix.S_IFDIR {
			p.remember(f.Ino, subdir(dir, n.Name))
		}
		l.add(n, dir)
	}
	l.finish()
	return false, nil
}

// linker gives a file its links.
type linker struct {
	*File
	size int // the bytes of all paths so far
}

// add adds a name in the directory with the path dir, unless that is in the state directory.
func (l *linker) add(n client.Name, dir string) {
	path := dir + n.Name
	if IsBelow(path, container.Dir) {
		return
	}
	if len(l.Links) == 0 {
		l.Pos = n.Pos
	}
	if l.size += len(path); l.size <= MaxMetadata {
		l.rulePaths = append(l.rulePaths, path)
	}
	if l.size > MaxMetadata || len(path) > maxEntryPath || strings.Count(path, "/") >= maxEntryLevels {
		path = fmt.Sprintf("%s/%d/%s", LostDir, n.Dir, n.Name)
	}
	l.Links = append(l.Links, container.Link{Dir: n.Dir, Path: container.Name(path)})
}

func (l *linker) finish() { l.weight += min(l.size, MaxMetadata) + len(l.Links)*itemOverhead }
