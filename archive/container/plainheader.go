// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package container

import (
	"archive/tar"
	"bytes"
	"path"
	"strconv"
	"strings"
	"time"
)

// archive/tar takes longer for the headers of a small file than the archiver for its data. This
// file makes the same bytes for the usual headers.

const nameSize = 100 // of the fields for names

// isPlain reports whether a header is that of a file or a hard link, and needs pax records only for
// its times.
func isPlain(h *tar.Header) bool {
	fits := func(s string) bool {
		return len(s) <= nameSize && !strings.ContainsFunc(s, func(r rune) bool { return r == 0 || r > '~' })
	}
	return (h.Typeflag == tar.TypeReg || h.Typeflag == tar.TypeLink) && len(h.PAXRecords) == 0 &&
		fits(h.Name) && fits(h.Linkname) && !strings.HasSuffix(h.Name, "/") && h.Devmajor|h.Devminor == 0 &&
		uint(h.Uid|h.Gid) < 1<<21 && uint64(h.Size|h.ModTime.Unix()) < 1<<33 &&
		(h.AccessTime.IsZero() || h.AccessTime.Unix() >= 0)
}

func appendPlain(b []byte, h *tar.Header) []byte {
	records := make([]byte, 0, blockSize)
	if !h.AccessTime.IsZero() {
		records = appendTime(records, " atime=", h.AccessTime)
	}
	if h.ModTime.Nanosecond() != 0 {
		records = appendTime(records, " mtime=", h.ModTime)
	}
	if len(records) > 0 {
		dir, base := path.Split(h.Name)
		name := path.Join(dir, "PaxHeaders.0", base)
		b = appendBlock(b, &tar.Header{Typeflag: tar.TypeXHeader, Size: int64(len(records)), ModTime: time.Unix(0, 0),
			Name: strings.TrimRight(name[:min(len(name), nameSize)], "/")})
		b = append(b, records[:blockSize]...)
	}
	return appendBlock(b, h)
}

// appendTime appends a pax record. That starts with its own length, which has two digits here.
func appendTime(b []byte, key string, t time.Time) []byte {
	text := strconv.AppendInt(append(make([]byte, 0, 64), key...), t.Unix(), 10)
	if point := len(text); t.Nanosecond() != 0 {
		text = bytes.TrimRight(strconv.AppendInt(text, 1e9+int64(t.Nanosecond()), 10), "0")
		text[point] = '.'
	}
	return append(append(strconv.AppendInt(b, int64(len(text))+3, 10), text...), '\n')
}

// appendBlock appends a header of the format ustar.
func appendBlock(b []byte, h *tar.Header) []byte {
	var block [blockSize]byte
	octal := func(at, digits int, n int64) {
		for i := range digits {
			block[at+digits-1-i] = '0' + byte(n>>(3*i)&7)
		}
	}
	copy(block[:], h.Name)
	octal(100, 7, h.Mode)
	octal(108, 7, int64(h.Uid))
	octal(116, 7, int64(h.Gid))
	octal(124, 11, h.Size)
	octal(136, 11, h.ModTime.Unix())
	block[156] = h.Typeflag
	copy(block[157:], h.Linkname)
	copy(block[257:], "ustar\x0000")
	if h.Typeflag != tar.TypeXHeader {
		copy(block[329:], "0000000\x000000000") // the numbers of a device
	}
	sum := int64(8 * ' ') // the field of the checksum counts as spaces
	for _, c := range block[:345] {
		sum += int64(c)
	}
	octal(148, 6, sum)
	block[155] = ' '
	return append(b, block[:]...)
}
