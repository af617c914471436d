// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package container

import (
	"archive/tar"
	"fmt"
	"io"
	"io/fs"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/pax"
)

// maxXattrBytes keeps a header below the 1 MiB that readers accept. Further xattrs are only in the
// index.
const maxXattrBytes = 256 << 10

// headerOf describes an inode in the way of GNU tar's --xattrs and --acls.
func headerOf(e *Entry) *tar.Header {
	h := &tar.Header{
		Format: tar.FormatPAX, Typeflag: pax.Types[e.Type()], Name: e.Path(), Linkname: string(e.Target),
		Mode: int64(e.Mode & 0o7777), Uid: int(e.UID), Gid: int(e.GID), ModTime: time.Unix(e.Mtime[0], e.Mtime[1]),
		AccessTime: time.Unix(e.Atime[0], e.Atime[1]), Devmajor: int64(unix.Major(e.Rdev)),
		Devminor: int64(unix.Minor(e.Rdev)), PAXRecords: map[string]string{},
	}
	total := 0
	for _, x := range e.Xattrs {
		if total += len(x.Name) + len(x.Value) + 32; total > maxXattrBytes {
			break
		}
		if x.Name != "scoutfs.hide.archive.imported" { // tar would warn of it on another file system
			pax.AddXattr(h, string(x.Name), x.Value)
		}
	}
	return h
}

var plainHeaders = sync.Pool{New: func() any { return new([3 * blockSize]byte) }}

func writeHeader(w io.Writer, h *tar.Header) error {
	if isPlain(h) {
		room := plainHeaders.Get().(*[3 * blockSize]byte)
		defer plainHeaders.Put(room)
		_, err := w.Write(appendPlain(room[:0], h))
		return err
	}
	return pax.WriteHeader(w, h)
}

const (
	accessACL  = "SCHILY.acl.access"
	defaultACL = "SCHILY.acl.default"
)

// stateACL gives a header without an ACL the one that equals its mode.
func stateACL(h *tar.Header) {
	if h.PAXRecords[accessACL] == "" {
		mode := fs.FileMode(h.Mode).Perm().String()
		h.PAXRecords[accessACL] = fmt.Sprintf("user::%s\ngroup::%s\nother::%s\n", mode[1:4], mode[4:7], mode[7:])
	}
}
