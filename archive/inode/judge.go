// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"encoding/json"
	"iter"
	"slices"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/policy"
	"scoutfs/btree/view"
	"scoutfs/client"
	"scoutfs/format"
)

// Judge tells the states of the files of a view under one policy and at one time. Many goroutines
// may use it at once.
type Judge struct {
	Policy *policy.Policy
	Now    time.Time
}

// Wants reports whether the state of a file can depend on an xattr.
func (j *Judge) Wants(name []byte) bool {
	has := func(prefix string) bool { return len(name) >= len(prefix) && string(name[:len(prefix)]) == prefix }
	return has(copyMark) && !has(format.SumsPrefix) || has(damagedMark) || has(rejectedMark) || has(stateMark) ||
		has(FlagsXattr) || has(originMark)
}

// Of returns the state of a regular file, and the sorted destinations that have a good copy of its
// present data. paths are from the root of the volume, in the order of the names. A file that is
// only in the state directory has no state. Of sorts xattrs.
func (j *Judge) Of(in *view.Inode, xattrs []client.Xattr, paths iter.Seq[string]) (state string, copies []string) {
	f := j.fileOf(in, xattrs, paths)
	if f == nil {
		return "", nil
	}
	for i := range f.Copies {
		if c := &f.Copies[i]; c.Version == f.Version && f.Trust(c) != Bad {
			copies = append(copies, c.Destination)
		}
	}
	slices.Sort(copies)
	return f.State().String(), slices.Compact(copies)
}

// MayRelease is [File.CheckRelease] for the daemon, which can neither ask a destination nor read a
// copy. mediaNote is the value of [destination.MediaNote], if there is one.
func (j *Judge) MayRelease(in *view.Inode, xattrs []client.Xattr, paths iter.Seq[string], mediaNote []byte) bool {
	f := j.fileOf(in, xattrs, paths)
	e := hearsay{policy: j.Policy}
	if f == nil || len(mediaNote) > 0 && json.Unmarshal(mediaNote, &e.media) != nil {
		return false
	}
	readings, err := f.CheckRelease(j.Policy, j.Now, e)
	return err == nil && len(readings) == 0
}

// HasVerifiedCopy is [File.HasVerifiedCopy], which needs no policy.
func (j *Judge) HasVerifiedCopy(in *view.Inode, xattrs []client.Xattr) bool {
	f := fileOfView(in)
	f.takeXattrs(xattrs)
	f.adoptGrowth()
	return f.HasVerifiedCopy()
}

// hearsay is the [Evidence] that other processes have left in the volume.
type hearsay struct {
	policy *policy.Policy
	media  destination.Media
}

func (h hearsay) Medium(c *container.Copy) (destination.Medium, error) {
	return h.media.Of(h.policy, c.Destination)
}

func (hearsay) IsReadBack(*container.Copy) (bool, error) { return false, nil }
func (hearsay) HasLostDevice() bool                      { return false }

func fileOfView(in *view.Inode) *File {
	a := client.AttrsOf(in.Ino, &in.Inode)
	f := &File{Entry: container.Entry{Ino: in.Ino}}
	f.takeAttrs(&a)
	return f
}

// fileOf returns nil for a file that is only in the state directory.
func (j *Judge) fileOf(in *view.Inode, xattrs []client.Xattr, paths iter.Seq[string]) *File {
	f := fileOfView(in)
	size := 0
	for path := range paths {
		if IsBelow(path, container.Dir) {
			continue
		}
		if size += len(path); size > MaxMetadata || len(f.rulePaths) > 0 && !f.HasData() {
			break
		}
		f.rulePaths = append(f.rulePaths, path)
	}
	if size == 0 {
		return nil
	}
	if f.HasData() {
		f.takeXattrs(xattrs)
		f.adoptGrowth()
		f.Rule = f.RuleAt(j.Policy, j.Now)
	}
	return f
}
