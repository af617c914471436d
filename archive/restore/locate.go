// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/maker"
	"scoutfs/client"
	"scoutfs/format"
)

// position is where a name is now, or will be when its directories are back.
type position struct {
	path    string
	depth   int
	matched int // how many names of the path to undelete it starts with; -1 if it has left that path
}

// locator finds the positions of names. It visits each directory once.
type locator struct {
	volume    env.Volume
	top       []string // the path to undelete
	topPath   string
	deleted   *catalog.Directories
	deletions deletions
	olds      map[format.Ino]format.Ino // the keys of remade, by the new directories
	remade    map[format.Ino]remade
	alive     map[format.Ino]bool      // whether each directory still exists
	positions map[format.Ino]*position // the position of each directory; nil if it is unknown

	// isAbandoned says that the entries are of an abandoned branch. All its inodes but the root
	// then count as deleted, whatever has their numbers.
	isAbandoned bool
}

// remade is a directory that an undelete has made in the place of a deleted one.
type remade struct {
	ino        format.Ino
	isFinished bool // it has got its times
}

func (t *locator) mark(v env.Volume, r remade, old format.Ino) error {
	if t.isAbandoned {
		return nil
	}
	return v.SetHidden(r.ino, inode.RemadeMark, remadeText(old, r.isFinished), 0)
}

func remadeText(old format.Ino, isFinished bool) string { return fmt.Sprint(old, isFinished) }

func newLocator(v env.Volume, top string, tl *catalog.Timeline) (*locator, error) {
	t := &locator{
		volume: v, remade: make(map[format.Ino]remade), alive: make(map[format.Ino]bool),
		topPath: top, olds: make(map[format.Ino]format.Ino), isAbandoned: tl.IsAbandoned(),
	}
	if top != "." {
		t.top = strings.Split(top, "/")
	}
	if err := env.Ignore(v.Commit(), unix.EROFS); err != nil { // a search finds only what is committed
		return nil, err
	}
	return t, v.Search(inode.RemadeMark, func(inos []format.Ino) error {
		for _, ino := range inos {
			if t.isDeleted(ino) {
				continue
			}
			// If the mark cannot be read, the directory counts as one that its owner has made.
			_ = v.Xattrs(ino, false, func(x client.Xattr) bool {
				old, r := format.Ino(0), remade{ino: ino}
				if _, err := fmt.Sscan(string(x.Value), &old, &r.isFinished); x.Name == inode.RemadeMark && err == nil {
					t.remade[old], t.olds[ino] = r, old
				}
				return false
			})
		}
		return nil
	})
}

// begin starts a search, with the directories for which [locator.isGone] holds.
func (t *locator) begin(deleted *catalog.Directories) {
	t.deleted, t.positions = deleted, map[format.Ino]*position{format.RootIno: {path: "."}}
}

func (t *locator) isGone(dir format.Ino) bool { return t.present(dir) != dir }

func (t *locator) isDeleted(ino format.Ino) bool {
	if t.isAbandoned {
		return ino != format.RootIno
	}
	return t.deletions.has(t.volume, ino)
}

// present returns the inode that is a directory of the archive's entries today, or 0.
func (t *locator) present(old format.Ino) format.Ino {
	if r, ok := t.remade[old]; ok {
		return r.ino
	}
	isAlive, ok := t.alive[old]
	if !ok {
		isAlive = !t.isDeleted(old)
		t.alive[old] = isAlive
	}
	if isAlive {
		return old
	}
	return 0
}

func (t *locator) step(p position, name string) position {
	next := position{maker.Join(p.path, name), p.depth + 1, p.matched}
	switch {
	case p.depth == 0 && name == container.Dir:
		next.matched = -1
	case p.matched < 0, p.matched == len(t.top):
	case name == t.top[p.matched]:
		next.matched++
	default:
		next.matched = -1
	}
	return next
}

// of returns the position of a link. If its directory cannot be found, the recorded path counts.
func (t *locator) of(l container.Link) position {
	if p := t.ofDir(l.Dir); p != nil {
		return t.step(*p, baseOf(l))
	}
	p := position{path: "."}
	for name := range strings.SplitSeq(string(l.Path), "/") {
		p = t.step(p, name)
	}
	return p
}

func (t *locator) ofDir(old format.Ino) *position {
	if p, ok := t.positions[old]; ok {
		return p
	}
	t.positions[old] = nil             // entries of different times may form a loop
	t.deleted.Fetch([]format.Ino{old}) // also if it was made again: no guide must be needed after the search
	if ino := t.present(old); ino != 0 {
		var up client.Name
		if t.volume.Names(ino, func(n client.Name) bool { up = n; return false }) == nil && up.Dir != 0 {
			if parent := t.ofDir(up.Dir); parent != nil {
				t.positions[old] = new(t.step(*parent, up.Name))
			}
		}
	} else if e := t.deleted.Get(old); e != nil && len(e.Links) > 0 {
		t.positions[old] = new(t.of(e.Links[0]))
	}
	return t.positions[old]
}

// isInside reports whether a link is at or below the path to undelete.
func (t *locator) isInside(l container.Link) bool { return t.of(l).matched == len(t.top) }
