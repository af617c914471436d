// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/format"
)

// flaggedCaller counts the looks at its call. Without a call, it cannot be seen.
type flaggedCaller struct {
	call  *WriteCall
	looks int
}

func (c *flaggedCaller) Restore([]byte, int64) bool { return false }

func (c *flaggedCaller) Call() (WriteCall, bool) {
	c.looks++
	if c.call == nil {
		return WriteCall{}, false
	}
	return *c.call, true
}

// sizedKernel knows one size, and ignores all notifications.
type sizedKernel struct {
	Conn
	File
	size uint64
}

func (*sizedKernel) IsAttached() bool                         { return true }
func (*sizedKernel) DropsBypassed() bool                      { return true }
func (*sizedKernel) InvalInode(format.Ino, int64, int64) bool { return true }
func (*sizedKernel) Grow(format.Ino, uint64)                  {}
func (*sizedKernel) Notify(*Limit, func(), func() bool)       {}
func (*sizedKernel) Hold()                                    {}
func (*sizedKernel) Close()                                   {}
func (*sizedKernel) StatLocked(passed func())                 { passed() }
func (k *sizedKernel) Open(format.Ino, int32) (File, bool)    { return k, true }
func (k *sizedKernel) Cached() (Inode, error)                 { return Inode{Size: k.size}, nil }

// TestPlacement sends a WRITE of 10 bytes twice, to a file of 100 bytes. If another mount has
// changed the file, the kernel has a size of 50.
func TestPlacement(t *testing.T) {
	plain, whole, split := &WriteCall{}, &WriteCall{Append: true, N: 10}, &WriteCall{Append: true, N: 20}
	for _, c := range []struct {
		name               string
		isChanged, oAppend bool
		off                int64
		call               *WriteCall

		appends bool
		err     error
		looks   int
	}{
		{name: "overwrite", off: 50, call: plain},
		{name: "append", oAppend: true, off: 100, call: plain, appends: true},
		{name: "overwrite before the old end", isChanged: true, off: 40, call: plain},
		{name: "overwrite at the old end", isChanged: true, off: 50, call: plain, looks: 2},
		{name: "append at the old end", isChanged: true, oAppend: true, off: 50, call: plain, appends: true, looks: 2},
		{name: "hidden append there", isChanged: true, oAppend: true, off: 50, appends: true, looks: 2},
		{name: "RWF_APPEND there", isChanged: true, off: 50, call: whole, appends: true, looks: 2},
		{name: "a part of it", isChanged: true, off: 50, call: split, err: syscall.EINTR, looks: 2},
		{name: "RWF_NOAPPEND", oAppend: true, off: 20, call: &WriteCall{NoAppend: true}, looks: 2},
		{name: "hidden RWF_NOAPPEND", oAppend: true, off: 20, err: syscall.EOPNOTSUPP, looks: 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			var k Cache
			kernel, caller := &sizedKernel{size: 100}, &flaggedCaller{call: c.call}
			k.Init(kernel, Goroutines{})
			k.OpenWriter(theFile, false)
			if c.isChanged {
				kernel.size = 50
				k.LoseLock(theFile, 50)
			}
			for range 2 {
				var transfer Transfer
				var appended bool
				store := func(appends bool) Stored {
					if transfer.IsPlaceInDoubt(100, appends) {
						return Stored{Err: ErrPlace}
					}
					appended = appends
					return Stored{N: 10, Size: 110}
				}
				w := Write{Ino: theFile, Off: c.off, N: 10, Bypass: true, Append: c.oAppend, Caller: caller}
				s := k.Write(&transfer, w, make([]byte, 10), func() (uint64, error) { return 100, nil }, store)
				if s.Err != c.err || appended != c.appends {
					t.Errorf("%s: appended: %t, %v", c.name, appended, s.Err)
				}
			}
			if caller.looks != c.looks {
				t.Errorf("%s: %d looks at the caller", c.name, caller.looks)
			}
		})
	}
}
