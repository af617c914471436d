// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package stats

import (
	"reflect"
	"sync/atomic"
)

// This file fills the snapshots of counters. A field's name is that of its counter: FooBar is
// foo_bar. See doc/reference/interfaces.md#counters.
//
// A package lists its counters once, in a struct with a type parameter. With an atomic integer for
// that parameter the struct holds the live values, and with a plain one it is the snapshot.

// Fill copies each exported atomic integer of the struct *live to the field of the same name in the
// struct *snapshot, which must exist. It leaves all other fields as they are.
func Fill(snapshot, live any) {
	to := reflect.ValueOf(snapshot).Elem()
	each(live, func(name string, n uint64) {
		field := to.FieldByName(name)
		field.Set(reflect.ValueOf(n).Convert(field.Type()))
	})
}

// each calls fn with the name and the value of each exported atomic integer of the struct *live,
// also of those in embedded structs.
func each(live any, fn func(name string, n uint64)) {
	v := reflect.ValueOf(live).Elem()
	for _, f := range reflect.VisibleFields(v.Type()) {
		if !f.IsExported() {
			continue
		}
		switch n := v.FieldByIndex(f.Index).Addr().Interface().(type) {
		case *atomic.Int64:
			fn(f.Name, uint64(n.Load()))
		case *atomic.Uint64:
			fn(f.Name, n.Load())
		}
	}
}
