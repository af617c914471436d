// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import (
	"fmt"
	"maps"
	"testing"
)

func TestWholeInode(t *testing.T) {
	w := WholeInode{Dir: 1, Name: "name", MaxIno: 2}
	w.Item.Size = 3
	if !w.AddXattr("a", []byte("<"+DataSeqHere+">"), true) || !w.AddXattr("b", []byte(DataSeqHere), false) ||
		w.AddXattr("c", make([]byte, MaxRecreate), false) || w.AddXattr(string(make([]byte, 256)), nil, false) {
		t.Fatal("only the first two xattrs fit")
	}
	a, buf := w.Encode()
	got, ok := ParseWholeInode(&a, buf)
	if !ok || got.Dir != 1 || got.Name != "name" || got.MaxIno != 2 || got.Item != w.Item {
		t.Fatalf("got %+v", got)
	}
	if text := fmt.Sprintf("%q", maps.Collect(got.Xattrs(45))); text != `map["a":"<45>" "b":"\x00"]` {
		t.Errorf("the xattrs are %s", text)
	}
	whole := 0
	for n := range buf {
		if _, ok := ParseWholeInode(&a, buf[:n]); ok {
			whole++
		}
	}
	if whole != 2 { // without xattrs, and with the first
		t.Errorf("%d shorter buffers are accepted", whole)
	}
}
