// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// The top directory does not list utcName, since programs expect only times there.
const (
	utcName = "utc"
	utcIno  = 2
)

// utcDir has the dumps as Samba's module shadow_copy2 needs them: SMB names a previous version by a
// whole second in UTC.
type utcDir struct {
	fs.Inode
	*server
	listed atomic.Pointer[map[string]time.Time] // the result of the last call of dumps
}

var _ interface {
	fs.NodeGetattrer
	fs.NodeReaddirer
	fs.NodeLookuper
} = (*utcDir)(nil)

// dumps returns the time that each name shows. That is the time of the last dump in the second
// before it, since a later time would not show an exact state.
func (d *utcDir) dumps(ctx context.Context) (map[string]time.Time, syscall.Errno) {
	times, errno := await(ctx, d.server, &d.Inode, d.Times)
	if errno != 0 {
		return nil, errno
	}
	byName := make(map[string]time.Time)
	for _, at := range times {
		name := roundUp(at, time.Second).UTC().Format(time.RFC3339)
		// Linux gives a directory only one name, so this differs from the time in the top one.
		byName[name] = roundUp(at, time.Millisecond).Add(time.Nanosecond)
	}
	d.listed.Store(&byName)
	return byName, 0
}

func (d *utcDir) Readdir(ctx context.Context) (fs.DirStream, syscall.Errno) {
	byName, errno := d.dumps(ctx)
	list := dots(&d.Inode)
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		list = append(list, fuse.DirEntry{Name: name, Mode: unix.S_IFDIR, Ino: inoOf(byName[name])})
	}
	return fs.NewListDirStream(list), errno
}

// Lookup asks the destinations only for a time that the last listing lacks.
func (d *utcDir) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	if _, err := time.Parse(time.RFC3339, name); err != nil {
		return nil, syscall.ENOENT
	}
	var at time.Time
	if listed := d.listed.Load(); listed != nil {
		at = (*listed)[name]
	}
	if at.IsZero() {
		byName, errno := d.dumps(ctx)
		if at = byName[name]; at.IsZero() {
			return nil, cmp.Or(errno, syscall.ENOENT)
		}
	}
	return d.rootAt(ctx, &d.Inode, at, out), 0
}
