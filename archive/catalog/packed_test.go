// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"scoutfs/archive/container"
	"scoutfs/base/spill"
)

func TestPackedRecordKeepsWhatJSONKeeps(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		tl, r := &Timeline{Space: spill.New(spill.Options{})}, record{new(container.Entry), rng.Uint64()}
		fill(reflect.ValueOf(r.Entry).Elem(), rng)
		for i, x := range r.Xattrs { // a value that is nil comes back empty
			r.Xattrs[i].Value = append([]byte{}, x.Value...)
		}
		text := tl.pack(r)
		if got, ok := tl.unpack(text); !ok || tl.encode(got) != tl.encode(r) {
			t.Fatalf("got\n%s, want\n%s", tl.encode(got), tl.encode(r))
		}
		if _, ok := tl.unpack(text[:rng.IntN(len(text))]); ok || tl.Space.Err() == nil {
			t.Fatal("a record that was cut is accepted")
		}
	}
}
