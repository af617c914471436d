// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// picker chooses calls at random, most of them so that they work on existing files.
type picker struct {
	*rand.Rand
	processes int
	weights   []int    // of the kinds of calls in this script
	names     []string // of xattrs in this script
	queue     []call   // calls that come next in any case

	dirs, files, links []string // existing paths
	open               [][slots]int
	mapped             [][slots]bool
	missed             bool // a call needs something that is not open
}

// The open things of a slot.
const (
	slotFree = iota
	slotFile
	slotDir
)

func newPicker(seed uint64, processes int) *picker {
	p := &picker{
		Rand: rand.New(rand.NewPCG(seed, 5)), processes: processes,
		open: make([][slots]int, processes), mapped: make([][slots]bool, processes),
	}
	for _, k := range kinds { // without some kinds a script makes more of the other calls
		p.weights = append(p.weights, k.weight*min(p.IntN(4), 1))
	}
	for range 3 {
		p.names = append(p.names, one(p, "user.a", "user.b", "trusted.c", "security.d", "security.capability",
			"system.posix_acl_access", "system.posix_acl_access", "system.posix_acl_default"))
	}
	p.queue = []call{{Kind: "mkdir", Path: "a", Mode: 0o777}, {Kind: "mkdir", Path: "a/b", Mode: 0o777}}
	for by := range processes {
		p.queue = append(p.queue,
			call{Kind: "open", By: by, Path: "f", Flags: unix.O_CREAT | unix.O_RDWR, Mode: 0o666},
			call{Kind: "pwrite", By: by, Off: by * 10_000, Len: 9000, Fill: byte(by)})
	}
	return p
}

// look reads the existing paths.
func (p *picker) look(top string) {
	p.dirs, p.files, p.links = nil, nil, nil
	_ = filepath.WalkDir(top, func(path string, e fs.DirEntry, err error) error {
		rel, _ := filepath.Rel(top, path)
		switch {
		case err != nil:
		case e.IsDir():
			p.dirs = append(p.dirs, rel)
		case e.Type() == fs.ModeSymlink:
			p.links = append(p.links, rel)
		default:
			p.files = append(p.files, rel)
		}
		return nil
	})
}

// worked follows a call that did not fail.
func (p *picker) worked(c *call) {
	switch c.Kind {
	case "open", "tmpfile":
		p.open[c.By][c.Slot] = slotFile
	case "opendir":
		p.open[c.By][c.Slot] = slotDir
	case "close":
		p.open[c.By][c.Slot] = slotFree
	case "map", "unmap":
		p.mapped[c.By][c.Into] = c.Kind == "map"
	}
}

// next returns the next call. After the last of n calls all processes compare everything.
func (p *picker) next(done, n int) (c call, ok bool) {
	if len(p.queue) > 0 {
		c, p.queue = p.queue[0], p.queue[1:]
		return c, true
	}
	if done >= n {
		return c, false
	}
	if p.IntN(25) == 0 || done+p.processes >= n {
		for by := range p.processes {
			p.queue = append(p.queue, call{Kind: "tree", By: by})
		}
		return p.next(done, n+p.processes)
	}
	for range 5 {
		p.missed = false
		if c = p.choose(); !p.missed {
			break
		}
	}
	return c, true
}

func (p *picker) choose() call {
	total := 0
	for _, w := range p.weights {
		total += w
	}
	at := p.IntN(total)
	i := slices.IndexFunc(p.weights, func(w int) bool { at -= w; return at < 0 })
	c := call{Kind: kinds[i].name, By: p.IntN(p.processes)}
	if p.IntN(6) == 0 {
		c.User = 1000 + p.Uint32N(2)
	}
	if p.IntN(6) == 0 {
		c.Umask = one(p, uint32(0o22), 0o77, 0o27)
	}
	kinds[i].pick(p, &c)
	return c
}

func one[T any](p *picker, list ...T) T { return list[p.IntN(len(list))] }

// few returns a bit set in which most are not set.
func few(p *picker, bits ...int) (set int) {
	for _, b := range bits {
		if p.IntN(6) == 0 {
			set |= b
		}
	}
	return set
}

// slot chooses an open file or directory of the process, if it has any.
func (p *picker) slot(c *call, what int) int {
	first := p.IntN(slots)
	for i := range slots {
		if s := (first + i) % slots; p.open[c.By][s] == what && p.IntN(20) > 0 {
			return s
		}
	}
	p.missed = true
	return first
}

func (p *picker) mapping(c *call) int {
	first := p.IntN(slots)
	for i := range slots {
		if s := (first + i) % slots; p.mapped[c.By][s] {
			return s
		}
	}
	p.missed = true
	return first
}

// existing is one of the given paths, or sometimes a new or an unusual one.
func (p *picker) existing(c *call, paths []string) string {
	if len(paths) == 0 || p.IntN(12) == 0 {
		return p.fresh(c)
	}
	return one(p, paths...)
}

// fresh is a path in an existing directory. It uses few names, so that calls affect the same
// files. No path and no symbolic link leads out of the script's directory.
func (p *picker) fresh(c *call) string {
	name := one(p, "a", "b", "c", "d", "e", "f")
	if p.IntN(25) == 0 {
		name = one(p, "", ".", "a/.", "f/", "f/x", "no/x", strings.Repeat("n", 255), strings.Repeat("ü", 128), "a//b/")
	}
	if p.IntN(6) == 0 {
		if s := p.slot(c, slotDir); p.open[c.By][s] == slotDir {
			c.Dir = s + 1
			return name
		}
	}
	if len(p.dirs) > 0 && p.IntN(3) > 0 {
		if dir := one(p, p.dirs...); strings.Count(dir, "/") < 5 {
			return dir + "/" + name
		}
	}
	return name
}

func (p *picker) dir(c *call) string { return p.existing(c, p.dirs) }

func (p *picker) file(c *call) string { return p.existing(c, p.files) }

func (p *picker) any(c *call) string {
	return p.existing(c, slices.Concat(p.dirs, p.files, p.files, p.links))
}

// pathOrOpen chooses a path, or an open file or directory.
func (p *picker) pathOrOpen(c *call) {
	if p.IntN(3) == 0 {
		c.Slot = p.slot(c, one(p, slotFile, slotFile, slotDir))
	} else {
		c.Path = p.any(c)
	}
}

// extent chooses an open file and a range of it, sometimes aligned to pages.
func (p *picker) extent(c *call) {
	c.Slot, c.Fill = p.slot(c, slotFile), byte(1+p.IntN(255))
	c.Off, c.Len = p.IntN(one(p, 100, 5000, 50_000)), 1+p.IntN(one(p, 10, 5000, 50_000))
	if p.IntN(3) == 0 {
		c.Off &^= PageSize - 1
	}
	if p.IntN(3) == 0 {
		c.Len = (c.Off+c.Len+PageSize-1)&^(PageSize-1) - c.Off
	}
}

// inMap chooses a mapping and a range of it.
func (p *picker) inMap(c *call) {
	c.Into, c.Fill = p.mapping(c), byte(1+p.IntN(255))
	c.Off, c.Len = p.IntN(one(p, 100, mapSize-1000)), 1+p.IntN(1000)
}
