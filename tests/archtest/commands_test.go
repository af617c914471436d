// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestCommandsOnlyParseAndPrint: each file of the program has a command or a printer. Logic belongs
// in packages, where it can be tested without root.
func TestCommandsOnlyParseAndPrint(t *testing.T) {
	for _, f := range files(t) {
		if f.dir != "cmd/scoutfs" || f.test() {
			continue
		}
		if !hasCommandOrPrinter(f.ast) {
			t.Errorf("%s has neither a command nor a printer: move it to a package", f.path())
		}
	}
}

// hasCommandOrPrinter reports whether a file has main, a function that returns a command, a
// function that takes a writer, or a call that prints.
func hasCommandOrPrinter(f *ast.File) (found bool) {
	has := func(list *ast.FieldList, typ string) bool {
		return list != nil && slices.ContainsFunc(list.List, func(v *ast.Field) bool {
			return types.ExprString(v.Type) == typ
		})
	}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			found = found || n.Name.Name == "main" || has(n.Type.Results, "*cobra.Command") ||
				has(n.Type.Params, "io.Writer")
		case *ast.CallExpr:
			found = found || strings.HasPrefix(types.ExprString(n.Fun), "fmt.Fprint")
		}
		return !found
	})
	return found
}

// TestIoctlsAreWrappedOnce: apart from the packages that define and answer the ioctls, only package
// client uses their numbers, each in one place.
func TestIoctlsAreWrappedOnce(t *testing.T) {
	uses := map[string]int{}
	for _, f := range files(t) {
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if v, ok := n.(*ast.ValueSpec); ok && v.Type != nil && isIoctlNr.MatchString(types.ExprString(v.Type)) &&
				f.dir == "format" && !f.test() {
				uses[f.ast.Name.Name+"."+v.Names[0].Name] = 0
			}
			return true
		})
	}
	for _, f := range files(t) {
		if f.test() || testOnly(f.dir) || f.dir == "fusefs" {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			s, ok := n.(*ast.SelectorExpr)
			if !ok {
				return true
			}
			name := types.ExprString(s)
			if before, isNumber := uses[name]; isNumber {
				uses[name]++
				if before > 0 || f.dir != "client" {
					t.Errorf("%s wraps %s again: use the method of client.File", f.fset.Position(s.Pos()), name)
				}
			}
			return true
		})
	}
	if uses["format.IocStage"] != 1 || uses["format.IocInodeCall"] != 1 {
		t.Errorf("the numbers of the ioctls were not found: %v", uses)
	}
}

var isIoctlNr = regexp.MustCompile(`^(format\.)?IoctlNr$`)
