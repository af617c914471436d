// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"context"
	"strings"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// A file may be copied before its directory. Such a directory gets its first later entry. Without
// any, a placeholder takes the path that the file recalls. Both give way to any other inode.

// placeholderSeen marks a placeholder.
const placeholderSeen = -1

// IsPlaceholder reports whether a tree has made a directory up. Its old permissions are not known,
// so only root can use it.
func IsPlaceholder(e *container.Entry) bool { return e.Seen == placeholderSeen }

func isAdopted(e *container.Entry) bool { return isDir(e) && e.Seen <= 0 }

// parents has the directories in which inodes have names, each with the path that one recalls.
type parents struct {
	paths *spill.Map
	last  format.Ino
}

func (t *Tree) newParents() *parents { return &parents{paths: t.Space.NewMap()} }

func (p *parents) add(e *container.Entry) {
	for _, l := range e.Links {
		p.addLink(headLink{l.Dir, []byte(l.Path)})
	}
}

func (p *parents) addLink(l headLink) {
	if dir, _ := l.split(); l.dir != p.last && l.dir != format.RootIno {
		p.paths.Put(InoKey(l.dir), string(dir))
		p.last = l.dir
	}
}

// adopt gives an entry to each of the parents that lacks one.
func (t *Tree) adopt(ctx context.Context, p *parents) {
	unknown := t.Space.NewMap() // by path, so that a directory precedes those below it
	defer unknown.Clear()
	defer p.paths.Clear()
	for key, path := range p.paths.Scan("") {
		for dir := format.Ino(lastNumber(key)); dir != format.RootIno && cmp.Or(ctx.Err(), t.Err()) == nil; {
			e := t.firstEntry(ctx, dir)
			if e == nil {
				unknown.Put(path+"\x00"+InoKey(dir), "")
			}
			if e == nil || !t.IsLate(e) || len(e.Links) == 0 {
				break
			}
			e.Seen = 0
			t.insert(e)
			dir, path = e.Links[0].Dir, strings.TrimSuffix(e.Path(), NameOf(e.Links[0]).Base)
		}
	}
	for key := range unknown.Scan("") {
		if dir := format.Ino(lastNumber(key)); t.firstEntry(ctx, dir) == nil {
			t.addPlaceholder(ctx, dir, strings.TrimSuffix(key[:len(key)-9], "/"))
		}
	}
}

// addPlaceholder makes up a directory at a path, and those of its ancestors that are missing.
func (t *Tree) addPlaceholder(ctx context.Context, dir format.Ino, path string) {
	if path == "" || len(path) > unix.PathMax {
		return
	}
	parent, end := format.RootIno, -1
	for base := range strings.SplitSeq(path, "/") {
		name, ino := Name{parent, base}, dir
		if end += 1 + len(base); end < len(path) {
			if parent = t.subdir(ctx, name); parent != 0 {
				continue
			}
			ino = format.Ino(xxhash.Sum64String(name.key()) | 1<<63)
		}
		t.insert(&container.Entry{
			Ino: ino, Seen: placeholderSeen, Mode: unix.S_IFDIR | 0o700,
			Links: []container.Link{{Dir: name.Dir, Path: container.Name(path[:end])}},
		})
		parent = ino
	}
}

func (t *Tree) insert(e *container.Entry) {
	if e.Seq = 0; t.Dump != nil { // with a lower number it would count as deleted
		e.Seq = t.Dump.Seq
	}
	if t.browser != nil {
		t.browser.adopted = append(t.browser.adopted, e)
		return
	}
	t.holders.add(e)
	t.Entries.Add(e)
}

// firstEntry returns the entry of an inode, or its first late one, or nil.
func (t *Tree) firstEntry(ctx context.Context, ino format.Ino) *container.Entry {
	if t.browser == nil {
		return t.Entries.Get(ino)
	}
	set := t.gather(ctx, Selection{}, ino)
	t.askLater(ctx, set, []format.Ino{ino}, func(e *container.Entry) bool { return e != nil })
	return set.Get(ino)
}

// subdir returns the directory that holds a name, or 0.
func (t *Tree) subdir(ctx context.Context, name Name) format.Ino {
	h := t.holders
	if q := NewSelection().With(name); t.browser != nil {
		h = t.newHolders(t.gather(ctx, q, t.subdirs(ctx, q)...).All(), func(*container.Entry) {})
	}
	if rank, kind := h.of(name); kind == unix.S_IFDIR {
		return InoOfRank(rank)
	}
	return 0
}
