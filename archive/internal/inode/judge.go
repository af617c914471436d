// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"iter"
	"slices"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/policy"
	"scoutfs/format"
	"scoutfs/internal/client"
	"scoutfs/internal/disk/view"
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
	a := client.AttrsOf(in.Ino, &in.Inode)
	f := &File{Entry: container.Entry{Ino: in.Ino}}
	f.takeAttrs(&a)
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
		return "", nil
	}
	if !f.HasData() {
		return f.State().String(), nil
	}
	f.takeXattrs(xattrs)
	f.adoptGrowth()
	f.Rule = f.RuleAt(j.Policy, j.Now)
	for i := range f.Copies {
		if c := &f.Copies[i]; c.Version == f.Version && f.Trust(c) != Bad {
			copies = append(copies, c.Destination)
		}
	}
	slices.Sort(copies)
	return f.State().String(), slices.Compact(copies)
}
