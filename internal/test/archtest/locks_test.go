// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// lockNote is the comment of a field that a mutex guards: "+checklocks:mu", separated from
// other text by "; ". The mutex is a field of the same struct, or "Type.mu" of another one of
// the package. Before a function "+checklocks:x.mu" says that the caller holds x.mu.
var (
	lockNote = regexp.MustCompile(`\+checklocks:([\w.]*)`)
	lockForm = regexp.MustCompile(`(^|; )\+checklocks:[\w.]+(; |$)`)
	lockText = regexp.MustCompile(`(?i)guarded by (\w+\.)*mu\b`)
)

// structs are the struct types of one package by name.
type structs map[string]*ast.StructType

// TestLockAnnotations: each annotation has the usual form and names a mutex that exists.
func TestLockAnnotations(t *testing.T) {
	types := map[string]structs{}
	all := files(t)
	for _, f := range all {
		if types[f.dir] == nil {
			types[f.dir] = structs{}
		}
		types[f.dir].add(f.ast)
	}
	for _, f := range all {
		for _, bad := range types[f.dir].check(f.ast) {
			t.Errorf("%s: %s", f.fset.Position(bad.pos), bad.text)
		}
	}
}

func (s structs) add(f *ast.File) {
	ast.Inspect(f, func(n ast.Node) bool {
		if ts, ok := n.(*ast.TypeSpec); ok {
			if st, ok := ts.Type.(*ast.StructType); ok {
				s[ts.Name.Name] = st
			}
		}
		return true
	})
}

type badNote struct {
	pos  token.Pos
	text string
}

// check returns the wrong annotations of a file.
func (s structs) check(f *ast.File) (bad []badNote) {
	look := func(doc *ast.CommentGroup, hasMutex func(path []string) bool) {
		if doc == nil {
			return
		}
		for _, c := range doc.List {
			text := strings.TrimSpace(strings.TrimPrefix(c.Text, "//"))
			m := lockNote.FindStringSubmatch(text)
			switch {
			case m == nil && !lockText.MatchString(text):
			case m == nil || !lockForm.MatchString(text):
				bad = append(bad, badNote{c.Pos(), `write "+checklocks:MUTEX", separated from other text by "; "`})
			case !hasMutex(strings.Split(m[1], ".")):
				bad = append(bad, badNote{c.Pos(), m[0] + " names no mutex"})
			}
		}
	}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.StructType:
			for _, field := range n.Fields.List {
				inStruct := func(path []string) bool { return s.mutexOf(n, path) }
				look(field.Doc, inStruct)
				look(field.Comment, inStruct)
			}
		case *ast.FuncDecl:
			look(n.Doc, func(path []string) bool { return s.mutexOfParam(n, path) })
		}
		return true
	})
	return bad
}

// mutexOf reports whether the path is a mutex: a field of st, or of a type of the package.
func (s structs) mutexOf(st *ast.StructType, path []string) bool {
	if len(path) == 2 {
		st = s[path[0]]
		path = path[1:]
	}
	if st == nil || len(path) != 1 {
		return false
	}
	return slices.ContainsFunc(st.Fields.List, func(f *ast.Field) bool {
		return slices.ContainsFunc(f.Names, func(id *ast.Ident) bool { return id.Name == path[0] }) &&
			strings.HasSuffix(typeName(f.Type), "Mutex")
	})
}

// mutexOfParam reports whether the path is a mutex of the receiver or a parameter.
func (s structs) mutexOfParam(f *ast.FuncDecl, path []string) bool {
	list := f.Type.Params.List
	if f.Recv != nil {
		list = append(slices.Clone(f.Recv.List), list...)
	}
	for _, p := range list {
		for _, id := range p.Names {
			if id.Name == path[0] {
				return s.mutexOf(s[typeName(p.Type)], path[1:])
			}
		}
	}
	return false
}

// typeName is the name of a type without its package, pointer and type arguments.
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

func TestLockAnnotationRules(t *testing.T) {
	const head = "package p\n\nimport \"sync\"\n\ntype a struct {\n\tmu sync.Mutex\n\tn  int "
	for note, want := range map[string]int{
		"// +checklocks:mu": 0, "// +checklocks:mu; bytes": 0, "// +checklocks:b.mu": 0, "// bytes": 0,
		"// guarded by mu": 1, "// bytes; guarded by x.mu": 1,
		"// +checklocks:mu bytes": 1, "// bytes; +checklocks:mu": 0, "// bytes +checklocks:mu": 1, "// +checklocks:": 1,
		"// +checklocks:n": 1, "// +checklocks:other": 1, "// +checklocks:b.n": 1, "// +checklocks:c.mu": 1,
	} {
		const tail = "\n}\n\ntype b struct{ mu, other *sync.RWMutex }\n\n// +checklocks:x.mu\nfunc (x *a) f(y b) {}\n" +
			"\n// +checklocks:y.mu\nfunc g(y b) {}\n"
		f, err := parser.ParseFile(token.NewFileSet(), "p.go", head+note+tail, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		s := structs{}
		s.add(f)
		if bad := s.check(f); len(bad) != want {
			t.Errorf("%s: got %v, want %d", note, bad, want)
		}
	}
}
