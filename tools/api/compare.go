// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// findings are the reasons for which a check fails.
type findings struct {
	broken   []string // changes that break programs
	added    []string // new exported names that are not in the list
	badLines []string // of the list
}

// compare compares a module with its release. list is the text of the list of new names.
func compare(release, now module, list string) (f findings) {
	f.broken = breaks(release, now)
	added := names(now)
	for name := range names(release) {
		delete(added, name)
	}
	for line := range strings.Lines(list) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		name, reason, _ := strings.Cut(line, ":")
		switch {
		case !added[name]:
			f.badLines = append(f.badLines, name+" is not a new exported name, or is listed twice")
		case reason == "":
			f.badLines = append(f.badLines, name+" has no reason")
		}
		delete(added, name)
	}
	f.added = slices.Sorted(maps.Keys(added))
	return f
}

// breaks returns the changes that keep a program for the release from building.
func breaks(release, now module) (list []string) {
	for _, old := range release.public {
		i := slices.IndexFunc(now.public, func(p *types.Package) bool { return p.Path() == old.Path() })
		if i < 0 {
			list = append(list, old.Path()+": removed")
			continue
		}
		for _, c := range apidiff.Changes(old, now.public[i]).Changes {
			if !c.Compatible && !isInternalMove(c.Message) {
				list = append(list, old.Path()+": "+c.Message)
			}
		}
	}
	return list
}

var (
	changedType = regexp.MustCompile(`: changed from (.*) to (.*)$`)
	internalDir = regexp.MustCompile(`[\w./-]*/internal/([\w.-]+/)*`)
)

// isInternalMove reports whether a message of apidiff only says that an internal package has
// another directory. No program of another module can name that package.
func isInternalMove(message string) bool {
	m := changedType.FindStringSubmatch(message)
	strip := func(s string) string { return internalDir.ReplaceAllString(s, "internal/") }
	return m != nil && m[1] != m[2] && strip(m[1]) == strip(m[2])
}

// names returns all exported names of a module: "scoutfs/rpc" for a package that exports something,
// "scoutfs/rpc.Client" for a declaration, and "scoutfs/rpc.Client.Call" for a method or a field.
func names(m module) map[string]bool {
	n := namer{module: m.path, found: map[string]bool{}, open: map[types.Type]bool{}}
	for _, p := range m.public {
		for _, name := range p.Scope().Names() {
			o := p.Scope().Lookup(name)
			if !o.Exported() {
				continue
			}
			name = p.Path() + "." + name
			n.found[p.Path()], n.found[name] = true, true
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
	found  map[string]bool
	open   map[types.Type]bool // types whose members are being collected: a type may refer to itself
}

// members adds the methods and fields of t, and those of the types that it embeds.
func (n *namer) members(prefix string, t types.Type) {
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
			n.found[prefix+"."+o.Name()] = true
			n.reach(prefix+"."+o.Name(), o.Type())
		}
	}
	if named, ok := t.(*types.Named); ok {
		for m := range named.Methods() {
			member(m)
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
				n.members(prefix, f.Type())
			}
		}
	default:
		n.reach(prefix, u)
	}
}

// reach adds the members of the types in t that have no exported name, such as the unexported type
// that a function returns. They are named after the declaration that leads to them.
func (n *namer) reach(prefix string, t types.Type) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		if inModule(n.module, t.Obj()) && !t.Obj().Exported() {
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
