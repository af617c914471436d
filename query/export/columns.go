// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package export writes the files of a query as a table with one row for each name: as JSON lines
// or as Parquet. See doc/guide/query.md#export-a-table-of-all-files.
package export

import (
	"encoding/base64"
	"syscall"
	"time"
	"unicode/utf8"

	"scoutfs/format"
	"scoutfs/query"
)

// kind is the type of a column.
type kind int

const (
	number kind = iota
	flag
	moment
	text
	optionalText // null if it is empty
	word         // the same, with few different values
	words
)

// column is a field of each row. It has the one function that its kind needs.
type column struct {
	name   string
	kind   kind
	number func(*row) uint64 // returns the value of a number or a flag
	moment func(*row) format.Timespec
	text   func(*row) []byte
	words  func(*row) []string
}

// columns are the same in both formats. Each row of JSON has all of them, because readers take the
// columns from the first rows.
var columns = []column{
	{name: "path", kind: text, text: func(r *row) []byte { return r.asText(r.path) }},
	{name: "path_base64", kind: optionalText, text: func(r *row) []byte { return r.unlessText(r.path) }},
	{name: "ino", number: func(r *row) uint64 { return uint64(r.Ino) }},
	{name: "parent", number: (*row).parent},
	{name: "type", kind: word, text: func(r *row) []byte { return r.bytes(typeName(r.Type())) }},
	{name: "mode", number: func(r *row) uint64 { return uint64(r.Mode & 0o7777) }},
	{name: "links", number: func(r *row) uint64 { return uint64(r.Nlink) }},
	{name: "first_link", kind: flag, number: (*row).firstLink},
	{name: "uid", number: func(r *row) uint64 { return uint64(r.UID) }},
	{name: "gid", number: func(r *row) uint64 { return uint64(r.GID) }},
	{name: "project", number: func(r *row) uint64 { return r.Proj }},
	{name: "size", number: func(r *row) uint64 { return r.Length() }},
	{name: "online_bytes", number: func(r *row) uint64 { return r.OnlineBytes() }},
	{name: "offline_bytes", number: func(r *row) uint64 { return r.OfflineBytes() }},
	{name: "atime", kind: moment, moment: func(r *row) format.Timespec { return r.Atime }},
	{name: "mtime", kind: moment, moment: func(r *row) format.Timespec { return r.Mtime }},
	{name: "ctime", kind: moment, moment: func(r *row) format.Timespec { return r.Ctime }},
	{name: "crtime", kind: moment, moment: func(r *row) format.Timespec { return r.Crtime }},
	{name: "seq", number: func(r *row) uint64 { return r.MetaSeq }},
	{name: "target", kind: optionalText, text: func(r *row) []byte { return r.asText(r.target) }},
	{name: "target_base64", kind: optionalText, text: func(r *row) []byte { return r.unlessText(r.target) }},
	{name: "state", kind: word, text: func(r *row) []byte { return r.bytes(r.State()) }},
	{name: "destinations", kind: words, words: func(r *row) []string { return r.Destinations() }},
}

// row is a file, with the buffers of one goroutine.
type row struct {
	*query.File
	path, target, scratch []byte
}

func (r *row) set(f *query.File) {
	r.File, r.path, r.target = f, f.AppendPath(r.path[:0]), r.target[:0]
	if f.Type() == syscall.S_IFLNK {
		r.target = append(r.target, f.Target()...)
	}
}

func (r *row) bytes(s string) []byte {
	r.scratch = append(r.scratch[:0], s...)
	return r.scratch
}

// asText replaces each byte that is not UTF-8 by U+FFFD.
func (r *row) asText(name []byte) []byte {
	if utf8.Valid(name) {
		return name
	}
	r.scratch = r.scratch[:0]
	for _, c := range string(name) {
		r.scratch = utf8.AppendRune(r.scratch, c)
	}
	return r.scratch
}

// unlessText returns the base64 of a name that is not UTF-8.
func (r *row) unlessText(name []byte) []byte {
	if utf8.Valid(name) {
		return nil
	}
	r.scratch = base64.StdEncoding.AppendEncode(r.scratch[:0], name)
	return r.scratch
}

func (r *row) parent() uint64 {
	if r.Dir == nil {
		return 0
	}
	return uint64(r.Dir.Ino)
}

func (r *row) firstLink() uint64 {
	if r.IsFirst() {
		return 1
	}
	return 0
}

func typeName(typ uint32) string {
	switch typ {
	case syscall.S_IFREG:
		return "file"
	case syscall.S_IFDIR:
		return "dir"
	case syscall.S_IFLNK:
		return "symlink"
	case syscall.S_IFIFO:
		return "fifo"
	case syscall.S_IFSOCK:
		return "socket"
	case syscall.S_IFCHR:
		return "char"
	}
	return "block"
}

// The years from 1 to 9999, in seconds since 1970. A user can give a file any time, and one outside
// of these would make readers refuse the whole table.
const firstSecond, lastSecond = -62135596800, 253402300799

func timeOf(t format.Timespec) time.Time {
	return time.Unix(min(max(int64(t.Sec), firstSecond), lastSecond), int64(min(t.Nsec, 999_999_999))).UTC()
}
