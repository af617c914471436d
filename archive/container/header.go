// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package container

import (
	"archive/tar"
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"sync"
	"syscall"
	"time"
	"unicode/utf8"

	"golang.org/x/sys/unix"
)

// tarTypes has no sockets: they are only in the index.
var tarTypes = map[uint32]byte{
	syscall.S_IFREG: tar.TypeReg, syscall.S_IFDIR: tar.TypeDir, syscall.S_IFLNK: tar.TypeSymlink,
	syscall.S_IFIFO: tar.TypeFifo, syscall.S_IFCHR: tar.TypeChar, syscall.S_IFBLK: tar.TypeBlock,
}

// maxXattrBytes keeps a header below the 1 MiB that readers accept. Further xattrs are only in the
// index.
const maxXattrBytes = 256 << 10

var keyEscapes = strings.NewReplacer("%", "%25", "=", "%3D") // those of GNU tar

// headerOf describes an inode in the way of GNU tar's --xattrs and --acls.
func headerOf(e *Entry) *tar.Header {
	h := &tar.Header{
		Format: tar.FormatPAX, Typeflag: tarTypes[e.Type()], Name: e.Path(), Linkname: string(e.Target),
		Mode: int64(e.Mode & 0o7777), Uid: int(e.UID), Gid: int(e.GID), ModTime: time.Unix(e.Mtime[0], e.Mtime[1]),
		AccessTime: time.Unix(e.Atime[0], e.Atime[1]), Devmajor: int64(unix.Major(e.Rdev)),
		Devminor: int64(unix.Minor(e.Rdev)), PAXRecords: map[string]string{},
	}
	total := 0
	for _, x := range e.Xattrs {
		if total += len(x.Name) + len(x.Value) + 32; total > maxXattrBytes {
			break
		}
		if kind, ok := strings.CutPrefix(string(x.Name), "system.posix_acl_"); ok {
			h.PAXRecords["SCHILY.acl."+kind] = aclText(x.Value)
		} else if x.Name != "scoutfs.hide.archive.imported" { // tar would warn of it on another file system
			h.PAXRecords["SCHILY.xattr."+keyEscapes.Replace(string(x.Name))] = string(x.Value)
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
	declareCharset(h)
	return tar.NewWriter(w).WriteHeader(h)
}

// declareCharset says so if a header has names that are not UTF-8. bsdtar fails otherwise.
func declareCharset(h *tar.Header) {
	isText := utf8.ValidString(h.Name) && utf8.ValidString(h.Linkname)
	for key := range h.PAXRecords {
		isText = isText && utf8.ValidString(key)
	}
	if isText {
		return
	}
	if h.PAXRecords == nil {
		h.PAXRecords = make(map[string]string)
	}
	h.PAXRecords["hdrcharset"] = "BINARY"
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

// aclText converts an ACL from the form of its xattr to that of getfacl -n.
func aclText(b []byte) string {
	var text strings.Builder
	for b = b[min(len(b), 4):]; len(b) >= 8; b = b[8:] {
		tag, id := b[0], ""
		if tag == 2 || tag == 8 {
			id = fmt.Sprint(binary.LittleEndian.Uint32(b[4:]))
		}
		kind := map[byte]string{1: "user", 2: "user", 4: "group", 8: "group", 16: "mask", 32: "other"}[tag]
		fmt.Fprintf(&text, "%s:%s:%c%c%c\n", kind, id, "-r"[b[2]>>2&1], "-w"[b[2]>>1&1], "-x"[b[2]&1])
	}
	return text.String()
}
