// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"go/ast"
	"os"
	"path"
	"regexp"
	"testing"
)

var (
	// goName is how a page names code: package.Name or package.Type.Method.
	goName = regexp.MustCompile("`([a-z]+)((?:\\.[A-Za-z]\\w*){1,2})`")
	goFile = regexp.MustCompile("`([\\w-]+(?:/[\\w-]+)+\\.go)`")

	mixedCase = regexp.MustCompile(`[A-Z][a-z]`)
)

// TestPagesNameCode: the functions, types and files that pages send a reader to exist.
func TestPagesNameCode(t *testing.T) {
	declared := map[string]bool{}
	for _, f := range files(t) {
		pkg := path.Base(f.dir)
		declared[pkg] = true
		for _, name := range declarations(f.ast) {
			declared[pkg+"."+name] = true
		}
	}
	for page, text := range markdownPages(t) {
		for _, m := range goName.FindAllStringSubmatch(text, -1) {
			// Names of xattrs and of other files look alike, but have no capital that a small
			// letter follows.
			if name := m[1] + m[2]; declared[m[1]] && mixedCase.MatchString(name) && !declared[name] {
				t.Errorf("%s names %s, which is not declared; write a method as package.Type.Method", page, name)
			}
		}
		for _, m := range goFile.FindAllStringSubmatch(text, -1) {
			if _, err := os.Stat(path.Join(root, m[1])); err != nil {
				t.Errorf("%s names %s: %v", page, m[1], err)
			}
		}
	}
}

// declarations returns the top-level names of a file, methods as Type.Method.
func declarations(f *ast.File) (names []string) {
	for _, d := range f.Decls {
		switch d := d.(type) {
		case *ast.FuncDecl:
			if d.Recv == nil {
				names = append(names, d.Name.Name)
			} else {
				names = append(names, typeName(d.Recv.List[0].Type)+"."+d.Name.Name)
			}
		case *ast.GenDecl:
			for _, s := range d.Specs {
				switch s := s.(type) {
				case *ast.TypeSpec:
					names = append(names, s.Name.Name)
				case *ast.ValueSpec:
					for _, id := range s.Names {
						names = append(names, id.Name)
					}
				}
			}
		}
	}
	return names
}

func typeName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.StarExpr:
		return typeName(e.X)
	case *ast.IndexExpr:
		return typeName(e.X)
	}
	return ""
}

// TestPagesDescribeThisRelease: only a few pages say what a certain release does.
func TestPagesDescribeThisRelease(t *testing.T) {
	release := regexp.MustCompile(`(?i)releases?\s+(up\s+to\s+|before\s+)?0\.\d`)
	mayName := map[string]bool{
		"CHANGELOG.md": true, "doc/reference/compatibility.md": true, "tests/testdata/releases/README.md": true,
		"doc/design/testing.md": true, // for the results of outside suites
	}
	for page, text := range markdownPages(t) {
		if found := release.FindString(text); found != "" && !mayName[page] {
			t.Errorf("%s names %s: move that to doc/reference/compatibility.md", page, found)
		}
	}
}
