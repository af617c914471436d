// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

var (
	// storeParts are the types of package server that work on the store.
	storeParts = []string{"logTrees", "space", "merger", "compactor", "volume"}
	// mountSide are the names through which a file would reach connections, locks or fencing.
	mountSide = []string{"Server", "Options", "FenceTable", "members", "lockService", "openMap", "lateMounts"}
)

// TestServerParts: a file with methods of a part that works on the store knows nothing of
// connections, locks and fencing.
func TestServerParts(t *testing.T) {
	seen := map[string]bool{}
	for _, f := range files(t) {
		if f.dir != "server" || f.test() {
			continue
		}
		part := ""
		for _, name := range declarations(f.ast) {
			if typ, _, _ := strings.Cut(name, "."); slices.Contains(storeParts, typ) {
				part, seen[typ] = typ, true
			}
		}
		if part == "" {
			continue
		}
		for _, im := range f.imports() {
			if slices.Contains([]string{
				"scoutfs/rpc", "scoutfs/lock", "scoutfs/quorum", "scoutfs/server/membership",
			}, im) {
				t.Errorf("%s imports %s: %s gets what it has to know of mounts from Server.initParts",
					f.path(), im, part)
			}
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if id, ok := n.(*ast.Ident); ok && slices.Contains(mountSide, id.Name) {
				t.Errorf("%s: %s uses %s: pass what it needs in Server.initParts",
					f.fset.Position(id.Pos()), part, id.Name)
			}
			return true
		})
	}
	if len(seen) != len(storeParts) {
		t.Errorf("found the parts %v, want %v", seen, storeParts)
	}
}
