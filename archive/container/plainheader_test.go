// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package container

import (
	"archive/tar"
	"bytes"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
)

func TestPlainHeadersAreThoseOfArchiveTar(t *testing.T) {
	rng, plain := rand.New(rand.NewPCG(1, 2)), 0
	number := func(bits int) int64 { // mostly within the bits, and often at their limit
		return []int64{0, 1<<bits - 1, 1 << bits, -1, rng.Int64N(1<<bits) >> rng.IntN(bits)}[min(rng.IntN(24), 4)]
	}
	name := func() string {
		odd := []string{"é", "\xff", "\x00", "\n", "/", "/../", ""}[min(rng.IntN(30), 6)]
		return strings.Repeat("d", rng.IntN(100)) + "/"[rng.IntN(2):] + strings.Repeat("f", rng.IntN(9)) + odd
	}
	for range 10_000 {
		e := &Entry{
			Links: []Link{{Path: Name(name())}}, Mode: syscall.S_IFREG | rng.Uint32N(0o10000),
			UID: uint32(number(21)), GID: uint32(number(21)),
			Atime: Time{number(50), number(29)}, Mtime: Time{number(33), number(19) * 1000},
		}
		file := headerOf(e)
		file.Size = number(33)
		for _, h := range []*tar.Header{file, linkHeader(e, name(), e.Path())} {
			if !isPlain(h) {
				continue
			}
			plain++
			var want bytes.Buffer
			err := tar.NewWriter(&want).WriteHeader(h)
			if got := appendPlain(nil, h); err != nil || !bytes.Equal(got, want.Bytes()) {
				t.Fatalf("%+v:\n%q, want\n%q, %v", h, got, &want, err)
			}
		}
	}
	if plain < 5000 {
		t.Errorf("only %d headers are plain", plain)
	}
}
