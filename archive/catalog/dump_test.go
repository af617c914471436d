// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"bytes"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"

	"scoutfs/archive/container"
	"scoutfs/format"
)

// TestDecodeWanted: the last line has a head that only package json can read, so it is passed on.
func TestDecodeWanted(t *testing.T) {
	z, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	dump := z.EncodeAll([]byte(`{"ino":1,"seq":1,"seen":1,"mode":16384}
{"ino":2,"seq":1,"seen":1,"mode":32768}
{"mode":32768,"ino":3}
`), nil)
	var got []format.Ino
	err = decodeWanted(t.Context(), bytes.NewReader(dump), 3, (*head).isDir, func(e *container.Entry, err error) error {
		got = append(got, e.Ino)
		return err
	})
	if err != nil || !slices.Equal(got, []format.Ino{1, 3}) {
		t.Errorf("the inodes %v are decoded, %v", got, err)
	}
}
