// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package changes

import (
	"syscall"
	"unicode/utf8"

	"scoutfs/format"
)

// Line is what 'scoutfs watch' prints for a change, as JSON.
// See doc/reference/interfaces.md#deletions-and-renames.
type Line struct {
	Seq     uint64     `json:"seq"`
	Ino     format.Ino `json:"ino"`
	Changed string     `json:"changed"`
	Type    string     `json:"type"`
	Size    int64      `json:"size"`
	Path    string     `json:"path"`
	Raw     []byte     `json:"path_base64,omitempty"`
	TooLong bool       `json:"path_too_long,omitempty"`

	OldPath    *string `json:"old_path,omitempty"`
	OldRaw     []byte  `json:"old_path_base64,omitempty"`
	OldTooLong bool    `json:"old_path_too_long,omitempty"`
	Links      *uint32 `json:"links,omitempty"`
	BatchEnd   bool    `json:"batch_end,omitempty"`
	Reason     string  `json:"reason,omitempty"`
}

// Line returns the line of a change.
func (c *Change) Line() *Line {
	l := &Line{
		Seq: c.Seq, Ino: c.Ino, Changed: "metadata", Type: typeName(c.Type), Size: c.Size,
		Path: c.Path, Raw: notText(c.Path), TooLong: c.Deep,
	}
	if c.Data {
		l.Changed = "data"
	}
	return l
}

// notText returns the bytes of a path that is not UTF-8, which a JSON string must be.
func notText(path string) []byte {
	if utf8.ValidString(path) {
		return nil
	}
	return []byte(path)
}

func typeName(mode uint32) string {
	switch mode & syscall.S_IFMT {
	case syscall.S_IFREG:
		return "file"
	case syscall.S_IFDIR:
		return "dir"
	case syscall.S_IFLNK:
		return "symlink"
	}
	return "other"
}
