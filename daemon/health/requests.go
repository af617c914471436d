// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"scoutfs/fusefs/fuseconn"
	"scoutfs/mount"
)

// Files of the status tree with the requests of the kernel.
const (
	RequestsFile = "requests.json" // the file in sysfs with [fuseconn.Stats.Operations]
	CallersFile  = "callers.json"  // the file in debugfs with [fuseconn.Stats.Callers]
)

// WithRequests returns a mount's status tree with these files added.
func WithRequests(root *mount.Node, stats *fuseconn.Stats) *mount.Node {
	added := map[string]*mount.Node{
		"sysfs":   mount.JSONNode(RequestsFile, func() any { return stats.Operations() }),
		"debugfs": mount.JSONNode(CallersFile, func() any { return stats.Callers() }),
	}
	added["debugfs"].Mode = 0o400 // it shows what other users do, and slows requests down
	tree := *root
	tree.Children = func() (dirs []*mount.Node) {
		for _, d := range root.Children() {
			dir := *d
			dir.Children = func() []*mount.Node { return append(d.Children(), added[d.Name]) }
			dirs = append(dirs, &dir)
		}
		return dirs
	}
	return &tree
}
