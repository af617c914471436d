// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check_test

import (
	"errors"
	"reflect"
	"testing"

	"scoutfs/alloc"
	"scoutfs/btree"
	"scoutfs/format"
	"scoutfs/offline/check"
)

// Digests suffice for a whole volume, and an exact reading has the same result.
func TestDigestsSuffice(t *testing.T) {
	for _, version := range []uint64{1, 2} {
		v := rich(t, version)
		quick, err := check.RunOnce(t.Context(), v.meta, v.data, false)
		must(t, err)
		exact, err := check.RunOnce(t.Context(), v.meta, v.data, true)
		must(t, err)
		if quick == nil || !reflect.DeepEqual(quick, exact) {
			t.Errorf("version %d: with digests %+v\nexactly %+v", version, quick, exact)
		}
	}
}

// With little memory, the check reads the volume again to find all leaks, but needs no exact
// reading.
func TestLeaksWithFewEdges(t *testing.T) {
	v := rich(t, 2)
	v.tx(func(tx *btree.Tx, s *format.Super) {
		for range 6 {
			_, _, err := alloc.TakeExtent(tx, &s.DataAlloc, 7)
			must(t, err)
			start, n, err := alloc.TakeExtent(tx, &s.DataAlloc, 3)
			must(t, err)
			defer func() { must(t, alloc.InsertExtent(tx, &s.DataAlloc, start, n)) }()
		}
	})
	o := check.WithOpenEdges(4)
	o.BeforeLocating = func() error { return errors.New("the check wants an exact reading") }
	got, err := check.Run(t.Context(), v.meta, v.data, o)
	must(t, err)
	want, err := check.RunOnce(t.Context(), v.meta, v.data, true)
	must(t, err)
	if len(got.Plan.Data) < 4 || !reflect.DeepEqual(got, want) {
		t.Errorf("with few edges %+v\nexactly %+v", got, want)
	}
}
