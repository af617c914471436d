// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package pax has what archive/tar lacks of the headers of GNU tar: xattrs, ACLs and sparse files.
package pax

import (
	"archive/tar"
	"bytes"
	"cmp"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"unicode/utf8"
)

// Types has the type of a member for each type of inode except sockets.
var Types = map[uint32]byte{
	syscall.S_IFREG: tar.TypeReg, syscall.S_IFDIR: tar.TypeDir, syscall.S_IFLNK: tar.TypeSymlink,
	syscall.S_IFIFO: tar.TypeFifo, syscall.S_IFCHR: tar.TypeChar, syscall.S_IFBLK: tar.TypeBlock,
}

var keyEscapes = strings.NewReplacer("%", "%25", "=", "%3D") // those of GNU tar

// AddXattr adds a record in the way of GNU tar's --xattrs and --acls.
func AddXattr(h *tar.Header, name string, value []byte) {
	if kind, ok := strings.CutPrefix(name, aclXattr); ok {
		h.PAXRecords["SCHILY.acl."+kind] = aclText(value)
	} else {
		h.PAXRecords["SCHILY.xattr."+keyEscapes.Replace(name)] = string(value)
	}
}

// Xattrs calls add for the xattrs and ACLs in the records of GNU tar, star and bsdtar.
func Xattrs(records map[string]string, idOf IDOf, add func(name string, value []byte)) (err error) {
	values := make(map[string][]byte)
	unescaped := func(name string) string {
		plain, _ := url.PathUnescape(name)
		return cmp.Or(plain, name)
	}
	for key, value := range records {
		if name, ok := strings.CutPrefix(key, "SCHILY.xattr."); ok {
			values[unescaped(name)] = []byte(value)
		} else if name, ok := strings.CutPrefix(key, "LIBARCHIVE.xattr."); ok {
			values[unescaped(name)], err = base64.RawStdEncoding.DecodeString(strings.TrimRight(value, "="))
		} else if key == "RHT.security.selinux" {
			values["security.selinux"] = []byte(strings.TrimSuffix(value, "\x00") + "\x00")
		} else if key == "SCHILY.acl.ace" {
			values["system.nfs4_acl"] = nil // the name alone causes a warning
		}
		if err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		add(name, values[name])
	}
	for _, kind := range []string{"access", "default"} {
		if values[aclXattr+kind] != nil {
			continue
		}
		value, err := ParseACL(records["SCHILY.acl."+kind], idOf)
		if err != nil {
			return err
		}
		if value != nil && (kind == "default" || len(value) != modeACLSize) {
			add(aclXattr+kind, value)
		}
	}
	return nil
}

// WriteHeader writes a header. The caller writes the contents and their padding.
func WriteHeader(w io.Writer, h *tar.Header) error {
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

// BlockSize is the unit of a tar file, in bytes.
const BlockSize = 512

// WriteSparseHeader writes the header of GNU tar's sparse format 1.0. archive/tar drops the records
// of that format, so they get their names afterwards. They sort before all others.
func WriteSparseHeader(w io.Writer, h tar.Header, ino uint64, size int64) error {
	const placeholder, prefix = "GNU_sparse.", "GNU.sparse."
	records := map[string]string{"major": "1", "minor": "0", "name": h.Name, "realsize": strconv.FormatInt(size, 10)}
	for key, value := range records {
		h.PAXRecords[placeholder+key] = value
	}
	declareCharset(&h)
	h.Name = fmt.Sprint("GNUSparseFile.0/", ino)
	var b bytes.Buffer
	if err := WriteHeader(&b, &h); err != nil {
		return err
	}
	rest := b.Bytes()[BlockSize:]
	for range records {
		digits, record, _ := bytes.Cut(rest, []byte{' '})
		n, err := strconv.Atoi(string(digits))
		if err != nil || !bytes.HasPrefix(record, []byte(placeholder)) {
			return fmt.Errorf("archive/tar has written the records of %s in an unknown order", records["name"])
		}
		copy(record, prefix)
		rest = rest[n:]
	}
	_, err := w.Write(b.Bytes())
	return err
}

// SparseMap returns the whole blocks that precede the data of a file in that format. The function
// returns the bounds of each of the n ranges with data.
func SparseMap(n int, bounds func(i int) (off, end int64)) []byte {
	b := fmt.Appendln(nil, n)
	for i := range n {
		off, end := bounds(i)
		b = fmt.Appendf(b, "%d\n%d\n", off, end-off)
	}
	return append(b, make([]byte, -len(b)&(BlockSize-1))...)
}
