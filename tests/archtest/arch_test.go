// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package archtest checks the order of the folders and conventions that no linter checks: see
// doc/design/architecture.md.
package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// overlayUsers may look at verified blocks in place.
var overlayUsers = []string{"format", "block", "btree", "alloc", "srch", "btree/view"}

const root = "../.."

type file struct {
	dir, name string
	ast       *ast.File
	lines     int
	fset      *token.FileSet
}

func (f *file) path() string { return filepath.Join(f.dir, f.name) }
func (f *file) test() bool   { return strings.HasSuffix(f.name, "_test.go") }

func (f *file) imports() (paths []string) {
	for _, im := range f.ast.Imports {
		paths = append(paths, strings.Trim(im.Path.Value, `"`))
	}
	return paths
}

// parsed holds the result of files, which all tests share.
var parsed []*file

// files returns all Go files of the project. The caller must not change them.
func files(t *testing.T) []*file {
	t.Helper()
	if parsed == nil {
		parsed = parseFiles(t)
	}
	return parsed
}

func parseFiles(t *testing.T) (all []*file) {
	t.Helper()
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (strings.HasPrefix(d.Name(), ".") && path != root || d.Name() == "tools" ||
			d.Name() == "testdata" || d.Name() == "scratch") {
			return filepath.SkipDir
		}
		if d.IsDir() || !strings.HasSuffix(path, ".go") {
			return nil
		}
		src, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		fset := token.NewFileSet()
		a, err := parser.ParseFile(fset, path, src, parser.ParseComments)
		if err != nil {
			return err
		}
		dir, _ := filepath.Rel(root, filepath.Dir(path))
		all = append(all, &file{dir: dir, name: d.Name(), ast: a, lines: strings.Count(string(src), "\n"), fset: fset})
		if !strings.HasPrefix(string(src),
			"// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0\n") {
			t.Errorf("%s: the licence line is missing", path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestUnsafe(t *testing.T) {
	for _, f := range files(t) {
		if f.test() || strings.HasSuffix(f.name, "_unsafe.go") {
			continue
		}
		if slices.Contains(f.imports(), "unsafe") {
			t.Errorf("%s imports unsafe: only files named *_unsafe.go may", f.path())
		}
	}
}

func TestOverlayUsers(t *testing.T) {
	for _, f := range files(t) {
		if f.test() || slices.Contains(overlayUsers, f.dir) || testOnly(f.dir) {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if s, ok := n.(*ast.SelectorExpr); ok && strings.HasPrefix(s.Sel.Name, "Overlay") {
				if x, ok := s.X.(*ast.Ident); ok && x.Name == "format" {
					t.Errorf("%s uses format.%s: only %v may; use format.Load", f.path(), s.Sel.Name, overlayUsers)
				}
			}
			return true
		})
	}
}

func TestLengths(t *testing.T) {
	for _, f := range files(t) {
		if f.test() {
			continue
		}
		if f.lines > 800 {
			t.Errorf("%s has %d lines; 800 is the limit: which noun wants a file of its own?", f.path(), f.lines)
		}
		for _, d := range f.ast.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok || fn.Body == nil {
				continue
			}
			n := f.fset.Position(fn.End()).Line - f.fset.Position(fn.Pos()).Line + 1
			if n > 80 {
				t.Errorf("%s: %s has %d lines; 80 is the limit", f.path(), fn.Name.Name, n)
			}
		}
	}
}

func TestPackageComments(t *testing.T) {
	commented := map[string]bool{}
	seen := map[string]bool{}
	for _, f := range files(t) {
		if f.test() {
			continue
		}
		seen[f.dir] = true
		if f.ast.Doc != nil {
			commented[f.dir] = true
		}
	}
	for dir := range seen {
		if !commented[dir] {
			t.Errorf("package %s has no comment that says what it is", dir)
		}
	}
}

func TestExportedNamesAreDocumented(t *testing.T) {
	for _, f := range files(t) {
		if f.test() {
			continue
		}
		for _, d := range f.ast.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				if d.Name.IsExported() && d.Doc == nil && exportedReceiver(d) {
					t.Errorf("%s: %s has no comment", f.path(), d.Name.Name)
				}
			case *ast.GenDecl:
				for _, s := range d.Specs {
					if ts, ok := s.(*ast.TypeSpec); ok && ts.Name.IsExported() && d.Doc == nil && ts.Doc == nil {
						t.Errorf("%s: type %s has no comment", f.path(), ts.Name.Name)
					}
				}
			}
		}
	}
}

func exportedReceiver(d *ast.FuncDecl) bool {
	if d.Recv == nil {
		return true
	}
	typ := d.Recv.List[0].Type
	if s, ok := typ.(*ast.StarExpr); ok {
		typ = s.X
	}
	if g, ok := typ.(*ast.IndexExpr); ok {
		typ = g.X
	}
	id, ok := typ.(*ast.Ident)
	return ok && id.IsExported()
}

// Packages other than commands never print; they log through their Options.
func TestNoPrinting(t *testing.T) {
	for _, f := range files(t) {
		if f.test() || strings.HasPrefix(f.dir, "cmd/") || testOnly(f.dir) {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			s, ok := n.(*ast.SelectorExpr)
			if !ok {
				return true
			}
			x, ok := s.X.(*ast.Ident)
			if !ok {
				return true
			}
			if x.Name == "log" && slices.Contains(f.imports(), "log") && s.Sel.Name != "Logger" ||
				x.Name == "fmt" && (s.Sel.Name == "Print" || s.Sel.Name == "Println" || s.Sel.Name == "Printf") {
				t.Errorf("%s: %s.%s: log through the *slog.Logger of the Options", f.path(), x.Name, s.Sel.Name)
			}
			return true
		})
	}
}

// TestNoStepsInOr: cmp.Or(err, step()) reads as if it stopped at the first error, but Go makes the
// call.
func TestNoStepsInOr(t *testing.T) {
	harmless := regexp.MustCompile(`^(error|fmt\.Errorf|errors\.New|.*\.Err)$`)
	for _, f := range files(t) {
		ast.Inspect(f.ast, func(n ast.Node) bool {
			or, ok := n.(*ast.CallExpr)
			if !ok || types.ExprString(or.Fun) != "cmp.Or" ||
				!strings.HasSuffix(strings.ToLower(types.ExprString(or.Args[0])), "err") {
				return true
			}
			for _, arg := range or.Args[1:] {
				if call, ok := arg.(*ast.CallExpr); ok && !harmless.MatchString(types.ExprString(call.Fun)) {
					t.Errorf("%s: cmp.Or calls %s even after an error: write if err != nil",
						f.fset.Position(call.Pos()), types.ExprString(call.Fun))
				}
			}
			return true
		})
	}
}
