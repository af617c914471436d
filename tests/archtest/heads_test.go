// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"testing"
)

// maxAssigningHeads may only fall.
const maxAssigningHeads = 719

// assigns reports whether a statement changes something other than err that outlives it.
func assigns(s ast.Stmt) bool {
	switch s := s.(type) {
	case *ast.IncDecStmt:
		return true
	case *ast.AssignStmt:
		return s.Tok != token.DEFINE && slices.ContainsFunc(s.Lhs, func(target ast.Expr) bool {
			name := types.ExprString(target)
			return name != "err" && name != "_"
		})
	}
	return false
}

// TestFewAssignmentsInHeads: a reader who skims `if a = f(); b {` misses the assignment.
func TestFewAssignmentsInHeads(t *testing.T) {
	count := 0
	for _, f := range files(t) {
		if f.test() || testOnly(f.dir) {
			continue
		}
		for n := range ast.Preorder(f.ast) {
			if s, ok := n.(*ast.IfStmt); ok && assigns(s.Init) {
				count++
			}
		}
	}
	t.Logf("%d heads assign", count)
	if count > maxAssigningHeads {
		t.Errorf("%d if statements assign in their heads, and %d is the limit: give the assignment its own line",
			count, maxAssigningHeads)
	}
}
