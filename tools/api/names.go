// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import "go/types"

// unpromised is an internal type that public packages pass to each other. The method that returns
// it tells other programs not to use it.
const unpromised = "scoutfs/internal/kernel/coherence.Parts"

// isHidden reports whether programs can use the members of a type although they cannot name it.
func isHidden(o types.Object) bool {
	return !o.Exported() || isInternal(o.Pkg().Path()) && o.Type().String() != unpromised
}

// names returns all exported names of a module: "scoutfs/rpc" for a package that exports something,
// "scoutfs/rpc.Client" for a declaration, and "scoutfs/rpc.Client.Call" for a method or a field.
// It includes the members of those types of the module that follow chooses.
func names(m module, follow func(types.Object) bool) map[string]types.Object {
	n := namer{module: m.path, follow: follow, found: map[string]types.Object{}, open: map[types.Type]bool{}}
	for _, p := range m.public {
		for _, name := range p.Scope().Names() {
			o := p.Scope().Lookup(name)
			if !o.Exported() {
				continue
			}
			name = p.Path() + "." + name
			n.found[p.Path()] = o
			n.found[name] = o
			if _, ok := o.(*types.TypeName); ok {
				n.members(name, o.Type())
			} else {
				n.reach(name, o.Type())
			}
		}
	}
	return n.found
}

// namer collects the methods and fields that programs can select.
type namer struct {
	module string
	follow func(types.Object) bool
	found  map[string]types.Object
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
		t = named.Origin()
	}
	if n.open[t] {
		return
	}
	n.open[t] = true
	defer delete(n.open, t)
	member := func(o types.Object) {
		if o.Exported() {
			n.found[prefix+"."+o.Name()] = o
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
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		if inModule(n.module, t.Obj()) && n.follow(t.Obj()) {
			n.members(prefix, t)
		}
	case *types.Struct, *types.Interface:
		n.members(prefix, t)
	case *types.Signature:
		for _, tuple := range []*types.Tuple{t.Params(), t.Results()} {
			for v := range tuple.Variables() {
				n.reach(prefix, v.Type())
			}
		}
	case interface{ Elem() types.Type }: // pointers, slices, arrays, maps, channels
		n.reach(prefix, t.Elem())
	}
}
