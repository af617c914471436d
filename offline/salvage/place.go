// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/base/text"
	"scoutfs/btree/view"
	"scoutfs/format"
	"scoutfs/offline/salvage/blockset"
)

// lostAndFound takes the files that cannot have their own names.
const lostAndFound = "lost+found"

// name is a name in a directory.
type name struct {
	dir  format.Ino
	base string
}

func (l *link) nameOf() name { return name{l.dir, l.name} }

func linkOf(p *patient, l container.Link) link {
	return link{dir: l.Dir, ino: p.ino, name: path.Base(string(l.Path))}
}

// mayBeLost reports whether an entry with a name may have been in holes with all that would show
// it.
func (r *rebuild) mayBeLost(l link) bool {
	return isName(l.name) && r.lost.meets(hashSpan(l.ino, format.TypeBackref, uint64(l.dir))) &&
		r.lost.meets(hashSpan(l.dir, format.TypeDirent, format.NameHash(l.name)))
}

// isOnlyInHoles reports whether all three items of an entry may be stale.
func (r *rebuild) isOnlyInHoles(l link) bool {
	keys := l.keys()
	return r.stale.has(keys[0]) && r.stale.has(keys[1]) && r.stale.has(keys[2])
}

// fragment is what is left of the contents of a file.
type fragment struct {
	of *patient
	file
}

// keepFragment remembers the data blocks of a file that is about to lose them.
func (r *rebuild) keepFragment(p *patient) {
	online := slices.DeleteFunc(slices.Clone(p.extents), func(e extent) bool { return !e.isOnline() })
	if len(online) == 0 {
		return
	}
	f := fragment{of: p}
	f.setExtents(online)
	f.in.Size = online[len(online)-1].end() << format.SmallShift
	if p.hasInode() && !p.hasStaleData {
		f.in.Size = p.in.Size
	}
	r.fragments = append(r.fragments, f)
}

// place gives each file that stays at least one name that can be reached from the root.
func (r *rebuild) place() error {
	if len(r.files) == 0 {
		return nil
	}
	for _, step := range []func() error{
		r.keepNames, r.restoreNames, r.restoreState, r.resetQueue, r.cutCycles, r.adoptNameless,
		r.addFragments, r.updateDirs,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	for _, p := range r.files {
		nlink := p.wantedLinks()
		if len(p.links) == 0 && !p.isDir() && p.hasInode() && p.in.Nlink == 0 {
			continue
		}
		if !p.isGone && !p.isStale && !p.isDir() && nlink < p.in.Nlink && r.lost.meets(inodeSpan(p.ino)) {
			p.note(Changed, "it has lost "+text.Counted(int(p.in.Nlink-nlink), "name", "names"))
		}
		p.in.Nlink = nlink
		if p.isChanged {
			p.in.MetaSeq, p.in.Version = r.seq, p.in.Version+1
		}
	}
	return nil
}

// isDirectory brings a directory into memory, and reports whether it stays.
func (r *rebuild) isDirectory(ino format.Ino) (bool, error) {
	p, err := r.load(ino)
	return err == nil && !p.isGone && p.isDir() && (p.in.Nlink > 0 || r.exists(p)), err
}

// keepNames settles the names that the files have. Of two entries with one name, and of two entries
// of one directory, the stale one goes.
func (r *rebuild) keepNames() error {
	for _, p := range r.sorted() {
		for _, l := range p.links {
			if err := r.loadHolders(l.nameOf()); err != nil {
				return err
			}
		}
	}
	var all []link
	for _, p := range r.sorted() {
		all, p.links = append(all, p.links...), nil
	}
	doubt := func(l link) int {
		if r.isOnlyInHoles(l) {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(all, func(a, b link) int { return cmp.Or(doubt(a)-doubt(b), cmp.Compare(b.pos, a.pos)) })
	for _, l := range all {
		p := r.files[l.ino]
		ok, err := r.isDirectory(l.dir)
		if err != nil {
			return err
		}
		if ok && r.names[l.nameOf()] == nil && (!p.isDir() || len(p.links) == 0) {
			r.attach(p, l)
		} else {
			p.formerly = append(p.formerly, l)
		}
	}
	return nil
}

func (r *rebuild) attach(p *patient, l link) {
	l.ino, l.typ = p.ino, format.DirentType(p.in.Mode)
	p.links, r.names[l.nameOf()] = append(p.links, l), p
}

// holderOf returns the file that has a name, or nil.
func (r *rebuild) holderOf(n name) (*patient, error) {
	if p := r.names[n]; p != nil {
		return p, nil
	}
	var holder format.Ino
	err := r.each(hashSpan(n.dir, format.TypeDirent, format.NameHash(n.base)), func(it *view.Item) {
		if l, ok := parseLink(it); ok && l.name == n.base {
			holder = l.ino
		}
	})
	if err != nil || holder == 0 {
		return nil, err
	}
	p, err := r.load(holder)
	if err != nil || !slices.ContainsFunc(p.links, func(l link) bool { return l.nameOf() == n }) {
		return nil, err
	}
	return p, nil
}

// restoreNames adds the names that only the archive still knows.
func (r *rebuild) restoreNames() error {
	for _, p := range r.sorted() {
		if p.isGone || p.record == nil || p.ino == format.RootIno {
			continue
		}
		want := len(p.record.Links)
		if p.isDir() {
			want = 1
		} else if p.in.Nlink > 0 && !p.isStale {
			want = int(p.in.Nlink)
		}
		for _, recorded := range p.record.Links {
			l := linkOf(p, recorded)
			if len(p.links) >= want || !r.mayBeLost(l) && len(p.links) > 0 || !isName(l.name) {
				continue
			}
			ok, err := r.isDirectory(l.dir)
			if err != nil {
				return err
			}
			holder, err := r.holderOf(l.nameOf())
			if err != nil {
				return err
			}
			if !ok || holder != nil {
				continue
			}
			r.attach(p, l)
			if p.isCurrent && p.source == fromArchive {
				p.note(Restored, "a name of it is from "+p.source)
			} else {
				p.note(Changed, "a name of it is from "+p.source+", and may not be the last")
			}
		}
		if len(p.links) > 0 && len(p.links) < want && (p.in.Nlink == 0 || p.isStale) {
			p.note(Changed, "it may have lost names")
		}
	}
	return nil
}

// linkUp returns an entry that leads to a file, if there is one. It is the first entry that a file
// in memory has or had.
func (r *rebuild) linkUp(ino format.Ino, orFormer bool) (up link, ok bool, _ error) {
	if p := r.files[ino]; p != nil {
		if len(p.links) > 0 {
			return p.links[0], true, nil
		}
		if orFormer && len(p.formerly) > 0 {
			return p.formerly[0], true, nil
		}
		return up, false, nil
	}
	err := r.each(typeSpan(ino, format.TypeBackref, format.TypeBackref), func(it *view.Item) {
		if !ok {
			up, ok = parseLink(it)
		}
	})
	return up, ok, err
}

// cutCycles takes its name from each directory that is its own ancestor.
func (r *rebuild) cutCycles() error {
	isFine := map[format.Ino]bool{format.RootIno: true}
	for _, p := range r.sorted() {
		way := make(map[format.Ino]bool)
		for at := p.ino; p.isDir() && !isFine[at]; {
			if way[at] {
				dir, err := r.load(at)
				if err != nil {
					return err
				}
				delete(r.names, dir.links[0].nameOf())
				dir.formerly, dir.links = append(dir.formerly, dir.links...), nil
				break
			}
			way[at] = true
			up, ok, err := r.linkUp(at, false)
			if err != nil {
				return err
			}
			if !ok {
				break
			}
			at = up.dir
		}
		maps.Copy(isFine, way)
	}
	return nil
}

func (r *rebuild) adoptNameless() error {
	for _, p := range r.sorted() {
		if p.isGone || !p.hasInode() || len(p.links) > 0 || p.ino == format.RootIno {
			continue
		}
		if err := r.putAside(p, p.asideName()); err != nil {
			return err
		}
		p.isChanged = true
		p.note(Moved, "its name is lost")
	}
	return nil
}

// asideName is the name of a file, or of its fragment, in lost+found.
func (p *patient) asideName() string {
	base := ""
	if list := slices.Concat(p.links, p.formerly); len(list) > 0 {
		base = "-" + list[0].name
	} else if p.record != nil && len(p.record.Links) > 0 {
		base = "-" + strings.ReplaceAll(path.Base(p.record.Path()), "\x00", "")
	}
	text := fmt.Sprint(p.ino, base)
	return text[:min(len(text), format.MaxNameLen)]
}

// addFragments keeps the data that belongs to no file any more, because it may be the only copy.
func (r *rebuild) addFragments() error {
	for _, f := range r.fragments {
		p := r.newFile(unix.S_IFREG | 0o600)
		p.setExtents(f.extents)
		p.in.Size = f.in.Size
		if err := r.putAside(p, "part-of-"+f.of.asideName()); err != nil {
			return err
		}
		p.note(Created, fmt.Sprintf("it has what is left of inode %d, with holes for the rest", f.of.ino))
	}
	if r.hidesData || len(r.stale) == 0 && !r.mayHideFiles() && !slices.ContainsFunc(r.sorted(),
		func(p *patient) bool { return p.hasLostData }) {
		return nil
	}
	var list []extent
	at := uint64(0)
	for start, n := range blockset.InNeither(r.usedData, r.freeData, uint64(format.FirstDataBlkno)) {
		list, at = append(list, extent{start: at, n: n, Blkno: format.Blkno(start)}), at+n
	}
	if len(list) == 0 {
		return nil
	}
	p := r.newFile(unix.S_IFREG | 0o600)
	p.setExtents(list)
	p.in.Size = at << format.SmallShift
	p.note(Created, fmt.Sprintf("it has the %s that lost extents have mapped: remove it to free them",
		text.Counted(int(at), "data block", "data blocks")))
	return r.putAside(p, "blocks-without-owner")
}

func (r *rebuild) newFile(mode uint32) *patient {
	p := &patient{ino: r.nextIno, inodeLen: format.InodeSize(uint64(r.super.FmtVers)), isChanged: true}
	p.in = format.Inode{
		Mode: mode, DataSeq: r.seq, DataVersion: 1, NextReaddirPos: format.FirstReaddirPos,
		Atime: r.now, Ctime: r.now, Mtime: r.now, Crtime: r.now,
	}
	r.files[p.ino] = p
	r.nextIno++
	return p
}

// putAside gives a file a name in a new directory that only root can enter. The file may have been
// in a directory that kept users out.
func (r *rebuild) putAside(p *patient, base string) error {
	if r.lostDir == nil {
		at := name{format.RootIno, lostAndFound}
		top, err := r.holderOf(at)
		if err != nil {
			return err
		}
		if top == nil {
			top = r.newFile(unix.S_IFDIR | 0o700)
			r.attach(top, link{dir: at.dir, name: at.base})
		}
		at = (name{top.ino, fmt.Sprint("salvage-", r.seq)})
		if !top.isDir() || top.in.UID != 0 {
			at = name{format.RootIno, fmt.Sprint(lostAndFound, "-salvage-", r.seq)}
		}
		for {
			holder, err := r.holderOf(at)
			if err != nil {
				return err
			}
			if holder == nil {
				break
			}
			at.base += "+"
		}
		r.lostDir = r.newFile(unix.S_IFDIR | 0o700)
		r.attach(r.lostDir, link{dir: at.dir, name: at.base})
	}
	r.attach(p, link{dir: r.lostDir.ino, name: base[:min(len(base), format.MaxNameLen)]})
	return nil
}

// updateDirs gives the new entries their positions, and each directory the sums of its entries.
func (r *rebuild) updateDirs() error {
	for isLoaded := false; !isLoaded; { // a directory in memory has an entry too
		before := len(r.files)
		dirs := slices.Collect(maps.Keys(r.takenOut))
		for _, p := range r.files {
			for _, l := range p.links {
				dirs = append(dirs, l.dir)
			}
		}
		slices.Sort(dirs)
		for _, dir := range slices.Compact(dirs) {
			if _, err := r.load(dir); err != nil {
				return err
			}
		}
		isLoaded = len(r.files) == before
	}
	for dir, links := range r.takenOut {
		for _, l := range links {
			r.files[dir].entries.add(&l, -1)
		}
	}
	all := r.sorted()
	for _, p := range all {
		for _, l := range slices.Concat(p.links, p.formerly) {
			if dir := r.files[l.dir]; dir != nil {
				dir.in.NextReaddirPos = max(dir.in.NextReaddirPos, dir.entries.nextPos, l.pos+1)
				dir.nameBytes -= min(dir.nameBytes, uint64(len(l.name)))
			}
		}
	}
	for _, dir := range all {
		dir.nameBytes -= min(dir.nameBytes, dir.entries.nameBytes)
	}
	for _, p := range all {
		for i := range p.links {
			l, dir := &p.links[i], r.files[p.links[i].dir]
			if l.pos == 0 {
				l.pos = dir.in.NextReaddirPos
				dir.in.NextReaddirPos++
			}
			dir.entries.add(l, 1)
		}
	}
	for _, dir := range all {
		if !dir.isDir() || dir.isGone {
			continue
		}
		dir.isChanged = dir.isChanged || dir.in.Size != dir.entries.nameBytes
		dir.in.Size, dir.in.NextReaddirPos = dir.entries.nameBytes, max(dir.in.NextReaddirPos, dir.entries.nextPos)
		if dir.nameBytes > 0 {
			dir.note(Changed, "it has lost entries whose names are not known")
		}
	}
	return nil
}
