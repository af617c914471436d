// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

import (
	"encoding/binary"
	"sync"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/internal/base/syncs"
	"scoutfs/internal/disk/formatext"
)

// The first buffers of a task of [Mount.Together], in bytes. They suffice for most inodes.
const (
	fewNames  = 512
	fewXattrs = 2048
)

var fewXattrsPool = sync.Pool{New: func() any { return new([fewXattrs]byte) }}

// batch has the calls that the tasks of [Mount.Together] wait for.
type batch struct {
	syncs.Lockstep
	calls []*batchCall
}

type batchCall struct {
	args *formatext.InodeArgs
	n    int
	err  error
}

// Together calls task for the numbers below n, as [syncs.Lockstep.Run] does. One request serves the
// next INODE_CALL of all tasks, which they make through the mount that they get. Each call has the
// result that it would have alone. n is at most [formatext.MaxBatch].
func (m *Mount) Together(n int, task func(m *Mount, i int)) {
	// Without INODE_CALL a call can wait for an application, and it would hold up all tasks.
	if n == 1 || m.OpenInodes || m.MayWait() || m.batch != nil {
		for i := range n {
			task(m, i)
		}
		return
	}
	b := new(batch)
	shared := &Mount{root: m.root, dir: m.dir, dev: m.dev, fsid: m.fsid, attrMask: m.attrMask, batch: b}
	b.Run(n, func(i int) { task(shared, i) }, func() {
		m.serve(b.calls)
		b.calls = b.calls[:0]
	})
}

// call waits for the next request of the batch. The buffer of a is pinned.
func (b *batch) call(a *formatext.InodeArgs) (int, error) {
	c := &batchCall{args: a}
	b.calls = append(b.calls, c)
	b.Wait()
	return c.n, c.err
}

// serve gives each call its result.
func (m *Mount) serve(calls []*batchCall) {
	buf := make([]byte, 0, len(calls)*formatext.InodeArgsSize)
	for _, c := range calls {
		buf = c.args.Append(buf)
	}
	_, err := m.inodeCall(&formatext.InodeArgs{Op: formatext.OpBatch}, buf)
	for i, c := range calls {
		if c.err = err; err == nil {
			if c.n = int(int64(binary.LittleEndian.Uint64(buf[8*i:]))); c.n < 0 {
				c.n, c.err = 0, unix.Errno(-c.n)
			}
		}
		if isUnknown(err) || c.err == unix.EINTR {
			c.n, c.err = m.inodeCall(c.args, nil)
		}
	}
}

// allNames returns the entries that lead to an inode, if they fit in a small buffer.
func (m *Mount) allNames(ino format.Ino) (names []Name, ok bool) {
	rest := make([]byte, fewNames)
	n, err := m.inodeCall(&formatext.InodeArgs{Ino: ino, Op: formatext.OpNames}, rest)
	isLast := err == nil
	for range n {
		var e format.ReferringEntry
		if e, rest, ok = format.ParseReferringEntry(rest); !ok {
			return nil, false
		}
		names, isLast = append(names, Name{Dir: e.DirIno, Pos: e.DirPos, Name: string(e.Name)}), e.Last
	}
	return names, isLast
}

// shortXattr returns the value of an xattr, or ERANGE if that is longer than a name can be.
func (m *Mount) shortXattr(ino format.Ino, name string) ([]byte, error) {
	buf := make([]byte, format.MaxNameLen)
	copy(buf, name)
	n, err := m.inodeCall(&formatext.InodeArgs{Ino: ino, Op: formatext.OpGetXattr, NameLen: uint64(len(name))}, buf)
	return buf[:n], err
}
