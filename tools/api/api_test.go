// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"slices"
	"strings"
	"testing"
)

// released is a small module with each kind of declaration. A line "== PATH" starts a package.
const released = `
== m/p
package p
import "m/internal/count"
const Limit = 5
var Default Options
var Hooks struct{ Before func() }
type Options struct { Size int; base; count.Counts; secret int }
type base struct{ Depth int }
func (base) Walk() {}
func (o Options) Valid() bool { return true }
type Device interface{ Read() }
type List[T any] struct{ Next *List[T] }
type handle struct{}
func (*handle) Close() {}
func Open(name string) *handle { return nil }
func Total() count.Sum { return 0 }
== m/q
package q
func Run() {}
== m/archive
package archive
import "m/internal/engine"
type Seam struct{ Engine *engine.Engine }
func SeamOf() Seam { return Seam{} }
func (Seam) Part() engine.Part { return engine.Part{} }
== m/internal/engine
package engine
type Engine struct{ Speed int }
func (*Engine) Start(Part) {}
type Part struct{ Weight int }
== m/internal/count
package count
type Counts struct{ Hits int }
type Sum int
func (Sum) Half() int { return 0 }
`

// build checks the types of a module in that form.
func build(t *testing.T, text string) module {
	t.Helper()
	s := &sources{text: map[string]string{}, done: map[string]*types.Package{}}
	for _, part := range strings.Split(text, "\n== ")[1:] {
		path, src, _ := strings.Cut(part, "\n")
		s.text[path] = src
	}
	m := module{path: "m"}
	for _, path := range slices.Sorted(maps.Keys(s.text)) {
		p, err := s.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		m.add(p)
	}
	return m
}

// sources is a [types.Importer].
type sources struct {
	text map[string]string
	done map[string]*types.Package
}

func (s *sources) Import(path string) (*types.Package, error) {
	if p := s.done[path]; p != nil {
		return p, nil
	}
	files := token.NewFileSet()
	f, err := parser.ParseFile(files, path, s.text[path], 0)
	if err != nil {
		return nil, err
	}
	s.done[path], err = (&types.Config{Importer: s}).Check(path, files, []*ast.File{f}, nil)
	return s.done[path], err
}

// compareChanged replaces text in the released module, and compares the result with the release.
func compareChanged(t *testing.T, from, to string) findings {
	t.Helper()
	if !strings.Contains(released, from) {
		t.Fatalf("the module has no %q", from)
	}
	return compare(build(t, released), build(t, strings.ReplaceAll(released, from, to)))
}

func TestBreaks(t *testing.T) {
	for _, c := range []struct{ from, to, want string }{
		{"== m/q\npackage q\nfunc Run() {}", "", "m/q: removed"},
		{"== m/q", "== m/internal/q", "m/q: removed"},
		{"func Run() {}", "", "Run: removed"},
		{"name string", "name string, flags int", "Open: changed from"},
		{"Limit = 5", "Limit = 6", "Limit: value changed"},
		{"Default Options", "Default *Options", "Default: changed from"},
		{"Size int;", "", "Options.Size: removed"},
		{"Size int;", "Size int64;", "Options.Size: changed from"},
		{"secret int", "secret []int", "old is comparable"},
		{"Valid()", "valid()", "Valid: removed"},
		{"(o Options)", "(o *Options)", "Valid: removed"},
		{"Depth int", "", "Options.Depth: removed"},
		{"Walk()", "walk()", "Walk"},
		{"Hits int", "", "Options.Hits: removed"},
		{"Close()", "close()", "Close: removed"},
		{"Read()", "Read(); Write()", "Device.Write: added"},
		{"[T any]", "[T comparable]", "List"},
		{"Half()", "half()", "Total.Half: removed"},
		{"Half() int", "Half() uint", "Total.Half: changed from"},
		{"Total() count.Sum", "Total() int", "Total: changed from"},
		{"func SeamOf() Seam { return Seam{} }", "", "SeamOf: removed"},
		{"Engine *engine.Engine", "", "Seam.Engine: removed"},
		{"(Seam) Part()", "(Seam) part()", "Part: removed"},
	} {
		f := compareChanged(t, c.from, c.to)
		if !strings.Contains(strings.Join(f.broken, "\n"), c.want) {
			t.Errorf("%q in place of %q: breaks are %q, want %q", c.to, c.from, f.broken, c.want)
		}
	}
}

// A method counts, and not the one of an embedded type that it hides.
func TestHiddenMethod(t *testing.T) {
	const before = "\n== m/p\npackage p; import \"m/internal/i\"; var V i.T\n== m/internal/i\n" +
		"package i; type T struct{ inner }; type inner struct{}; func (inner) M() {}"
	f := compare(build(t, before), build(t, before+"; func (T) M(int) {}"))
	if !strings.Contains(strings.Join(f.broken, "\n"), "V.M: changed from") {
		t.Errorf("breaks are %q", f.broken)
	}
}

// A released package may gain names, but a new package must be internal.
func TestAdditions(t *testing.T) {
	const run = "func Run() {}"
	for _, c := range []struct{ from, to, want string }{
		{run, run, ""},
		{run, run + "; func helper() {}; type local struct{ Field int }", ""},
		{run, run + "\n== m/internal/r\npackage r; func New() {}", ""},
		{run, run + "\n== m/cmd/r\npackage main; func New() {}; func main() {}", ""},
		{"internal/count", "internal/more/count", ""},
		{"handle", "file", ""},
		{"count", "stats", ""},
		{"Sum", "Amount", ""},
		{run, run + "; func Stop() {}", ""},
		{run, run + "; const A = 1; var B int", ""},
		{run, run + "; type T struct{ F int }; func (*T) M() {}", ""},
		{run, run + "\n== m/r\npackage r; func New() {}", "m/r"},
		{"Size int;", "Size, Count int;", ""},
		{"type Device", "func (*Options) Reset() {}; type Device", ""},
		{"type Device", "func (base) Climb() {}; type Device", ""},
		{"type Device", "func (*handle) Sync() {}; type Device", ""},
		{"type Device", "type C = count.Counts; type Device", ""},
		{"Hits int", "Hits, Misses int", ""},
		{"Next *List[T]", "Next, Prev *List[T]", ""},
	} {
		f := compareChanged(t, c.from, c.to)
		if strings.Join(f.added, " ") != c.want || len(f.broken)+len(f.exposed) > 0 {
			t.Errorf("%q in place of %q: %+v, want the new packages %q", c.to, c.from, f, c.want)
		}
	}
}

// The internal types behind the seam may change in any way.
func TestSeamEndsThePromise(t *testing.T) {
	for _, c := range []struct{ from, to string }{
		{"Speed int", ""},
		{"Start(Part)", "Start(Part, int)"},
		{"Weight int", "Weight string"},
		{"type Part struct{ Weight int }", "type Part struct{ Weight Mass }; type Mass int"},
	} {
		if f := compareChanged(t, c.from, c.to); len(f.broken)+len(f.exposed) > 0 {
			t.Errorf("%q in place of %q: %+v", c.to, c.from, f)
		}
	}
}

// No change may lead programs to another internal type, also if the seam leads there already.
func TestExposedTypes(t *testing.T) {
	const (
		seamOf = "func SeamOf()"
		part   = "m/internal/engine.Part, through m/archive."
	)
	for _, c := range []struct{ from, to, want string }{
		{seamOf, "func New() (p engine.Part) { return }; " + seamOf, part + "New"},
		{seamOf, "func Use(func([]*engine.Part)) {}; " + seamOf, part + "Use"},
		{seamOf, "var Known map[engine.Part]bool; " + seamOf, part + "Known"},
		{seamOf, "type Alias = engine.Part; " + seamOf, part + "Alias"},
		{seamOf, "type inner = engine.Part; type Outer struct{ inner }; " + seamOf, part + "Outer"},
		{seamOf, "type Seq[T any] func(T); var All Seq[engine.Part]; " + seamOf, part + "All"},
		{seamOf, "type Seams struct{ First engine.Part }; " + seamOf, part + "Seams.First"},
		{seamOf, "var last engine.Part; " + seamOf, ""},
		{"type Sum int", "type Sum int; type Unit int; func (Sum) In(Unit) {}",
			"m/internal/count.Unit, through m/p.Total.In"},
	} {
		f := compareChanged(t, c.from, c.to)
		if strings.Join(f.exposed, "; ") != c.want || len(f.broken) > 0 {
			t.Errorf("%q in place of %q: %+v, want the exposed types %q", c.to, c.from, f, c.want)
		}
	}
}

// An internal type may become public, but must keep its members. An embedded function that no
// program can call may go.
func TestInternalTypeMoves(t *testing.T) {
	const before = "\n== m/p\npackage p; import \"m/internal/i\"; var V i.T; type f func(i.A); type S struct{ f }" +
		"\n== m/internal/i\npackage i; type T struct{}; func (T) M(A) {}; type A struct{ X int }"
	const after = "\n== m/p\npackage p; import \"m/internal/i\"; var V i.T; type S struct{ f func() }" +
		"\n== m/internal/i\npackage i; import \"m/q\"; type T struct{}; func (T) M(q.A) {}\n== m/q\npackage q; type A "
	for fields, want := range map[string]string{"struct{ X int }": "", "struct{}": "m/p.V.M.X: removed"} {
		if f := compare(build(t, before), build(t, after+fields)); strings.Join(f.broken, " ") != want {
			t.Errorf("%s: breaks are %q, want %q", fields, f.broken, want)
		}
	}
}
