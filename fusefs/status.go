// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"scoutfs/base/syncs"
	"scoutfs/format"
	"scoutfs/fusefs/fuseconn"
	"scoutfs/host/mountpoint"
	"scoutfs/host/procfs"
	"scoutfs/mount"
)

// StatusMount is a status tree that is mounted. See [MountStatus].
type StatusMount struct {
	conns []*fuseconn.Conn
	dirs  []*statusDir
	trees []*statusFS
	loops sync.WaitGroup
}

// MountStatus serves the children of root, directories such as sysfs and
// debugfs, each as a FUSE mount on runDir/NAME/id. Contents are made when a
// file is read, so the tree works at any time of a mount's life.
func MountStatus(runDir, id string, root *mount.Node, log *slog.Logger) (s *StatusMount, err error) {
	s = &StatusMount{}
	defer func() {
		if err != nil {
			s.Close()
		}
	}()
	for _, n := range root.Children() {
		mountpoint.ClearDead(filepath.Join(runDir, n.Name))
		dir, err := makeStatusDir(filepath.Join(runDir, n.Name, id))
		if err != nil {
			return s, err
		}
		s.dirs = append(s.dirs, dir)
		c, err := mountStatusDir(dir.path, log)
		if err != nil {
			return s, err
		}
		s.serve(c, newStatusFS(n), dir.path, log)
	}
	return s, nil
}

func newStatusFS(root *mount.Node) *statusFS {
	return &statusFS{RawFileSystem: fuse.NewDefaultRawFileSystem(), root: root, paths: map[uint64]string{1: ""},
		ids: map[string]uint64{"": 1}, next: 2, open: map[uint64][]byte{},
		charges: map[uint64]charge{}, memory: syncs.FairPool{Size: statusMemory}}
}

// serve answers the requests of one mount of the tree.
func (s *StatusMount) serve(c *fuseconn.Conn, t *statusFS, dir string, log *slog.Logger) {
	s.conns, s.trees = append(s.conns, c), append(s.trees, t)
	h := fuse.NewProtocolServer(t, &fuse.MountOptions{MaxWrite: 64 << 10, MaxBackground: 64, Logger: quiet(log)})
	s.loops.Go(func() {
		if err := c.Serve(h); err != nil {
			log.Error("status tree ended: unmount and mount again to get it back", "dir", dir, "err", err)
		}
	})
}

// Close unmounts the tree and removes its directories. Files that are open
// elsewhere get errors from then on.
func (s *StatusMount) Close() {
	for _, c := range s.conns {
		_ = c.Unmount(true, true)
	}
	s.loops.Wait()
	for _, d := range s.dirs {
		d.remove()
	}
}

// statusFS serves a tree of nodes. The kernel caches nothing of it.
type statusFS struct {
	fuse.RawFileSystem
	root *mount.Node

	mu     sync.Mutex
	paths  map[uint64]string // the path of each node id that was given out
	ids    map[string]uint64
	next   uint64
	open   map[uint64][]byte // contents by file handle
	nextFh uint64

	memory  syncs.FairPool    // bytes of open
	charges map[uint64]charge // keyed by file handle
}

// statusMemory limits the contents of the files that users other than root have open.
const statusMemory = 64 << 20

// charge is the memory that a user holds through a handle.
type charge struct {
	user  uint32
	bytes int
}

// keep stores the contents of an open file. It reports false if the reader has no share left.
func (t *statusFS) keep(in *fuse.ReadIn, b []byte) bool {
	c := charge{user: in.Uid}
	if c.user != 0 {
		c = charge{procfs.AccountUser(int32(in.Pid), in.Uid), cap(b)}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.dropLocked(in.Fh)
	if c.bytes > 0 && !t.memory.Take(c.user, c.bytes) {
		return false
	}
	t.open[in.Fh], t.charges[in.Fh] = b, c
	return true
}

func (t *statusFS) dropLocked(handle uint64) {
	c := t.charges[handle]
	t.memory.Give(c.user, c.bytes)
	delete(t.charges, handle)
	delete(t.open, handle)
}

func (t *statusFS) path(id uint64) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.paths[id]
}

func (t *statusFS) node(id uint64) *mount.Node {
	p := t.path(id)
	if p == "" {
		return t.root
	}
	return t.root.Find(p)
}

func (t *statusFS) id(path string) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if id, ok := t.ids[path]; ok {
		return id
	}
	t.next++
	t.ids[path], t.paths[t.next] = t.next, path
	return t.next
}

func nodeAttr(id uint64, n *mount.Node, a *fuse.Attr) {
	a.Ino = id
	a.Nlink = 1
	a.Mode = uint32(n.Mode.Perm()) | syscall.S_IFREG
	if n.Mode.IsDir() {
		a.Nlink = 2
		a.Mode = uint32(n.Mode.Perm()) | syscall.S_IFDIR
	} else {
		a.Size = 4096 // sysfs does the same, since only a read shows the real length
	}
}

// String names the file system.
func (t *statusFS) String() string { return "scoutfs-status" }

// Init does nothing.
func (t *statusFS) Init(*fuse.Server) {}

// Lookup finds a node.
func (t *statusFS) Lookup(_ <-chan struct{}, h *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	dir := t.node(h.NodeId)
	if dir == nil {
		return fuse.ENOENT
	}
	n := dir.Child(name)
	if n == nil {
		return fuse.ENOENT
	}
	id := t.id(strings.TrimPrefix(t.path(h.NodeId)+"/"+name, "/"))
	out.NodeId = id
	nodeAttr(id, n, &out.Attr)
	return fuse.OK
}

// StatFs says that the tree has no space, as sysfs does: then df leaves it out.
func (t *statusFS) StatFs(_ <-chan struct{}, _ *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	out.Bsize, out.Frsize, out.NameLen = format.SmallSize, format.SmallSize, format.MaxNameLen
	return fuse.OK
}

// GetAttr is stat.
func (t *statusFS) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	n := t.node(in.NodeId)
	if n == nil {
		return fuse.ENOENT
	}
	nodeAttr(in.NodeId, n, &out.Attr)
	return fuse.OK
}

// SetAttr takes the truncation that a shell's redirection asks for.
func (t *statusFS) SetAttr(_ <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	n := t.node(in.NodeId)
	switch {
	case n == nil:
		return fuse.ENOENT
	case in.Valid&^(fuse.FATTR_SIZE|fuse.FATTR_FH|fuse.FATTR_LOCKOWNER|fuse.FATTR_MTIME|fuse.FATTR_MTIME_NOW|
		fuse.FATTR_CTIME) != 0:
		return fuse.EPERM
	}
	nodeAttr(in.NodeId, n, &out.Attr)
	return fuse.OK
}

// Open makes a file's content.
func (t *statusFS) Open(_ <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	n := t.node(in.NodeId)
	if n == nil {
		return fuse.ENOENT
	}
	if in.Flags&syscall.O_ACCMODE != syscall.O_RDONLY && n.Write == nil {
		return fuse.EACCES
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.nextFh++
	t.open[t.nextFh] = nil
	out.Fh = t.nextFh
	out.OpenFlags = fuse.FOPEN_DIRECT_IO
	return fuse.OK
}

// Read returns a part of the content as it was when its start was read.
func (t *statusFS) Read(_ <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	t.mu.Lock()
	b := t.open[in.Fh]
	t.mu.Unlock()
	if in.Offset == 0 || b == nil {
		n := t.node(in.NodeId)
		if n == nil || n.Read == nil {
			return nil, fuse.ENOENT
		}
		var err error
		if b, err = n.Read(); err != nil {
			return nil, fuse.ToStatus(err)
		}
		if !t.keep(in, b) {
			return nil, fuse.Status(syscall.ENOMEM)
		}
	}
	b = b[min(in.Offset, uint64(len(b))):]
	return filled(copy(buf, b)), fuse.OK
}

// Write hands one write call to the node.
func (t *statusFS) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	n := t.node(in.NodeId)
	if n == nil || n.Write == nil {
		return 0, fuse.EACCES
	}
	if err := n.Write(append([]byte(nil), data...)); err != nil {
		return 0, fuse.ToStatus(err)
	}
	return uint32(len(data)), fuse.OK
}

// Release forgets the content.
func (t *statusFS) Release(_ <-chan struct{}, in *fuse.ReleaseIn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.dropLocked(in.Fh)
}

// Flush has nothing to do.
func (t *statusFS) Flush(<-chan struct{}, *fuse.FlushIn) fuse.Status { return fuse.ENOSYS }

// OpenDir opens a directory.
func (t *statusFS) OpenDir(_ <-chan struct{}, _ *fuse.OpenIn, _ *fuse.OpenOut) fuse.Status {
	return fuse.OK
}

// ReadDir lists a directory. Its offset is the number of entries before.
func (t *statusFS) ReadDir(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	return t.list(in, func(e fuse.DirEntry) bool { return out.AddDirEntry(e) })
}

// ReadDirPlus lists a directory without attributes.
func (t *statusFS) ReadDirPlus(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	return t.list(in, func(e fuse.DirEntry) bool { return out.AddDirLookupEntry(e) != nil })
}

func (t *statusFS) list(in *fuse.ReadIn, add func(fuse.DirEntry) bool) fuse.Status {
	n := t.node(in.NodeId)
	if n == nil || n.Children == nil {
		return fuse.ENOENT
	}
	es := []fuse.DirEntry{{Name: ".", Mode: syscall.S_IFDIR}, {Name: "..", Mode: syscall.S_IFDIR}}
	for _, c := range n.Children() {
		mode := uint32(syscall.S_IFREG)
		if c.Mode.IsDir() {
			mode = syscall.S_IFDIR
		}
		es = append(es, fuse.DirEntry{Name: c.Name, Mode: mode})
	}
	for i := in.Offset; i < uint64(len(es)); i++ {
		es[i].Off = i + 1
		if !add(es[i]) {
			break
		}
	}
	return fuse.OK
}
