// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"go/types"
	"strings"
)

// The promise ends at these two types, whose comments tell other programs not to use them. Their
// names lack the path of the module.
const (
	// parts is an internal type that public packages pass to each other.
	parts = "/internal/kernel/coherence.Parts"
	// seam is for the tests of the module. It keeps its own fields and methods, but the internal
	// types in them may change.
	seam = "/archive.Seam"
)

func fullName(o types.Object) string { return o.Pkg().Path() + "." + o.Name() }

// isHidden reports whether programs can use the members of a type although they cannot name it.
func isHidden(o types.Object) bool {
	isPromised := isInternal(o.Pkg().Path()) && !strings.HasSuffix(fullName(o), parts)
	return !o.Exported() || isPromised
}

// surface is what the programs of other modules can use.
type surface struct {
	// names has "scoutfs/rpc" for a package that exports something, "scoutfs/rpc.Client" for a
	// declaration, and "scoutfs/rpc.Client.Call" for a method or a field.
	names map[string]types.Object
	// routes has the full name of each internal type, with the names that lead to it.
	routes map[string][]string
}

// surfaceOf returns all exported names of a module, and the members of those of its types that
// follow chooses.
func surfaceOf(m module, follow func(types.Object) bool) surface {
	n := namer{module: m.path, follow: follow, open: map[types.Type]bool{}}
	n.names = map[string]types.Object{}
	n.routes = map[string][]string{}
	for _, p := range m.public {
		for _, name := range p.Scope().Names() {
			o := p.Scope().Lookup(name)
			if !o.Exported() {
				continue
			}
			name = p.Path() + "." + name
			n.names[p.Path()] = o
			n.names[name] = o
			if _, ok := o.(*types.TypeName); ok {
				n.members(name, o.Type())
			} else {
				n.reach(name, o.Type())
			}
		}
	}
	return n.surface
}

// namer collects the methods and fields that programs can select.
type namer struct {
	surface
	module string
	follow func(types.Object) bool
	open   map[types.Type]bool // types whose members are being collected: a type may refer to itself
}

// members adds the methods and fields of t, and those of the types that it embeds.
func (n *namer) members(prefix string, t types.Type) { n.collect(prefix, t, false) }

// collect does the work of members. An embedded type lends its methods and fields to the outer one,
// but not its parameters or elements.
func (n *namer) collect(prefix string, t types.Type, isEmbedded bool) {
	t = types.Unalias(t)
	if p, ok := t.(*types.Pointer); ok {
		t = types.Unalias(p.Elem())
	}
	if named, ok := t.(*types.Named); ok {
		n.noteRoute(prefix, named.Obj())
		n.reachArguments(prefix, named)
		t = named.Origin()
	}
	if n.open[t] {
		return
	}
	n.open[t] = true
	defer delete(n.open, t)
	member := func(o types.Object) {
		if o.Exported() {
			n.names[prefix+"."+o.Name()] = o
			n.reach(prefix+"."+o.Name(), o.Type())
		}
	}
	switch u := t.Underlying().(type) {
	case *types.Interface:
		for m := range u.Methods() {
			member(m)
		}
	case *types.Struct:
		for f := range u.Fields() {
			if member(f); f.Embedded() {
				n.collect(prefix, f.Type(), true)
			}
		}
	default:
		if !isEmbedded {
			n.reach(prefix, u)
		}
	}
	if named, ok := t.(*types.Named); ok { // last, since they hide the members of embedded types
		for m := range named.Methods() {
			member(m)
		}
	}
}

// reach adds the members of the types in t that have no exported name, such as the unexported type
// that a function returns. They are named after the declaration that leads to them.
func (n *namer) reach(prefix string, t types.Type) {
	if strings.HasPrefix(prefix, n.module+seam+".") {
		return
	}
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		if inModule(n.module, t.Obj()) && n.follow(t.Obj()) {
			n.members(prefix, t)
		} else {
			n.reachArguments(prefix, t)
		}
	case *types.Struct, *types.Interface:
		n.members(prefix, t)
	case *types.Signature:
		for _, tuple := range []*types.Tuple{t.Params(), t.Results()} {
			for v := range tuple.Variables() {
				n.reach(prefix, v.Type())
			}
		}
	case *types.Map:
		n.reach(prefix, t.Key())
		n.reach(prefix, t.Elem())
	case interface{ Elem() types.Type }: // pointers, slices, arrays, channels
		n.reach(prefix, t.Elem())
	}
}

// reachArguments is reach for the arguments of a generic type, such as the T of iter.Seq[T].
func (n *namer) reachArguments(prefix string, t *types.Named) {
	for argument := range t.TypeArgs().Types() {
		n.reach(prefix, argument)
	}
}

func (n *namer) noteRoute(route string, o *types.TypeName) {
	if inModule(n.module, o) && isInternal(o.Pkg().Path()) {
		n.routes[fullName(o)] = append(n.routes[fullName(o)], route)
	}
}
