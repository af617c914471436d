// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"testing"

	"scoutfs/archive/container"
)

// fill gives a value random contents by reflection, so that a new field of an entry has some too.
func fill(v reflect.Value, rng *rand.Rand) {
	if v.Kind() != reflect.Struct && rng.IntN(4) == 0 {
		return
	}
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		for i := range v.NumField() {
			fill(v.Field(i), rng)
		}
	case kind == reflect.Slice, kind == reflect.Array:
		if n := rng.IntN(4); kind == reflect.Slice {
			v.Set(reflect.MakeSlice(v.Type(), n, n))
		}
		for i := range v.Len() {
			fill(v.Index(i), rng)
		}
	case kind == reflect.String:
		v.SetString("a" + []string{"", "b/c", "é\u2028", string([]byte{byte(rng.Uint64())})}[rng.IntN(4)])
	case kind == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(int64(rng.Uint64()) >> rng.IntN(64))
	default:
		v.SetUint(rng.Uint64() >> rng.IntN(64))
	}
}

func TestLineIsThatOfEncodingJSON(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var got line
	for i := range 1024 {
		var e container.Entry
		fill(reflect.ValueOf(&e).Elem(), rng)
		if i < 256 {
			e.Target = container.Name([]byte{byte(i)})
		}
		want, err := json.Marshal(&e)
		got.encode(&e)
		if err != nil || string(got) != string(want)+"\n" {
			t.Fatalf("got\n%swant\n%s, %v", got, want, err)
		}
	}
}
