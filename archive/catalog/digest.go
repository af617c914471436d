// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"context"
	"fmt"

	"github.com/cespare/xxhash/v2"
)

// Digests tell whether two trees of one volume have the same files. They leave out where the copies
// are, the access times, and the times of directories.

// DigestOf returns a checksum of the names, the attributes and the versions of some nodes. Their
// order does not matter.
func (t *Tree) DigestOf(nodes ...Node) (sum uint64) {
	for _, n := range nodes {
		add := func(values ...any) { sum += xxhash.Sum64String(fmt.Sprintln(n.Ino, values)) }
		add(n.Fate, n.Mode, n.UID, n.GID, n.Project, n.Retention)
		if !isDir(n.Entry) {
			add(n.Version, n.Size, n.Mtime, n.Rdev, n.Target)
		}
		if c := t.bestCopy(n.Entry); c != nil && n.HasData() {
			add(c.Version, c.Size)
		}
		for _, l := range n.Links {
			add(NameOf(l))
		}
		for _, x := range n.Xattrs {
			add(x.Name, xxhash.Sum64(x.Value))
		}
	}
	return sum
}

// Digest is [Tree.DigestOf] for all of a tree from [Load].
func (t *Tree) Digest(ctx context.Context) (sum uint64, _ error) {
	for e := range t.Entries.All() {
		if isDir(e) {
			sum += t.DigestOf(Node{Entry: e})
		}
	}
	err := t.EachNode(ctx, func(n Node) error {
		sum += t.DigestOf(n)
		return nil
	})
	return sum, err
}

// HasUnreadableDump reports whether the tree has had to pass over a dump.
func (t *Tree) HasUnreadableDump() bool { return t.hasDamage }
