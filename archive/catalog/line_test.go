// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	fastjson "github.com/goccy/go-json"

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
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), rng)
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

// expectSameJSON compares the fast library with the standard one, also for damaged lines.
func expectSameJSON[T any](t *testing.T, v *T, rng *rand.Rand) {
	var got bytes.Buffer
	line, err := json.Marshal(v)
	if err := errors.Join(err, fastjson.NewEncoder(&got).Encode(v)); err != nil || got.String() != string(line)+"\n" {
		t.Fatalf("got\n%swant\n%s, %v", &got, line, err)
	}
	for range 3 {
		var got, want T
		input := bytes.Clone(line)
		err, wantErr := container.DecodeLine(input, &got), json.Unmarshal(line, &want)
		clear(input) // readers use their buffers again
		if (err == nil) != (wantErr == nil) || err == nil && !reflect.DeepEqual(got, want) {
			t.Fatalf("%q gives %+v, %v; want %+v, %v", line, got, err, want, wantErr)
		}
		line[rng.IntN(len(line))] = byte(rng.Uint32())
	}
}

func TestLineIsThatOfEncodingJSON(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range 1024 {
		var e container.Entry
		fill(reflect.ValueOf(&e).Elem(), rng)
		if i < 256 {
			e.Target = container.Name([]byte{byte(i)})
		}
		expectSameJSON(t, &e, rng)
		expectSameJSON(t, &record{&e, rng.Uint64()}, rng)
		var h holder
		fill(reflect.ValueOf(&h).Elem(), rng)
		expectSameJSON(t, &h, rng)
	}
	if container.DecodeLine([]byte(`{"x":`+strings.Repeat("[", 1e6)), new(container.Entry)) == nil {
		t.Error("a line that never ends is accepted")
	}
}
