// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"go/ast"
	"slices"
	"testing"
)

// outsideOfDaemon are the folders whose programs never start in the daemon of a mount.
var outsideOfDaemon = []string{
	"archive", "bench", "cmd", "client/trees", "daemon/bugreport", "daemon/fenced",
	"daemon/notify", "daemon/setup",
}

// A child would otherwise inherit the daemon's policy SCHED_IDLE.
func TestChildrenStartInOnePlace(t *testing.T) {
	starters := []string{"Start", "Run", "Output", "CombinedOutput"}
	for _, f := range files(t) {
		isExempt := f.test() || testOnly(f.dir) || f.dir == "host/process" ||
			folderOf(outsideOfDaemon, f.dir) >= 0
		if isExempt || !slices.Contains(f.imports(), "os/exec") {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || len(call.Args) > 0 {
				return true
			}
			if s, ok := call.Fun.(*ast.SelectorExpr); ok && slices.Contains(starters, s.Sel.Name) {
				t.Errorf("%s starts a program by itself: use process.%s", f.fset.Position(s.Sel.Pos()), s.Sel.Name)
			}
			return true
		})
	}
}
