// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"slices"
	"time"

	"scoutfs/archive/policy"
	"scoutfs/btree/view"
	"scoutfs/client"
	"scoutfs/format"
)

// Use is what decides how soon a file is released.
type Use struct {
	Ino          format.Ino
	Size, Online int64     // bytes
	Accessed     time.Time // the last read or write
	Touched      time.Time // the last change of the inode
	Recalled     time.Time // the last recall that was asked for; zero if there is none, or it is unknown
}

// Last returns when the file was last used. A recall counts, since its reader is still to come.
func (u *Use) Last() time.Time {
	if u.Recalled.After(u.Accessed) {
		return u.Recalled
	}
	return u.Accessed
}

// Use returns how the file has been used.
func (f *File) Use() Use {
	return Use{
		Ino: f.Ino, Size: f.Size, Online: f.Online,
		Accessed: time.Unix(max(f.Atime[0], f.Mtime[0]), 0), Touched: f.Touched(), Recalled: f.Recalled,
	}
}

// ReleaseTime returns when release_after of the file's rule and min_age have passed, if it is not
// used again. A file that has arrived with old times counts from its arrival. ok is false if the
// rule lacks the setting, or the file has no online data.
func (f *File) ReleaseTime(p *policy.Policy) (_ time.Time, ok bool) {
	if f.Rule == nil || f.Rule.ReleaseAfter == nil || f.Online == 0 {
		return time.Time{}, false
	}
	u, after, rest := f.Use(), f.Rule.ReleaseAfter.Duration, p.Release.MinAge.Duration
	ends := []time.Time{u.Last().Add(after), f.Changed().Add(after), u.Touched.Add(rest), u.Recalled.Add(rest)}
	return slices.MaxFunc(ends, time.Time.Compare), true
}

// IsIdle reports whether the [File.ReleaseTime] has come.
func (f *File) IsIdle(p *policy.Policy, now time.Time) bool {
	at, ok := f.ReleaseTime(p)
	return ok && !at.After(now)
}

// UseOf returns what the attributes alone say of the use of a file.
func UseOf(a *client.Attrs) Use {
	return Use{
		Ino: a.Ino, Size: a.Size, Online: a.Online,
		Accessed: time.Unix(max(a.Atime[0], a.Mtime[0]), 0), Touched: time.Unix(a.Ctime[0], 0),
	}
}

// UseInView returns what a view says of the use of a file.
func UseInView(in *view.Inode) Use {
	attrs := client.AttrsOf(in.Ino, &in.Inode)
	u := UseOf(&attrs)
	for _, value := range in.Xattrs(func(name []byte) bool { return string(name) == recallMark }) {
		var marked File
		marked.takeMark(recallMark, string(value))
		u.Recalled = marked.Recalled
	}
	return u
}
