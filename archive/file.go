// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/policy"
	"scoutfs/format"
)

// State is what the archive has done with a file that has data.
type State int

// States of files. The numbers are parts of xattr names.
const (
	Pending    State = iota + 1 // a required copy is missing or not verified
	Releasable                  // online, with all copies
	Pinned                      // the same, but its rule keeps it online
	Released                    // offline, with all copies
	NoArchive                   // its rule excludes it
	Unmatched                   // there is no rule for it
	Damaged                     // a required copy is damaged, or it is offline without a good copy
)

// String returns the name that commands print.
func (s State) String() string {
	return [...]string{"nodata", "pending", "releasable", "pinned", "released", "noarchive", "unmatched", "damaged"}[s]
}

// file is an inode of any type as it was at one moment.
type file struct {
	container.Entry
	version         uint64 // for ioctls; see adoptGrowth
	dataSeq         uint64
	online, offline int64 // bytes
	ctime           int64
	totals          map[string]string // our xattrs with the tag totl
	recallError     string
	rule            *policy.Rule
}

var scratchPool = sync.Pool{New: func() any { return new([1 << 16]byte) }}

// examine reads an inode. It returns nil if that is deleted, or in the state directory.
func (a *Archive) examine(ino format.Ino, seq uint64) (*file, error) {
	return a.examineWith(ino, seq, 0)
}

// examineWith is examine with more flags for open.
func (a *Archive) examineWith(ino format.Ino, seq uint64, flags int) (*file, error) {
	f := &file{Entry: container.Entry{Ino: ino, Seq: seq, Seen: time.Now().UnixNano()}}
	if err := a.m.with(ino, unix.O_PATH, func(fd int) error { return f.read(a.m, fd, flags) }); err != nil {
		return nil, ignore(err, unix.ESTALE)
	}
	f.adoptGrowth()
	f.rule = f.matchRule(a.policy.Load())
	return f, nil
}

// matchRule returns the rule of the first name that gets copies: a link in a scratch directory must not exclude a file.
func (f *file) matchRule(p *policy.Policy) (first *policy.Rule) {
	for i, l := range f.Links {
		r := p.Match(&policy.File{Path: string(l.Path), Size: f.Size, UID: f.UID, GID: f.GID, Age: time.Since(time.Unix(f.Mtime[0], 0))})
		if r != nil && !r.NoArchive {
			return r
		}
		if i == 0 {
			first = r
		}
	}
	return first
}

// examineAll examines inodes at the same time. It reports those that cannot be read, and returns them too.
func (a *Archive) examineAll(inos []format.Ino, r *Report) (files []*file, failed []format.Ino) {
	s, statErr := a.m.statfs()
	files, errs := make([]*file, len(inos)), make([]error, len(inos))
	// The first pass asks file servers for all their leases, so that those that do not answer expire together.
	parallel(inos, func(i int, ino format.Ino) { files[i], errs[i] = a.examineWith(ino, s.CommittedSeq, unix.O_NONBLOCK) })
	for i, err := range errs {
		if err == unix.EWOULDBLOCK || err == unix.ELOOP { // the latter: a directory above was moved
			files[i], errs[i] = a.examine(inos[i], s.CommittedSeq)
		}
	}
	for i, err := range errs {
		if err = cmp.Or(statErr, err); err != nil {
			files[i], failed = nil, append(failed, inos[i])
			a.fail(r, "cannot read an inode: see the log of the mount", fmt.Sprint("inode ", inos[i]), err)
		}
	}
	return slices.DeleteFunc(files, func(f *file) bool { return f == nil }), failed
}

func (f *file) read(m *mount, fd, flags int) (err error) {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	f.Mode, f.UID, f.GID, f.Rdev, f.ctime = st.Mode, st.Uid, st.Gid, st.Rdev, st.Ctim.Sec
	f.Atime, f.Mtime = container.Time{st.Atim.Sec, st.Atim.Nsec}, container.Time{st.Mtim.Sec, st.Mtim.Nsec}
	buf := scratchPool.Get().(*[1 << 16]byte)
	defer scratchPool.Put(buf)
	if f.Links, err = m.links(f.Ino, int(st.Nlink), buf[:]); err != nil {
		return err
	}
	f.Links = slices.DeleteFunc(f.Links, func(l container.Link) bool { return isBelow(string(l.Path), container.Dir) })
	if len(f.Links) == 0 && f.Ino != format.RootIno {
		return unix.ESTALE
	}
	hidden := ""
	switch f.Type() {
	case unix.S_IFLNK:
		var n int
		n, err = unix.Readlinkat(fd, "", buf[:])
		f.Target = container.Name(buf[:max(n, 0)])
	case unix.S_IFREG, unix.S_IFDIR:
		err = m.with(f.Ino, readFlags|flags, func(fd int) error {
			x, err := m.attrs(fd)
			if err == nil {
				f.setAttrs(&x)
				hidden, err = hiddenXattrs(fd, buf[:4096])
			}
			return err
		})
	}
	if err != nil {
		return err
	}
	return f.readXattrs(pathOf(fd), hidden)
}

const readFlags = unix.O_RDONLY | unix.O_NOATIME

func isBelow(path, dir string) bool {
	rest, ok := strings.CutPrefix(path, dir)
	return dir == "." || ok && (rest == "" || rest[0] == '/')
}

func (f *file) setAttrs(x *format.IocAttrX) {
	f.Crtime, f.Project = container.Time{int64(x.CrtimeSec), int64(x.CrtimeNsec)}, x.ProjectID
	if f.Type() == unix.S_IFREG {
		f.Size, f.Version, f.version, f.dataSeq = int64(x.Size), x.DataVersion, x.DataVersion, x.DataSeq
		f.online, f.offline = int64(x.OnlineBlocks)<<format.SmallShift, int64(x.OfflineBlocks)<<format.SmallShift
		f.Retention = x.Bits&format.IocAttrRetention != 0
	}
}

func (f *file) readXattrs(path, hidden string) error {
	visible, err := sized(func(b []byte) (int, error) { return unix.Listxattr(path, b) })
	if err != nil {
		return err
	}
	names := strings.FieldsFunc(hidden+string(visible), func(r rune) bool { return r == 0 })
	slices.Sort(names) // also puts copies before their marks of damage
	for _, name := range names {
		value, err := getXattr(path, name)
		if ignore(err, unix.ENODATA, unix.EOPNOTSUPP) != nil {
			return err
		}
		if err == nil && !f.takeMark(name, string(value)) {
			f.Xattrs = append(f.Xattrs, container.Xattr{Name: container.Name(name), Value: value})
		}
	}
	return nil
}

// adoptGrowth keeps the copies of a released file valid that fallocate has made longer. That is the only call which
// changes the data version without waiting for the data. It adds zeros, and leaves data_seq alone. A truncate to the present
// size moves data_seq, so the state that an agent has last seen counts too. A copy that was made since has the zeros.
func (f *file) adoptGrowth() {
	if f.offline == 0 || len(f.Copies) == 0 {
		return
	}
	c := slices.MaxFunc(f.Copies, func(x, y container.Copy) int { return cmp.Compare(x.Version, y.Version) })
	untouched := c.DataSeq == f.dataSeq || f.online == 0 && f.totals[Released.mark()] != ""
	if c.Version < f.Version && c.Size <= f.Size && untouched {
		f.Version = c.Version
	}
}

// changed is when the contents last changed. Programs set mtime to any time, so it counts only within the inode's life.
func (f *file) changed() time.Time { return time.Unix(min(max(f.Mtime[0], f.Crtime[0]), f.ctime), 0) }

// copyAt returns the best copy of the present data in a destination, or nil. All agents choose the same.
func (f *file) copyAt(destination string) (best *container.Copy) {
	for i := range f.Copies {
		c := &f.Copies[i]
		if c.Destination == destination && c.Version == f.Version &&
			(best == nil || cmp.Or(cmp.Compare(trust(c), trust(best)), cmp.Compare(c.Object, best.Object)) > 0) {
			best = c
		}
	}
	return best
}

// Degrees of trust in a copy.
const (
	missing = iota
	damaged
	unverified
	verified
)

func trust(c *container.Copy) int {
	switch {
	case c == nil:
		return missing
	case c.Damaged:
		return damaged
	case c.Verified == 0:
		return unverified
	}
	return verified
}

func (f *file) state() State {
	switch {
	case !f.HasData():
		return 0
	case f.offline > 0 && !slices.ContainsFunc(f.Copies, func(c container.Copy) bool { return c.Version == f.Version && !c.Damaged }):
		return Damaged
	case f.rule == nil:
		return Unmatched
	case f.rule.NoArchive:
		return NoArchive
	}
	complete := true
	for _, want := range f.rule.Copies {
		t := trust(f.copyAt(want.To))
		if t == damaged {
			return Damaged
		}
		complete = complete && t == verified
	}
	switch {
	case !complete:
		return Pending
	case f.offline > 0 && f.online == 0:
		return Released
	case f.rule.NoRelease:
		return Pinned
	}
	return Releasable
}

// metadataSum changes with the names and attributes that a restore needs. The rename of a directory above leaves it alone.
func metadataSum(fsid uint64, e *container.Entry) container.Sum {
	sum := xxhash.New()
	fmt.Fprintln(sum, fsid, e.Ino, e.Mode, e.UID, e.GID, e.Size, e.Mtime, e.Project, e.Retention)
	for _, l := range e.Links {
		fmt.Fprintf(sum, "%d %q", l.Dir, filepath.Base(string(l.Path)))
	}
	for _, x := range e.Xattrs {
		fmt.Fprintf(sum, "%q %x", x.Name, x.Value)
	}
	return container.Sum(sum.Sum64())
}

// walk calls fn for the regular files at and below the paths, once for each inode.
func (a *Archive) walk(ctx context.Context, paths []string, r *Report, fn func(path string, f *file) error) error {
	linked := make(map[format.Ino]bool)
	var root unix.Stat_t
	if err := unix.Fstat(a.m.fd, &root); err != nil {
		return err
	}
	visit := func(path string, d fs.DirEntry, err error) error {
		var st unix.Stat_t
		var f *file
		if err == nil {
			err = unix.Lstat(path, &st)
		}
		switch ino := format.Ino(st.Ino); {
		case err != nil:
		case st.Dev != root.Dev && d.IsDir():
			return fs.SkipDir
		case st.Dev == root.Dev && d.Type().IsRegular() && !linked[ino]:
			if st.Nlink > 1 {
				linked[ino] = true
			}
			f, err = a.examine(ino, 0)
		}
		if err != nil && (d == nil || !errors.Is(err, unix.ENOENT)) {
			a.fail(r, "cannot read a file", path, err)
		}
		if f == nil || ctx.Err() != nil {
			return ctx.Err()
		}
		return fn(path, f)
	}
	for _, path := range paths {
		rel, err := a.m.relative(path)
		if err == nil {
			err = filepath.WalkDir(filepath.Join(a.m.dir, rel), visit)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
