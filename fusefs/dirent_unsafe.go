// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// setNextOffset changes d_off of an entry that [fuse.DirEntryList.AddDirLookupEntry] has returned.
// That entry is the start of a fuse_direntplus in the reply.
func setNextOffset(entry *fuse.EntryOut, next uint64) {
	type direntPlus struct {
		fuse.EntryOut
		ino, off uint64
	}
	(*direntPlus)(unsafe.Pointer(entry)).off = next
}
