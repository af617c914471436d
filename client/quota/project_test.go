// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quota_test

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/client"
	"scoutfs/client/quota"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

const (
	kib, mib = 1 << 10, 1 << 20
	top      = format.RootIno
)

var (
	root = &volume.Caller{Capable: func(*volume.Caller, int) bool { return true }}
	user = &volume.Caller{UID: 1000, GID: 1000, Capable: func(*volume.Caller, int) bool { return false }}
)

// node is a mount on simulated disks, as the package sees a real one.
type node struct {
	t     *testing.T
	m     *testvolume.Mount
	v     *volume.Volume
	count func() error // runs before each step of a count
}

func mount(t *testing.T, vol *testvolume.Volume) *node {
	n := &node{t: t, m: vol.Mount(), count: func() error { return nil }}
	n.ok(n.m.Use(func(v *volume.Volume) error { n.v = v; return nil }))
	return n
}

func run(t *testing.T, fn func(t *testing.T, vol *testvolume.Volume, n *node)) {
	synctest.Test(t, func(t *testing.T) {
		vol := testvolume.New(t, testvolume.Options{}) // which runs the checker at the end
		fn(t, vol, mount(t, vol))
	})
}

func (n *node) Peek(ino format.Ino) (client.Attrs, error) {
	a, err := n.v.Getattr(root, ino)
	return client.Attrs{Nlink: a.Nlink, Project: a.Proj}, err
}

func (n *node) Path(ino format.Ino) (string, error) {
	p, err := n.v.InoPath(root, ino, 0, 0, 4096)
	return string(p.Path), err
}

func (n *node) Parents(ino format.Ino) (dirs []format.Ino, _ error) {
	entries, err := n.v.ReferringEntries(root, ino, 0, 0, 100)
	for _, e := range entries {
		dirs = append(dirs, e.DirIno)
	}
	return dirs, err
}

func (n *node) CountInode(ino format.Ino, id uint64) error {
	_, _, _, err := n.v.CountProject(root, ino, id, 0, 1)
	return err
}

func (n *node) GetXattr(ino format.Ino, name string) ([]byte, error) {
	b := make([]byte, 64)
	size, err := n.v.Getxattr(root, ino, name, b)
	return b[:size], err
}

func (n *node) SetHidden(ino format.Ino, name, value string, _ int) error {
	return n.v.SetHiddenXattr(root, ino, name, []byte(value), 0)
}

func (n *node) RemoveHidden(ino format.Ino, name string) error {
	return n.v.SetHiddenXattr(root, ino, name, nil, 0)
}

func (n *node) Search(name string, fn func([]format.Ino) error) error {
	inos, _, err := n.v.SearchXattrs(root, name, 0, 1<<62, 100)
	if err != nil {
		return err
	}
	return fn(inos)
}

func (n *node) QuotaRules() ([]format.QuotaRule, error) {
	rules, _, err := n.v.QuotaRules(root, [2]uint64{}, 100)
	return rules, err
}

func (n *node) AddQuotaRule(r format.QuotaRule) error { return n.v.AddQuotaRule(root, r) }
func (n *node) DelQuotaRule(r format.QuotaRule) error { return n.v.DeleteQuotaRule(root, r) }
func (n *node) ProjectUsage(id uint64) (format.ProjectUse, error) {
	return n.v.ProjectUsageAsIs(root, id)
}
func (n *node) Commit() error { return n.v.Fsync(root, top) }

func (n *node) CountProject(dir format.Ino, id, pos uint64) ([]format.Ino, uint64, int, error) {
	if err := n.count(); err != nil {
		return nil, 0, 0, err
	}
	return n.v.CountProject(root, dir, id, pos, 3)
}

func (n *node) ok(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) want(what string, err, want error) {
	n.t.Helper()
	if !errors.Is(err, want) {
		n.t.Errorf("%s: %v, want %v", what, err, want)
	}
}

func (n *node) mkdir(dir format.Ino, name string) format.Ino {
	n.t.Helper()
	a, err := n.v.Mkdir(user, dir, name, 0o777)
	n.ok(err)
	return a.Ino
}

// file makes a file with blocks, which stays open.
func (n *node) file(dir format.Ino, name string, size int64) format.Ino {
	n.t.Helper()
	a, err := n.v.Create(user, dir, name, 0o666)
	n.ok(err)
	n.ok(n.v.Fallocate(user, a.Ino, 0, 0, size))
	return a.Ino
}

func (n *node) write(c *volume.Caller, ino format.Ino, off int64, size int) (int, error) {
	done, _, err := n.v.Write(c, ino, off, bytes.Repeat([]byte{1}, size), 0)
	return done, err
}

func (n *node) tree(dir format.Ino) *quota.Tree {
	return &quota.Tree{Volume: n, Dir: dir}
}

// limited makes a project below the root.
func (n *node) limited(name string, limit uint64) format.Ino {
	n.t.Helper()
	dir := n.mkdir(top, name)
	n.ok(n.tree(dir).Set(quota.Change{Bytes: &limit}))
	return dir
}

func (n *node) status(dir format.Ino) quota.Status {
	n.t.Helper()
	list, err := n.tree(dir).Status()
	n.ok(err)
	return list[0]
}

func (n *node) uses(what string, dir format.Ino, bytes, inodes uint64) {
	n.t.Helper()
	if s := n.status(dir); s.Bytes != bytes || s.Inodes != inodes || s.State != quota.Counted {
		n.t.Errorf("%s: %+v, want %d bytes and %d inodes", what, s, bytes, inodes)
	}
}

// exact compares the usage with the extents of the tree.
func (n *node) exact(what string, dir format.Ino) {
	n.t.Helper()
	var bytes, total, inodes uint64
	for todo := []format.Ino{dir}; len(todo) > 0; todo = todo[1:] {
		inodes++
		n.ok(n.v.ReadDir(root, todo[0], format.FirstReaddirPos, func(e *volume.DirEntry) bool {
			if e.Type == syscall.DT_DIR {
				todo = append(todo, e.Ino)
				return true
			}
			inodes++
			extents, err := n.v.Extents(root, e.Ino, 0, 1000)
			n.ok(err)
			for _, x := range extents {
				bytes += min(uint64(x.Blkno), 1) * x.Blocks * format.SmallSize
				total += x.Blocks * format.SmallSize
			}
			return true
		}))
	}
	n.uses(what, dir, bytes, inodes)
	if s := n.status(dir); s.Total != total {
		n.t.Errorf("%s: %+v, want %d bytes in all", what, s, total)
	}
}

// TestLimitHolds tries each way to get blocks in a full project, and each way to give them back.
func TestLimitHolds(t *testing.T) {
	run(t, func(t *testing.T, _ *testvolume.Volume, n *node) {
		v, dir := n.v, n.limited("p", 64*kib)
		f, out := n.file(n.mkdir(dir, "sub"), "f", 0), n.file(top, "out", 8*kib)
		if done, err := n.write(user, f, 0, 100*kib); done != 64*kib || err != nil {
			t.Fatalf("wrote %d: %v", done, err)
		}
		if s, err := v.StatfsOf(user, f); err != nil || s.Blocks != 16 || s.Bfree != 0 || s.Bavail != 0 {
			t.Errorf("statfs: %+v, %v", s, err)
		}
		_, err := n.write(user, f, 0, 8*kib)
		n.want("overwrite", err, nil)
		_, err = n.write(root, f, 64*kib, 1)
		n.want("append as root", err, syscall.EDQUOT)
		n.want("preallocate", v.Fallocate(user, f, volume.FallocKeepSize, mib, 1), syscall.EDQUOT)
		resize := func(size uint64) uint64 {
			a, err := v.Setattr(user, f, &volume.SetAttr{Valid: volume.SetSize, Size: size})
			n.ok(err)
			return a.DataVersion
		}
		version := resize(128 * kib)
		_, err = n.write(&volume.Caller{Kernel: &volume.KernelRequest{Pages: true}}, f, 64*kib, 4*kib)
		n.want("write a mapped page back", err, syscall.EDQUOT)
		stage := func(c *volume.Caller, off uint64) error {
			_, err := v.Stage(c, f, version, off, 8*kib, func([]byte) error { return nil })
			return err
		}
		n.want("stage as a user", stage(user, 64*kib), syscall.EDQUOT)
		n.want("move blocks", v.MoveBlocks(user, &volume.Move{From: out, To: f, ToOff: mib, Len: 8 * kib}),
			syscall.EDQUOT)
		n.want("rename", v.Rename(user, top, "out", dir, "in", 0), syscall.EDQUOT)
		n.want("exchange", v.Rename(user, dir, "sub", top, "out", volume.RenameExchange), syscall.EXDEV)
		_, err = v.Link(user, out, dir, "in")
		n.want("link", err, syscall.EXDEV)
		n.want("change the project", v.SetAttrX(user, f, &format.IocAttrX{Mask: format.IocAttrProjectID}),
			syscall.EPERM)
		n.want("remove the xattr", v.Removexattr(root, f, format.ProjectUsageXattr(n.status(dir).Project)),
			syscall.EPERM)
		n.want("remove the mark", v.Removexattr(user, dir, format.ProjectTopXattr), syscall.EPERM)
		g := n.file(dir, "g", 0)
		n.ok(v.MoveBlocks(user, &volume.Move{From: f, To: g, FromOff: 56 * kib, Len: 8 * kib}))
		n.uses("full", dir, 64*kib, 4)

		version = resize(56 * kib)
		n.ok(v.Release(root, f, 0, 8*kib, version))
		n.uses("released", dir, 56*kib, 4)
		n.ok(v.Rename(user, top, "out", dir, "in", 0))
		n.want("recall into a full project", stage(root, 0), nil)
		n.uses("recalled", dir, 72*kib, 5)
		n.ok(v.Rename(user, dir, "in", top, "out", 0))
		resize(48 * kib)
		n.ok(v.Fallocate(user, f, volume.FallocPunchHole|volume.FallocKeepSize, 0, 4*kib))
		n.ok(v.Unlink(user, dir, "g"))
		n.uses("moved out, cut, punched, and unlinked while open", dir, 52*kib, 4)
		n.want("grow the unlinked file", v.Fallocate(user, g, 0, 0, mib), syscall.EDQUOT)
		v.Forget(g, 1)
		n.file(dir, "next", 20*kib) // at once
		n.exact("deleted", dir)
	})
}

func TestBordersAndNestedProjects(t *testing.T) {
	run(t, func(t *testing.T, _ *testvolume.Volume, n *node) {
		v, a, b := n.v, n.limited("a", mib), n.limited("b", mib)
		inner := n.mkdir(a, "inner")
		f := n.file(inner, "f", 8*kib)
		n.want("move a tree out", v.Rename(user, a, "inner", top, "x", 0), syscall.EXDEV)
		n.want("move a tree over", v.Rename(user, a, "inner", b, "x", 0), syscall.EXDEV)
		three := uint64(3)
		n.ok(n.tree(inner).Set(quota.Change{Inodes: &three}))
		n.file(inner, "g", 0)
		_, err := v.Tmpfile(user, inner, 0o600)
		n.want("create beyond the limit", err, syscall.EDQUOT)
		n.ok(n.tree(a).Recount())
		n.uses("outer", a, 0, 1)
		n.uses("inner", inner, 8*kib, 3)
		n.ok(v.Rename(user, a, "inner", b, "inner", 0))
		n.ok(n.tree(inner).Remove())
		n.uses("joined", b, 8*kib, 4)
		n.ok(v.Rename(user, inner, "f", a, "f", 0))
		n.uses("moved", a, 8*kib, 2)
		_, err = v.Link(user, f, top, "also")
		n.ok(err)
		n.want("move one of two names", v.Rename(user, a, "f", b, "f", 0), syscall.EXDEV)
		_, err = v.Link(root, n.file(top, "undeleted", 4*kib), a, "undeleted")
		n.ok(err)
		n.exact("linked", a)

		n.ok(n.tree(b).Remove())
		gone := n.limited("gone", mib)
		id := n.status(gone).Project
		n.want("forget a project that has a directory", quota.Forget(n, id), syscall.EBUSY)
		n.ok(v.Rmdir(user, top, "gone"))
		n.ok(quota.Forget(n, id))
		list, err := quota.List(n)
		n.ok(err)
		var out bytes.Buffer
		n.ok(quota.Print(&out, list, false))
		want := fmt.Sprintf("PROJECT      ONLINE   LIMIT    TOTAL    LIMIT  INODES  LIMIT  STATE    PATH\n"+
			"%d  12.0KiB  1.00MiB  12.0KiB  none   3       none   counted  a\n", 10_000_000_000+a)
		if out.String() != want {
			t.Errorf("list:\n%swant:\n%s", &out, want)
		}
		n.want("the root", n.tree(top).Set(quota.Change{}), syscall.EINVAL)
	})
}

// TestCountWhileFilesMove interrupts a count with a power cut, and continues it while another mount
// moves a directory from one end of the tree to the other and adds files.
func TestCountWhileFilesMove(t *testing.T) {
	run(t, func(t *testing.T, vol *testvolume.Volume, n *node) {
		dir := n.mkdir(top, "p")
		ends := []format.Ino{n.mkdir(dir, "first"), n.mkdir(dir, "last")}
		moving := n.mkdir(ends[1], "moving")
		for i := range 12 {
			n.file([]format.Ino{ends[0], ends[1], moving}[i%3], fmt.Sprint(i), 4*kib)
		}
		steps, limit := 0, uint64(mib)
		n.count = func() error {
			if steps++; steps == 3 {
				return errors.Join(n.Commit(), syscall.EIO)
			}
			return nil
		}
		n.want("set", n.tree(dir).Set(quota.Change{Bytes: &limit}), syscall.EIO)
		vol.PowerCut()
		n, other := mount(t, vol), mount(t, vol)
		if s := n.status(dir); s.State != quota.Unfinished {
			t.Errorf("interrupted: %+v", s)
		}
		steps = 0
		n.count = func() error {
			if steps++; steps%4 == 0 && steps < 20 {
				other.ok(other.v.Rename(user, ends[1], "moving", ends[0], "moving", 0))
				slices.Reverse(ends)
				other.file(moving, fmt.Sprint("new", steps), 4*kib)
			}
			return nil
		}
		n.ok(n.tree(dir).Set(quota.Change{}))
		n.uses("continued", dir, 16*4*kib, 20)
	})
}

// TestUsageAfterFailures: the usage is that of the extents, whatever is lost.
func TestUsageAfterFailures(t *testing.T) {
	run(t, func(t *testing.T, vol *testvolume.Volume, n *node) {
		dir := n.limited("p", 64*kib)
		f := n.file(dir, "f", 8*kib)
		vol.Data.SetFault(func(simdisk.FaultOp) error { return syscall.EIO })
		_, _, err := n.v.Write(user, f, 8*kib, make([]byte, 56*kib), volume.WriteDirect)
		n.want("write to a failing device", err, syscall.EIO)
		vol.Data.SetFault(nil)
		n.exact("after a failed write", dir)
		n.ok(n.Commit())
		n.file(dir, "lost", 56*kib) // the failed write holds no room
		n.m.Kill()
		n = mount(t, vol)
		n.uses("after a kill", dir, 8*kib, 2)
		n.file(dir, "kept", 4*kib)
		n.ok(n.Commit())
		n.file(dir, "lost", 4*kib)
		vol.PowerCut()
		mount(t, vol).uses("after a power cut", dir, 12*kib, 3)
	})
}

// TestOvershoot fills a project from several mounts at once. Each other mount may add one share.
func TestOvershoot(t *testing.T) {
	for _, mounts := range []int{1, 3} {
		run(t, func(t *testing.T, vol *testvolume.Volume, n *node) {
			const limit = 32 * mib
			dir, nodes := n.limited("p", limit), []*node{n}
			for len(nodes) < mounts {
				nodes = append(nodes, mount(t, vol))
			}
			var wg sync.WaitGroup
			for i := range 3 {
				m := nodes[i%mounts]
				f := m.file(dir, fmt.Sprint(i), 0)
				wg.Go(func() {
					time.Sleep(time.Millisecond) // until all files exist
					m.want("preallocate", m.v.Fallocate(user, f, 0, 0, 2*limit), syscall.EDQUOT)
				})
			}
			wg.Wait()
			for _, m := range nodes {
				m.ok(m.Commit())
			}
			n.exact("full", dir)
			if used := n.status(dir).Bytes; used < limit || used > uint64(limit+(mounts-1)*limit/16) {
				t.Errorf("%d mounts have used %d bytes of %d", mounts, used, limit)
			}
		})
	}
}

// TestOtherRulesStillApply: a project's rule neither hides the rule of a user nor is hidden by it.
func TestOtherRulesStillApply(t *testing.T) {
	run(t, func(t *testing.T, _ *testvolume.Volume, n *node) {
		f := n.file(n.limited("p", 8*kib), "f", 0)
		n.ok(n.v.Setxattr(root, f, "scoutfs.totl.x.7.7.7", []byte("5"), 0))
		n.ok(n.Commit())
		n.ok(n.AddQuotaRule(format.QuotaRule{Prio: 1, Op: format.QuotaOpData, NameVal: [3]uint64{7, 7, 7}, Limit: 6}))
		n.want("beyond the project's limit", n.v.Fallocate(user, f, 0, 0, mib), syscall.EDQUOT)
		n.ok(n.AddQuotaRule(format.QuotaRule{Prio: 2, Op: format.QuotaOpData, NameVal: [3]uint64{7, 7, 7}, Limit: 5}))
		_, err := n.write(user, f, 0, 1)
		n.want("beyond the other limit", err, syscall.EDQUOT)
	})
}

func TestSyncedUsageCountsElsewhere(t *testing.T) {
	run(t, func(t *testing.T, vol *testvolume.Volume, a *node) {
		b, dir := mount(t, vol), a.limited("p", 8*kib)
		ofB := b.file(b.mkdir(dir, "b"), "f", 0)
		ofA := a.file(a.mkdir(dir, "a"), "f", 0)
		id := a.status(dir).Project
		b.uses("at first", dir, 0, 5) // both mounts now have all the locks that they need
		a.ok(a.v.Fallocate(user, ofA, 0, 0, 8*kib))
		a.ok(a.v.Fsync(user, ofA))
		if use, err := b.v.ProjectUsage(root, id); use.Bytes != 8*kib || err != nil {
			t.Errorf("the other mount sees %d bytes: %v", use.Bytes, err)
		}
		b.want("at the limit", b.v.Fallocate(user, ofB, 0, 0, 8*kib), syscall.EDQUOT)
		a.ok(a.v.Fallocate(user, ofA, volume.FallocPunchHole|volume.FallocKeepSize, 0, 8*kib))
		a.ok(a.v.Fsync(user, ofA))
		b.want("after a synced removal", b.v.Fallocate(user, ofB, 0, 0, 8*kib), nil)
	})
}

// TestStraysAreDropped moves a directory out of a tree that is being counted.
func TestStraysAreDropped(t *testing.T) {
	run(t, func(t *testing.T, _ *testvolume.Volume, n *node) {
		dir := n.limited("p", 8*kib)
		n.file(dir, "stays", 4*kib)
		f := n.file(n.mkdir(dir, "leaves"), "f", 4*kib)
		n.count = sync.OnceValue(func() error { return n.v.Rename(user, dir, "leaves", top, "left", 0) })
		n.ok(n.tree(dir).Recount())
		n.uses("recounted", dir, 4*kib, 2)
		n.want("grow outside of the tree", n.v.Fallocate(user, f, 0, 0, mib), nil)
	})
}

// TestExistingAndRecreatedFiles: a file counts with its data and with what was asked for, and a
// file from the archive counts for the project that it comes back to.
func TestExistingAndRecreatedFiles(t *testing.T) {
	run(t, func(t *testing.T, _ *testvolume.Volume, n *node) {
		dir := n.mkdir(top, "p")
		_, err := n.write(user, n.file(dir, "written", 0), 0, 100*kib)
		n.ok(err)
		n.ok(n.v.Fallocate(user, n.file(dir, "reserved", 0), volume.FallocKeepSize, 0, 20*kib))
		n.ok(n.tree(dir).Set(quota.Change{}))
		n.uses("counted", dir, 120*kib, 3)
		in := &format.Inode{Mode: syscall.S_IFREG | 0o644, Size: 4 * kib, DataVersion: 1, OfflineBlocks: 1}
		f, err := n.v.Recreate(root, dir, "back", in, 1<<62, func(uint64) iter.Seq2[string, []byte] {
			return func(func(string, []byte) bool) {}
		})
		n.ok(err)
		_, err = n.v.Stage(root, f, 1, 0, 4*kib, func([]byte) error { return nil })
		n.ok(err)
		n.uses("recalled", dir, 124*kib, 4)
	})
}

// TestPreallocation appends to two files in turns, and recalls them in the same way.
func TestPreallocation(t *testing.T) {
	run(t, func(t *testing.T, _ *testvolume.Volume, n *node) {
		const writes, size = 260, 260 * 4 * kib
		inTurns := func(files []format.Ino, write func(f format.Ino, off int64) (int, error)) (extents int) {
			for i := range int64(2 * writes) {
				_, err := write(files[i%2], i/2*4*kib)
				n.ok(err)
			}
			list, err := n.v.Extents(root, files[0], 0, 1000)
			n.ok(err)
			return len(list)
		}
		write := func(f format.Ino, off int64) (int, error) { return n.write(user, f, off, 4*kib) }
		for _, limit := range []uint64{0, 100 * mib} {
			dir := n.limited(fmt.Sprint(limit), limit)
			files := []format.Ino{n.file(dir, "a", 0), n.file(dir, "b", 0)}
			if extents, used := inTurns(files, write), n.status(dir).Bytes; extents > 3 || used != 2*size {
				t.Errorf("limit %d: %d extents and %d bytes", limit, extents, used)
			}
			n.exact("written", dir)
			for _, f := range files {
				n.ok(n.v.Release(root, f, 0, size, writes))
			}
			extents := inTurns(files, func(f format.Ino, off int64) (int, error) {
				return n.v.Stage(root, f, writes, uint64(off), 4*kib, func([]byte) error { return nil })
			})
			if extents > 2 {
				t.Errorf("limit %d: %d extents after a recall", limit, extents)
			}
			n.uses("recalled", dir, 2*size, 3)
		}
		dir := n.limited("nearly full", 100*mib)
		n.file(dir, "large", 100*mib-2*size)
		inTurns([]format.Ino{n.file(dir, "a", 0), n.file(dir, "b", 0)}, write)
		n.uses("filled with data", dir, 100*mib, 4)
	})
}

// TestHolesAreReadAtTheLimit has a full project with a sparse file that is open with O_RDWR.
func TestHolesAreReadAtTheLimit(t *testing.T) {
	run(t, func(t *testing.T, _ *testvolume.Volume, n *node) {
		v, dir := n.v, n.limited("p", 64*kib)
		f := n.file(dir, "f", 64*kib)
		_, err := v.Setattr(user, f, &volume.SetAttr{Valid: volume.SetSize, Size: 64 * mib})
		n.ok(err)
		n.ok(v.OpenForWriting(user, f, false))
		v.OpenMappable(user, f, false)
		defer v.CloseWritable(f)
		buf := make([]byte, mib)
		readPages := func(off int64, isCopied bool) error {
			k := &volume.KernelRequest{Pages: true, IsCopied: func(*volume.Caller) bool { return isCopied }}
			_, err := v.Read(&volume.Caller{Kernel: k}, f, off, buf)
			return err
		}
		n.want("page fault", readPages(mib, false), syscall.EDQUOT)
		for off := int64(0); off < 64*mib; off += mib {
			n.want("read", readPages(off, true), nil)
		}
		// A program that stores to the pages which it has read cannot go on for ever.
		off := int64(mib)
		for ; readPages(off, true) == nil && off < 64*mib; off += mib {
			_, _, err := v.Write(&volume.Caller{Kernel: &volume.KernelRequest{Pages: true}}, f, off, buf, 0)
			n.want("writeback", err, nil)
		}
		if off != 17*mib {
			t.Errorf("the stores have ended at %d", off)
		}
	})
}
