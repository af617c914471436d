// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/policy"
	"scoutfs/block"
	"scoutfs/btree/view"
	"scoutfs/format"
)

// Archive returns what the destinations at some addresses last knew of inodes of a volume. It is
// archive.LastKnown, whose comment describes the arguments and the result.
type Archive func(
	ctx context.Context, addresses []string, fsid uint64, exist []format.Ino, mayExist func(format.Ino) bool,
) ([]*container.Entry, error)

// ErrNoAddress says that the volume has an archive, and has lost the policy with its addresses.
var ErrNoAddress = errors.New("the volume has an archive, but the policy with its addresses is lost: " +
	"name the destinations with --archive ADDRESS, or give up their files with --without-archive")

// What the archiver keeps in a volume. See doc/design/archive.md#xattrs.
const (
	policyNote  = "trusted.archive.policy"
	policyFile  = "policy.toml"
	copyMark    = "scoutfs.hide.archive.copy."
	damagedMark = "scoutfs.hide.archive.damaged."
)

func isMark(name string) bool {
	return strings.HasPrefix(name, "scoutfs.hide.") && strings.Contains(name, ".archive.")
}

func hasCopies(e *container.Entry) bool { return len(e.Copies) > 0 }

// hasCopyMark reports whether the file itself records a good copy of its present contents.
func (p *patient) hasCopyMark() bool {
	return slices.ContainsFunc(p.xattrs, func(x xattr) bool {
		id, ok := strings.CutPrefix(x.name, copyMark)
		return ok && strings.HasPrefix(id, fmt.Sprint(p.in.DataVersion, ".")) && p.xattr(damagedMark+id) == nil
	})
}

// takeMarks replaces the file's marks by those of its record. An agent adds the marks of its state.
func (p *patient) takeMarks() {
	p.xattrs = slices.DeleteFunc(p.xattrs, func(x xattr) bool { return isMark(x.name) })
	for _, x := range p.record.Xattrs {
		if isMark(string(x.Name)) && len(x.Name) <= format.MaxNameLen && p.xattr(string(x.Name)) == nil {
			p.addXattr(string(x.Name), x.Value)
		}
	}
}

func (p *patient) takeAttributes() {
	e, in := p.record, &p.in
	in.Mode, in.UID, in.GID, p.isChanged = e.Mode&0o177777, e.UID, e.GID, true
	in.Rdev = unix.Major(e.Rdev)<<20 | unix.Minor(e.Rdev)
	in.Atime, in.Crtime = timespecOf(e.Atime), timespecOf(e.Crtime)
	if e.Type() != unix.S_IFREG || e.Version == in.DataVersion {
		in.Mtime = timespecOf(e.Mtime)
	}
	if p.inodeLen == format.InodeSizeV2 {
		in.Proj, in.Flags = e.Project, in.Flags&^format.InodeRetention
		if e.Retention {
			in.Flags |= format.InodeRetention
		}
	}
}

func timespecOf(t container.Time) format.Timespec {
	return format.Timespec{Sec: uint64(t[0]), Nsec: uint32(uint64(t[1]) % 1e9)}
}

func timeText(t container.Time) string { return time.Unix(t[0], 0).UTC().Format(time.RFC3339) }

// isValid reports whether the volume can store an xattr of a record.
func (r *rebuild) isValid(x container.Xattr) bool {
	name := string(x.Name)
	tags, ok := format.ParseTags(name)
	if tags&format.TagTotl != 0 {
		_, _, ok = (&xattr{name: name, value: x.Value}).total()
	} else if tags&format.TagIndx != 0 {
		_, _, ok = format.ParseIndxName(name)
		ok = ok && len(x.Value) == 0 && r.super.FmtVers >= 2
	}
	return ok && name != "" && len(name) <= format.MaxNameLen && len(x.Value) <= format.MaxXattrValue
}

// askArchive gets the records of the files that may have lost items.
func (r *rebuild) askArchive() error {
	var exist []format.Ino
	for _, p := range r.sorted() {
		_, isSuspect := r.suspects[p.ino]
		if (isSuspect || !p.hasInode()) && r.lost.meets(inodeSpan(p.ino)) && r.exists(p) {
			exist = append(exist, p.ino)
		}
	}
	mayBeUnseen := r.mayHideFiles()
	if len(exist) == 0 && !mayBeUnseen || r.o.NoArchive {
		return nil
	}
	addresses, err := r.addresses()
	if err != nil || len(addresses) == 0 {
		return err
	}
	entries, err := r.o.Archive(r.ctx, addresses, r.fsid, exist, func(ino format.Ino) bool {
		return mayBeUnseen && r.lost.has(format.KeyInode(ino))
	})
	if err != nil {
		return fmt.Errorf("cannot read the archive: name the destinations that answer with --archive ADDRESS, "+
			"or give up their files with --without-archive: %w", err)
	}
	for _, address := range addresses {
		r.archives = append(r.archives, policy.Redacted(address))
	}
	for _, e := range entries {
		if e.Ino == 0 {
			r.state = e
			continue
		}
		p, err := r.load(e.Ino)
		if err != nil {
			return err
		}
		p.record, p.source, r.nextIno = e, fromArchive, max(r.nextIno, e.Ino+1)
	}
	return nil
}

// addresses returns those of the volume's destinations. There are none without an archive.
func (r *rebuild) addresses() ([]string, error) {
	if len(r.o.Addresses) > 0 {
		return r.o.Addresses, nil
	}
	dir, err := r.lookup(name{format.RootIno, container.Dir})
	if err != nil {
		return nil, err
	}
	texts, err := r.policies(dir)
	if err != nil {
		return nil, err
	}
	if list := addressesIn(texts); list != nil {
		return list, nil
	}
	hasArchive := dir != nil || r.hasMarks
	if !hasArchive && !r.lost.meets(hashSpan(format.RootIno, format.TypeDirent, format.NameHash(container.Dir))) {
		return nil, nil
	}
	if texts, err = r.freedPolicies(); err != nil {
		return nil, err
	}
	list := addressesIn(texts)
	switch {
	case list != nil:
		r.notes = append(r.notes, "the addresses of the archive are from an earlier policy: if one is missing, "+
			"name all with --archive ADDRESS")
	case hasArchive:
		return nil, ErrNoAddress
	default:
		r.notes = append(r.notes, "no archive was found: if the volume has one, name it with --archive ADDRESS")
	}
	return list, nil
}

// addressesIn returns those of the first text that is a policy.
func addressesIn(texts [][]byte) []string {
	for _, text := range texts {
		if p, err := policy.Parse(text); err == nil && len(p.Destinations) > 0 {
			return slices.Sorted(maps.Values(p.Destinations))
		}
	}
	return nil
}

// policies returns the texts that may be the policy in a state directory, the most reliable first.
// It takes none from a directory that users could have made. A destination proves by itself that it
// is the right one.
func (r *rebuild) policies(dir *patient) (texts [][]byte, _ error) {
	if dir == nil || dir.hasInode() && (dir.in.UID != 0 || dir.in.Mode&0o022 != 0) {
		return nil, nil
	}
	if x := dir.xattr(policyNote); x != nil && !x.isTorn() {
		texts = append(texts, x.value)
	}
	f, err := r.lookup(name{dir.ino, policyFile})
	if err != nil {
		return nil, err
	}
	if f != nil && f.hasInode() && f.in.UID == 0 && dir.hasInode() {
		texts = append(texts, r.contentsOf(&f.file))
	}
	if shown := r.remains.files[dir.ino]; shown != nil {
		if x := shown.xattr(policyNote); x != nil && !x.isTorn() { // only root can set it
			texts = append(texts, x.value)
		}
	}
	return texts, nil
}

// contentsOf returns the bytes of a small file, or nil.
func (r *rebuild) contentsOf(f *file) (text []byte) {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	for _, e := range f.extents {
		for i := uint64(0); i < e.n && uint64(len(text)) < min(f.in.Size, policy.MaxSize); i++ {
			off := int64(uint64(e.Blkno)+i) << format.SmallShift
			if !e.isOnline() || block.ReadAt(r.o.data, buf, off) != nil {
				return nil
			}
			text = append(text, buf...)
		}
	}
	if uint64(len(text)) < f.in.Size {
		return nil
	}
	return text[:f.in.Size]
}

// lookup returns the file that has a name before the names are settled, or nil.
func (r *rebuild) lookup(n name) (*patient, error) {
	if err := r.loadHolders(n); err != nil {
		return nil, err
	}
	for _, p := range r.sorted() {
		if slices.ContainsFunc(p.links, func(l link) bool { return l.nameOf() == n }) {
			return p, nil
		}
	}
	return nil, nil
}

// loadHolders brings the files into memory whose entries on the volume have a name.
func (r *rebuild) loadHolders(n name) error {
	var inos []format.Ino
	err := r.each(hashSpan(n.dir, format.TypeDirent, format.NameHash(n.base)), func(it *view.Item) {
		if l, ok := parseLink(it); ok && l.name == n.base {
			inos = append(inos, l.ino)
		}
	})
	if err != nil {
		return err
	}
	for _, ino := range inos {
		if _, err := r.load(ino); err != nil {
			return err
		}
	}
	return nil
}

// restoreState gives the archive's state directory the notes that it has lost. Dumps leave that
// directory out, and without its notes no agent would recall the files.
func (r *rebuild) restoreState() error {
	if r.state == nil {
		return nil
	}
	n := name{format.RootIno, container.Dir}
	dir, err := r.holderOf(n)
	if err != nil {
		return err
	}
	if dir == nil {
		if !r.lost.meets(hashSpan(n.dir, format.TypeDirent, format.NameHash(n.base))) {
			return nil
		}
		dir = r.newFile(unix.S_IFDIR | 0o700)
		r.attach(dir, link{dir: n.dir, name: n.base})
	} else if !dir.isDir() || !r.lost.meets(typeSpan(dir.ino, format.TypeXattr, format.TypeXattr)) {
		return nil
	}
	for _, x := range r.state.Xattrs {
		if old := dir.xattr(string(x.Name)); old == nil && r.isValid(x) {
			dir.addXattr(string(x.Name), x.Value)
			dir.isChanged = true
			dir.note(Changed, fmt.Sprintf("its note %s is from the archive", x.Name))
		}
	}
	return nil
}

// resetQueue removes the name that tells the agents that their queue has all jobs. They then
// examine all files once.
func (r *rebuild) resetQueue() error {
	if !r.lost.meets(zoneSpan(format.ZoneFS, format.ZoneFS)) {
		return nil
	}
	var p *patient
	for dir, path := format.RootIno, []string{container.Dir, "queue", "intact"}; len(path) > 0; path = path[1:] {
		var err error
		if p, err = r.holderOf(name{dir, path[0]}); p == nil {
			return err
		}
		dir = p.ino
	}
	if p.kind() == unix.S_IFREG && len(p.links) == 1 && p.in.Size == 0 {
		p.result = nil
		p.remove()
	}
	return nil
}
