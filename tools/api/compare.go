// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"go/types"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// findings are the reasons for which a check fails.
type findings struct {
	broken []string // changes that break programs
	added  []string // new public packages
}

// compare compares a module with its release.
func compare(release, now module) (f findings) {
	f.broken = breaks(release, now)
	f.broken = append(f.broken, changedMembers(release, now)...)
	for _, p := range now.public {
		if release.find(p.Path()) == nil {
			f.added = append(f.added, p.Path())
		}
	}
	return f
}

// breaks returns the changes that keep a program for the release from building.
func breaks(release, now module) (list []string) {
	for _, old := range release.public {
		current := now.find(old.Path())
		if current == nil {
			list = append(list, old.Path()+": removed")
			continue
		}
		for _, c := range apidiff.Changes(old, current).Changes {
			if !c.Compatible && !isInternalMove(c.Message) {
				list = append(list, old.Path()+": "+c.Message)
			}
		}
	}
	return list
}

var (
	changedType  = regexp.MustCompile(`: changed from (.*) to (.*)$`)
	typeName     = regexp.MustCompile(`[\w./-]+\.\w+`)
	internalType = regexp.MustCompile(`[\w./-]*/internal/[\w/-]+\.\w+`)
)

// withoutInternalNames hides the names of internal types, which no other module can write.
func withoutInternalNames(s string) string { return internalType.ReplaceAllString(s, "internal") }

// isInternalMove reports whether a message of apidiff only says that an internal type has another
// package or name. changedMembers compares what such types contain.
func isInternalMove(message string) bool {
	m := changedType.FindStringSubmatch(message)
	return m != nil && m[1] != m[2] && withoutInternalNames(m[1]) == withoutInternalNames(m[2])
}

// changedMembers returns the methods and fields of internal types that a program could select in
// the release, and that are gone or have another type.
func changedMembers(release, now module) (list []string) {
	released := names(release, isHidden)
	// A type that was internal may be public now. Programs for the release still do not name it.
	isUnnamed := func(name string) bool { return strings.HasPrefix(name, now.path+"/") && released[name] == nil }
	current := names(now, func(o types.Object) bool { return isUnnamed(o.Pkg().Path() + "." + o.Name()) })
	for name, old := range released {
		if old.Pkg() == nil || !isInternal(old.Pkg().Path()) {
			continue
		}
		if o := current[name]; o == nil {
			list = append(list, name+": removed")
		} else if shape(o.Type(), isUnnamed) != shape(old.Type(), isUnnamed) {
			list = append(list, name+": changed from "+old.Type().String())
		}
	}
	slices.Sort(list)
	return list
}

// shape describes a type without the names of its parameters and of the types that programs
// cannot name.
func shape(t types.Type, isUnnamed func(string) bool) (s string) {
	f, ok := t.(*types.Signature)
	if !ok {
		return typeName.ReplaceAllStringFunc(t.String(), func(name string) string {
			if isUnnamed(name) {
				return "unnamed"
			}
			return name
		})
	}
	for _, tuple := range []*types.Tuple{f.Params(), f.Results()} {
		for v := range tuple.Variables() {
			s += shape(v.Type(), isUnnamed) + ","
		}
		s += ";"
	}
	return s
}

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
