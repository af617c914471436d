// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/state"
	"scoutfs/client"
	"scoutfs/format"
)

// Table reads and marks the inodes of the volume.
type Table struct {
	env          *env.Env
	dir          *state.Dir
	destinations *destination.Set
	volume       env.Volume // the volume of env, or the one from [Together]
	settling     *inodeLocks
	isSettling   bool // [Table.lockEach] holds the lock of the file
}

// NewTable returns the inodes of an archive's volume.
func NewTable(e *env.Env, dir *state.Dir, destinations *destination.Set) *Table {
	return &Table{env: e, dir: dir, destinations: destinations, volume: e.Volume,
		settling: &inodeLocks{held: make(map[format.Ino]chan struct{})}}
}

// Detail says how much of an inode is read.
type Detail int

const (
	// Brief leaves out the xattrs of users and the targets of symbolic links.
	Brief Detail = iota
	// Whole is for entries that are written to a destination, or compared with one.
	Whole
	// Planning is Whole for a caller that only decides what a file needs. A file without copies
	// gets the version 1: the volume pays for each version that it shows, and most such files are
	// busy.
	Planning
)

const (
	batchSize = env.MaxTogether
	// MaxMetadata is how many bytes of its names, and of its user.* xattrs, are kept of an inode.
	MaxMetadata = 16 << 20
	// lightMetadata is the same for the inodes of a batch. Those with more are read one at a time.
	lightMetadata = 64 << 10
	itemOverhead  = 64 // bytes that a name or an xattr takes beside its text
)

// Examine reads an inode. It returns nil if that is deleted, or in the state directory.
func (t *Table) Examine(ino format.Ino, d Detail) (*File, error) {
	f, err := t.examine(ino, d, t.newPaths())
	if err != nil {
		return nil, env.Ignore(err, unix.ESTALE)
	}
	return f, nil
}

func (t *Table) examine(ino format.Ino, d Detail, p *paths) (*File, error) {
	f, names, err := t.read(ino, d, MaxMetadata)
	if err != nil {
		return nil, err
	}
	if f.IsPartial && d != Brief {
		t.env.Rare.Warn("partial",
			"an inode has more than 16 MiB of names or of xattrs: the archive leaves the rest out; tell its owner",
			"ino", ino, "uid", f.UID)
	}
	return f, t.name(f, names, p)
}

// Nameless reads an inode that is open but has no name, or none that can be read.
func (t *Table) Nameless(ino format.Ino) (*File, error) { return t.nameless(ino, 0) }

// WithXattrs is [Table.Nameless] with the xattrs of users.
func (t *Table) WithXattrs(ino format.Ino) (*File, error) { return t.nameless(ino, MaxMetadata) }

func (t *Table) nameless(ino format.Ino, limit int) (*File, error) {
	f := &File{Entry: container.Entry{Ino: ino}}
	if err := t.setAttrs(f, t.volume.Attrs); err != nil {
		return nil, err
	}
	err := t.readXattrs(f, limit)
	f.adoptGrowth()
	return f, err
}

// Pathless reads an inode below a directory that cannot be read. Its links have the true
// directories and paths in [LostDir], and its rule is unknown.
func (t *Table) Pathless(ino format.Ino, d Detail) (*File, error) {
	seq, err := t.volume.StableSeq()
	if err != nil {
		return nil, err
	}
	f, names, err := t.read(ino, d, MaxMetadata)
	if err != nil {
		return nil, err
	}
	for _, n := range names {
		path := fmt.Sprintf("%s/%d/%s", LostDir, n.Dir, n.Name)
		f.Links = append(f.Links, container.Link{Dir: n.Dir, Path: container.Name(path)})
	}
	f.Seq, f.IsPathless = seq, true
	f.adoptGrowth()
	return f, nil
}

// Each examines inodes, many at a time and with bounded memory. It leaves out those for which
// Examine returns nil. With an error comes a file that has only its number.
func (t *Table) Each(inos []format.Ino, d Detail) iter.Seq2[*File, error] {
	return func(yield func(*File, error) bool) {
		for batch := range slices.Chunk(inos, batchSize) {
			seq, seqErr := t.volume.StableSeq()
			results, p := make([]lightRead, len(batch)), t.newPaths()
			seen := t.env.Now().UnixNano() // the time must precede the tree call, which reads the attributes
			ask := func(_ int, ino format.Ino) client.TreeEntry { return client.AskInode(ino, d == Planning) }
			Fetching(t, batch, nil, ask, func(t *Table, i int, ino format.Ino) {
				r := &results[i]
				if r.err = seqErr; r.err == nil {
					r.file, r.names, r.err = t.read(ino, d, lightMetadata)
				}
				if r.err == nil {
					r.file.Seen = seen
				}
			})
			p.readAhead(results)
			for i, r := range results {
				if r.file, r.err = t.complete(batch[i], r, d, p); r.err == unix.ESTALE {
					continue
				}
				if r.err != nil {
					r.file = &File{Entry: container.Entry{Ino: batch[i]}}
				}
				if r.file.Seq = seq; !yield(r.file, r.err) {
					return
				}
			}
		}
	}
}

// lightRead is the result of [Table.read] with the limit lightMetadata.
type lightRead struct {
	file  *File
	names []client.Name
	err   error
}

// complete gives a file its paths. It reads the inode again if the light read has left a part out.
func (t *Table) complete(ino format.Ino, r lightRead, d Detail, p *paths) (*File, error) {
	switch {
	case r.err != nil:
		return nil, r.err
	case r.file.IsPartial:
		return t.examine(ino, d, p)
	}
	return r.file, t.name(r.file, r.names, p)
}

// Refresh gives a file the attributes that it has now. It does nothing, and reports false, unless
// the file has data and all of it is online.
func (t *Table) Refresh(f *File) bool {
	now := *f
	if err := t.setAttrs(&now, t.volume.Attrs); err != nil || now.Offline > 0 || !now.HasData() {
		return false
	}
	*f = now
	return true
}

func (t *Table) setAttrs(f *File, get func(format.Ino) (client.Attrs, error)) error {
	seen := t.env.Now().UnixNano()
	a, err := get(f.Ino)
	if err != nil {
		return err
	}
	f.Seen = seen
	f.takeAttrs(&a)
	return nil
}

func (f *File) takeAttrs(a *client.Attrs) {
	f.Mode, f.UID, f.GID, f.Rdev = a.Mode, a.UID, a.GID, a.Rdev
	f.Atime, f.Mtime, f.ctime, f.MetaSeq = a.Atime, a.Mtime, a.Ctime[0], a.MetaSeq
	if f.Type() == unix.S_IFREG || f.Type() == unix.S_IFDIR {
		f.Crtime, f.Project = a.Crtime, a.Project
	}
	if f.Type() == unix.S_IFREG {
		f.Size, f.Version, f.DataVersion, f.DataSeq = a.Size, a.Version, a.Version, a.DataSeq
		f.Online, f.Offline, f.Retention = a.Online, a.Offline, a.Retention && !f.isOnlyHeld
	}
}

// isLeftOut reports whether an inode has no name, or only one in the state directory. Such a file
// may have millions of xattrs.
func (t *Table) isLeftOut(ino format.Ino, names []client.Name) bool {
	return len(names) == 0 && ino != format.RootIno || len(names) == 1 && names[0].Dir == t.dir.Ino()
}

// read reads all of an inode but its paths, with up to limit bytes of names and of user.* xattrs.
func (t *Table) read(ino format.Ino, d Detail, limit int) (f *File, names []client.Name, err error) {
	v := t.volume
	get := v.Attrs
	if d == Planning {
		get = v.Peek
	}
	f = &File{Entry: container.Entry{Ino: ino}}
	if err := t.setAttrs(f, get); err != nil {
		return nil, nil, err
	}
	size := 0
	err = v.Names(ino, func(n client.Name) bool {
		if size += len(n.Name) + itemOverhead; size > limit {
			f.IsPartial = true
			return false
		}
		names = append(names, n)
		return true
	})
	if err != nil {
		return nil, nil, err
	}
	if t.isLeftOut(ino, names) {
		return nil, nil, unix.ESTALE
	}
	if d == Brief {
		limit = 0
	} else if f.Type() == unix.S_IFLNK {
		target, err := v.Readlink(ino)
		if err != nil {
			return nil, nil, err
		}
		f.Target = container.Name(target)
	}
	if err = t.readXattrs(f, limit); err == nil && d == Planning && (len(f.Copies) > 0 || f.damage.Version != 0) {
		err = t.setAttrs(f, v.Attrs)
	}
	return f, names, err
}

func (t *Table) readXattrs(f *File, limit int) error {
	var list []client.Xattr
	size := 0
	err := t.volume.Xattrs(f.Ino, limit > 0, func(x client.Xattr) bool {
		n := len(x.Name) + len(x.Value) + itemOverhead
		if client.IsUserXattr(x.Name) {
			if size += n; size > limit {
				f.IsPartial = true
				return false
			}
		}
		list, f.weight = append(list, x), f.weight+n
		return true
	})
	f.takeXattrs(list)
	return err
}

// takeXattrs sorts a list by name, decodes its marks, and keeps its other xattrs.
func (f *File) takeXattrs(list []client.Xattr) {
	slices.SortFunc(list, func(x, y client.Xattr) int { return cmp.Compare(x.Name, y.Name) })
	for _, x := range list {
		if !f.takeMark(x.Name, string(x.Value)) {
			f.Xattrs = append(f.Xattrs, container.Xattr{Name: container.Name(x.Name), Value: x.Value})
		}
	}
}

// name gives a file its links and its rule. ESTALE if it has no name outside of the state
// directory.
func (t *Table) name(f *File, names []client.Name, p *paths) error {
	for try := 0; ; try++ {
		isMoving, err := p.addLinks(f, names)
		if err != nil {
			return err
		}
		if !isMoving {
			break
		}
		if try == 10 {
			return unix.ELOOP
		}
		// A directory is gone since the names were read, so the inode has left it.
		again, newNames, err := t.read(f.Ino, Brief, MaxMetadata)
		if err != nil {
			return err
		}
		names, f.IsPartial = newNames, f.IsPartial || again.IsPartial
	}
	return t.setRule(f)
}

// setRule completes a file that has its links. ESTALE if there are none.
func (t *Table) setRule(f *File) error {
	if len(f.Links) == 0 && f.Ino != format.RootIno {
		return unix.ESTALE
	}
	f.adoptGrowth()
	f.Rule = f.RuleAt(t.dir.Policy(), t.env.Now())
	return nil
}
