// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/policy"
)

// Marks are the hidden xattrs in which a file records its copies and its state. See doc/archive.md#xattrs.
const (
	copyMark    = "scoutfs.hide.archive.copy."    // + VERSION.DESTINATION.OBJECT
	damagedMark = "scoutfs.hide.archive.damaged." // the same; apart, so that a late update of the copy does not clear it
	errorMark   = "scoutfs.hide.archive.error"    // why the last recall failed
	stateMark   = "scoutfs.hide.srch.totl.archive."
	usageMark   = "scoutfs.hide.totl.archive."

	copyValue = "offset=%d size=%d xxh64=%016x verified=%d metadata=%016x data_seq=%d"
)

// First parts of the names of totals. The volume keeps them right when files are deleted.
const (
	stateTotal  = 7700 // .STATE.0
	onlineTotal = 7701 // .KIND.OWNER
	sizeTotal   = 7702 // the same
)

func (s State) mark() string { return fmt.Sprintf("%s%d.%d.0", stateMark, stateTotal, int(s)) }

func copyName(c *container.Copy) string {
	return fmt.Sprint(c.Version, ".", c.Destination, ".", c.Object)
}

// takeMark decodes an xattr and reports whether it is a mark. One that cannot be decoded counts as no copy.
func (f *file) takeMark(name, value string) bool {
	switch {
	case strings.HasPrefix(name, copyMark):
		var c container.Copy
		text := strings.ReplaceAll(name[len(copyMark):], ".", " ") + " " + value
		if _, err := fmt.Sscanf(text, "%d %s %s "+copyValue, &c.Version, &c.Destination, &c.Object,
			&c.Offset, &c.Size, &c.Sum, &c.Verified, &c.Metadata, &c.DataSeq); err == nil {
			f.Copies = append(f.Copies, c)
		}
	case strings.HasPrefix(name, damagedMark):
		for i := range f.Copies {
			if c := &f.Copies[i]; damagedMark+copyName(c) == name {
				c.Damaged = true
			}
		}
	case name == errorMark:
		f.recallError = value
	case strings.HasPrefix(name, stateMark), strings.HasPrefix(name, usageMark):
		if f.totals == nil {
			f.totals = make(map[string]string)
		}
		f.totals[name] = value
	default:
		return false
	}
	return true
}

// edit calls fn with a path of the file, unless that is deleted.
func (a *Archive) edit(f *file, fn func(path string) error) error {
	err := a.m.with(f.Ino, unix.O_PATH, func(fd int) error { return fn(pathOf(fd)) })
	return wrap(ignore(err, unix.ESTALE), "change the xattrs of the archive")
}

func setCopy(path string, c *container.Copy, flags int) error {
	value := fmt.Appendf(nil, copyValue, c.Offset, c.Size, c.Sum, c.Verified, c.Metadata, c.DataSeq)
	return ignore(unix.Setxattr(path, copyMark+copyName(c), value, flags), unix.ENODATA)
}

func removeMark(path, name string) error { return ignore(unix.Removexattr(path, name), unix.ENODATA) }

// markVerified records that one of f.Copies was read and is right. It does not bring back a record that was removed.
func (a *Archive) markVerified(f *file, c *container.Copy) error {
	return a.edit(f, func(path string) error {
		c.Verified = time.Now().Unix()
		if err := setCopy(path, c, unix.XATTR_REPLACE); err != nil || !c.Damaged {
			return err
		}
		c.Damaged = false
		return removeMark(path, damagedMark+copyName(c))
	})
}

// markDamaged records that one of f.Copies is wrong or gone. The change puts the file into the index, so an agent replaces the copy.
func (a *Archive) markDamaged(f *file, c *container.Copy, why error) {
	if c.Damaged {
		return
	}
	c.Damaged = true
	err := a.edit(f, func(path string) error { return unix.Setxattr(path, damagedMark+copyName(c), []byte(why.Error()), 0) })
	a.o.Log.Error("a copy is damaged: it is made again from the file or another copy; check the destination",
		"path", f.Path(), "destination", c.Destination, "object", c.Object, "err", errors.Join(why, err))
}

// owners returns the file's values for [policy.Owners].
func (f *file) owners() [3]uint64 { return [3]uint64{f.Project, uint64(f.UID), uint64(f.GID)} }

// wantedTotals returns the xattrs with the tag totl that f should have.
func (a *Archive) wantedTotals(f *file) map[string]string {
	if !f.HasData() {
		return nil
	}
	size := strconv.FormatInt(f.Size, 10)
	want := map[string]string{f.state().mark(): size}
	for i, id := range f.owners() {
		if slices.Contains(a.policy.Load().Quota.By, policy.Owners[i]) {
			want[fmt.Sprintf("%s%d.%d.%d", usageMark, onlineTotal, i+1, id)] = strconv.FormatInt(f.online, 10)
			want[fmt.Sprintf("%s%d.%d.%d", usageMark, sizeTotal, i+1, id)] = size
		}
	}
	return want
}

// isObsolete reports whether the file need not record c any more. The copy of an older version stays until
// a verified one replaces it: it is what a restore has.
func (f *file) isObsolete(c container.Copy) bool {
	best := f.copyAt(c.Destination)
	switch {
	case c.Version > f.Version: // f is out of date
		return false
	case trust(best) == verified:
		return c.Version < f.Version || c.Object != best.Object && (c.Damaged || c.Object < best.Object)
	}
	return c.Version < f.Version && f.offline == 0 && (!f.HasData() || f.rule.Rank(c.Destination) < 0)
}

// updateMarks makes the totals of a file follow its state, and forgets obsolete copies. It changes nothing if they are right,
// and each change brings the file back through the index. So the marks become right although f may be out of date.
func (a *Archive) updateMarks(f *file) error {
	want := a.wantedTotals(f)
	var remove []string
	for name := range f.totals {
		if _, ok := want[name]; !ok {
			remove = append(remove, name)
		}
	}
	for _, c := range f.Copies {
		if f.isObsolete(c) {
			remove = append(remove, copyMark+copyName(&c), damagedMark+copyName(&c))
		}
	}
	if f.recallError != "" && f.offline == 0 {
		remove = append(remove, errorMark)
	}
	if len(remove) == 0 && maps.Equal(want, f.totals) {
		return nil
	}
	return a.edit(f, func(path string) error {
		for _, name := range remove {
			if err := removeMark(path, name); err != nil {
				return err
			}
		}
		for name, value := range want {
			if f.totals[name] != value {
				if err := unix.Setxattr(path, name, []byte(value), 0); err != nil {
					return err
				}
			}
		}
		return nil
	})
}
