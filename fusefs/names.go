// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/fusefs/kernelcache"
	"scoutfs/volume"
	"scoutfs/volume/coherence"
)

// Lookup finds a name. If it does not exist, the kernel gets an
// entry without inode, which it may cache as well.
func (f *FS) Lookup(cancel <-chan struct{}, h *fuse.InHeader, n string, out *fuse.EntryOut) fuse.Status {
	if kernelcache.IsOwn(h.Pid) {
		return errStale
	}
	if f.isAlias(h.NodeId) {
		return f.lookupInAlias(cancel, h, n, out)
	}
	c, names, asker := f.caller(h, cancel), f.names.Begin(Ino(h.NodeId)), f.ask(h)
	if m := kernelcache.MoveOf(h.Pid); m != nil {
		return f.lookupForMove(&c, asker, n, m, out)
	}
	a, err := f.vol.Lookup(&c, Ino(h.NodeId), n)
	if err == syscall.ENOENT {
		out.SetEntryTimeout(f.names.Missing(names))
		return fuse.OK
	}
	if err != nil {
		return f.errno(err)
	}
	timeout, ok := f.nameTimeout(names, n, &a, h)
	if !ok {
		f.names.ConfirmNameOf(a.Ino)
		return f.Lookup(cancel, h, n, out)
	}
	f.fillEntry(&a, out)
	out.SetEntryTimeout(timeout)
	f.tellEntry(asker, out)
	return fuse.OK
}

// nameTimeout returns how long the kernel may keep a name. If the reply must not have the inode, it
// drops the reference and returns false. lookup is nil for an entry of a list.
func (f *FS) nameTimeout(q coherence.Naming, n string, a *volume.Attr, lookup *fuse.InHeader) (time.Duration, bool) {
	if !isDirectory(a) || n == "." || n == ".." {
		return f.names.Found(q), true
	}
	n = name(n)
	if !f.names.Place(q, n, a.Ino) {
		if lookup == nil {
			f.forget(a.Ino, 1)
			return 0, false
		}
		f.names.Move(q, n, a.Ino, threadOf(lookup))
	}
	timeout, ok := f.names.FoundDirectory(q, n, a.Ino, lookup != nil)
	if !ok {
		f.forget(a.Ino, 1)
	}
	return timeout, ok
}

func threadOf(h *fuse.InHeader) int32 {
	if kernelcache.IsLookingUp(h.Pid) {
		return coherence.OwnThread
	}
	return int32(h.Pid)
}

// lookupForMove answers the two lookups of a [kernelcache.Move]. The source is the directory, and
// the target is missing. If the directory has lost that name since, EINTR ends the call: any other
// error would make the kernel drop what it has there now.
func (f *FS) lookupForMove(
	c *volume.Caller, asker coherence.Asker, n string, m *kernelcache.Move, out *fuse.EntryOut,
) fuse.Status {
	a, err := f.vol.Lookup(c, m.To.Dir, m.To.Name)
	if err != nil {
		return fuse.EINTR
	}
	if a.Ino == m.Dir && n == m.Source {
		f.fillEntry(&a, out)
		f.tellEntry(asker, out)
		return fuse.OK
	}
	f.forget(a.Ino, 1)
	if a.Ino != m.Dir {
		return fuse.EINTR
	}
	return fuse.ENOENT
}

func isDirectory(a *volume.Attr) bool { return a.Mode&syscall.S_IFMT == syscall.S_IFDIR }

// Mknod makes files of any type but directories.
func (f *FS) Mknod(cancel <-chan struct{}, in *fuse.MknodIn, n string, out *fuse.EntryOut) fuse.Status {
	c, names := f.caller(&in.InHeader, cancel), f.names.Begin(Ino(in.NodeId))
	c.Umask = in.Umask
	a, err := f.vol.Mknod(&c, Ino(in.NodeId), name(n), in.Mode, decodeDev(in.Rdev))
	return f.entry(names, &a, err, out)
}

// Mkdir makes a directory.
func (f *FS) Mkdir(cancel <-chan struct{}, in *fuse.MkdirIn, n string, out *fuse.EntryOut) fuse.Status {
	c, names := f.caller(&in.InHeader, cancel), f.names.Begin(Ino(in.NodeId))
	c.Umask = in.Umask
	a, err := f.vol.Mkdir(&c, Ino(in.NodeId), name(n), in.Mode)
	for err == nil { // another mount can rename even a new directory
		if _, ok := f.names.FoundDirectory(names, name(n), a.Ino, false); ok {
			f.names.Place(names, name(n), a.Ino)
			break
		}
		f.names.ConfirmNameOf(a.Ino)
	}
	return f.entry(names, &a, err, out)
}

// Symlink makes a symbolic link.
func (f *FS) Symlink(cancel <-chan struct{}, h *fuse.InHeader, target, n string, out *fuse.EntryOut) fuse.Status {
	c, names := f.caller(h, cancel), f.names.Begin(Ino(h.NodeId))
	a, err := f.vol.Symlink(&c, Ino(h.NodeId), name(n), name(target))
	return f.entry(names, &a, err, out)
}

// Readlink reads a symbolic link.
func (f *FS) Readlink(cancel <-chan struct{}, h *fuse.InHeader) ([]byte, fuse.Status) {
	c := f.caller(h, cancel)
	c.Atime = f.atimeRule(0, false)
	s, err := f.vol.Readlink(&c, Ino(h.NodeId))
	return []byte(s), f.errno(err)
}

// Link gives an inode another name.
func (f *FS) Link(cancel <-chan struct{}, in *fuse.LinkIn, n string, out *fuse.EntryOut) fuse.Status {
	c, names := f.caller(&in.InHeader, cancel), f.names.Begin(Ino(in.NodeId))
	a, err := f.vol.Link(&c, Ino(in.Oldnodeid), Ino(in.NodeId), name(n))
	return f.oldEntry(names, &a, err, out)
}

// Unlink removes a name that is not a directory's.
func (f *FS) Unlink(cancel <-chan struct{}, h *fuse.InHeader, n string) fuse.Status {
	c := f.caller(h, cancel)
	return f.errno(f.vol.Unlink(&c, Ino(h.NodeId), n))
}

// Rmdir removes an empty directory.
func (f *FS) Rmdir(cancel <-chan struct{}, h *fuse.InHeader, n string) fuse.Status {
	c := f.caller(h, cancel)
	err := f.vol.Rmdir(&c, Ino(h.NodeId), n)
	if err == nil {
		f.names.Removed(coherence.Name{Dir: Ino(h.NodeId), Name: n})
	}
	return f.errno(err)
}

// Rename moves a name.
func (f *FS) Rename(cancel <-chan struct{}, in *fuse.RenameIn, from, to string) fuse.Status {
	if m := kernelcache.MoveOf(in.Pid); m != nil { // the volume has the new name already
		f.names.MovesName(m.Dir, m.To.Dir)
		return fuse.OK
	}
	if f.isAlias(in.Newdir) {
		return errStale
	}
	c := f.caller(&in.InHeader, cancel)
	source := coherence.Name{Dir: Ino(in.NodeId), Name: name(from)}
	target := coherence.Name{Dir: Ino(in.Newdir), Name: name(to)}
	err := f.vol.Rename(&c, source.Dir, source.Name, target.Dir, target.Name, in.Flags)
	if err == nil {
		f.names.Renamed(source, target, in.Flags&unix.RENAME_EXCHANGE != 0)
	}
	return f.errno(err)
}

// OpenDir opens a directory.
func (f *FS) OpenDir(_ <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	out.Fh = f.handle(in.Flags)
	out.OpenFlags = f.listingFlags(in, out.Fh)
	return fuse.OK
}

// ReleaseDir closes a directory.
func (f *FS) ReleaseDir(in *fuse.ReleaseIn) {
	f.listings.end(in.Fh)
	if f.inodes != nil {
		f.inodes.CloseListing(Ino(in.NodeId), in.Fh)
	}
	if checks := f.opts.Checks; checks != nil {
		checks.Pins.Released(in.Fh)
	}
}

// ReadDir lists names.
func (f *FS) ReadDir(cancel <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	c := f.caller(&in.InHeader, cancel)
	c.Listing, c.Atime = f.listings.of(in.Fh), f.atimeRule(in.Flags, true)
	n, fits := 0, true
	var last volume.DirEntry // waits until the position of the next entry is known
	err := f.vol.ReadDir(&c, Ino(in.NodeId), in.Offset, func(e *volume.DirEntry) bool {
		if n++; n > 1 {
			fits = out.AddDirEntry(dirEntry(&last, e.Pos))
		}
		last = volume.DirEntry{Ino: e.Ino, Pos: e.Pos, Type: e.Type, Name: append(last.Name[:0], e.Name...)}
		return fits
	})
	if n > 0 && fits {
		out.AddDirEntry(dirEntry(&last, last.Pos+1))
	}
	return f.listed(in, err, n)
}

// partialList lets a list end early: the kernel asks for the rest.
var partialList = volume.KernelRequest{Partial: true}

// ReadDirPlus lists names with attributes. Each entry but "." and ".." counts
// as a lookup.
func (f *FS) ReadDirPlus(cancel <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	c := f.caller(&in.InHeader, cancel)
	c.Listing, c.Atime = f.listings.of(in.Fh), f.atimeRule(in.Flags, true)
	c.Kernel = &partialList
	names, asker, n := f.names.Begin(Ino(in.NodeId)), f.ask(&in.InHeader), 0
	given, sent := make([]*fuse.EntryOut, 0, 256), make([]coherence.Entry, 0, 256)
	var eo *fuse.EntryOut
	err := f.vol.ReadDirPlus(&c, Ino(in.NodeId), in.Offset, func(e *volume.DirEntry, a *volume.Attr) bool {
		if n++; eo != nil {
			setNextOffset(eo, e.Pos)
			sent[len(sent)-1].Next = e.Pos
		}
		if eo = out.AddDirLookupEntry(dirEntry(e, e.Pos+1)); eo == nil {
			return false
		}
		sent = append(sent, coherence.Entry{NameLen: len(e.Name), Next: e.Pos + 1})
		if e.Pos < format.FirstReaddirPos || a == nil || f.isAlias(in.NodeId) {
			return true
		}
		if _, ok := f.nameTimeout(names, shared(e.Name), a, nil); ok {
			f.fillEntry(a, eo)
			given = append(given, eo)
			sent[len(sent)-1].Ino = e.Ino
		}
		return true
	})
	if f.inodes != nil {
		f.inodes.ExtendListing(Ino(in.NodeId), in.Fh, in.Offset, sent)
	}
	timeout := f.names.Found(names)
	for _, eo := range given {
		eo.SetEntryTimeout(timeout)
		f.tellEntry(asker, eo)
	}
	return f.listed(in, err, n)
}

// dirEntry describes e for the reply, into which the name is copied at once. next is the position
// from which a listing continues after e. See doc/reference/semantics.md#readdir.
func dirEntry(e *volume.DirEntry, next uint64) fuse.DirEntry {
	return fuse.DirEntry{Ino: uint64(e.Ino), Off: next, Mode: uint32(e.Type) << 12, Name: shared(e.Name)}
}

// FsyncDir commits. It stands for syncfs where the kernel does not hand that on. For the root it
// also stores times of last access, which the programs that sync their own directories should not
// wait for.
func (f *FS) FsyncDir(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	if in.FsyncFlags == wholeMount {
		return f.syncAll(cancel, &in.InHeader)
	}
	if Ino(in.NodeId) == format.RootIno {
		f.vol.StoreAtimes(&volume.Caller{Cancel: cancel})
	}
	return f.fsync(cancel, in, 0)
}
