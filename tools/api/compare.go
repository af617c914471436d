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
	broken  []string // changes that break programs
	added   []string // new public packages
	exposed []string // internal types that programs could not reach in the release
}

// compare compares a module with its release.
func compare(release, now module) (f findings) {
	f.broken = breaks(release, now)
	released := surfaceOf(release, isHidden)
	f.broken = append(f.broken, changedMembers(released.names, now)...)
	f.exposed = exposedTypes(released, surfaceOf(now, isHidden))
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
func changedMembers(released map[string]types.Object, now module) (list []string) {
	// A type that was internal may be public now. Programs for the release still do not name it.
	isUnnamed := func(name string) bool { return strings.HasPrefix(name, now.path+"/") && released[name] == nil }
	current := surfaceOf(now, func(o types.Object) bool { return isUnnamed(fullName(o)) }).names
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

// exposedTypes returns the internal types that programs can reach now, but could not in the release.
// A type is not new if it stands in the place of one that is gone, since it was only renamed.
func exposedTypes(release, now surface) (list []string) {
	vacated := map[string]bool{}
	for name, routes := range release.routes {
		for _, route := range routes {
			vacated[route] = vacated[route] || now.routes[name] == nil
		}
	}
	for name, routes := range now.routes {
		isRenamed := slices.ContainsFunc(routes, func(route string) bool { return vacated[route] })
		if release.routes[name] == nil && !isRenamed {
			shortest := slices.MinFunc(routes, func(a, b string) int { return len(a) - len(b) })
			list = append(list, name+", through "+shortest)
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
