// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package container

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cespare/xxhash/v2"
)

// randomFile returns the contents and the map of a file of up to 40 blocks.
func randomFile(rng *rand.Rand) (contents []byte, m Map) {
	contents, m = make([]byte, 1+rng.IntN(40*BlockSize)), Map{}
	for off := 0; off < len(contents); off += BlockSize {
		if end := min(off+BlockSize, len(contents)); rng.IntN(3) == 0 {
			contents[off+rng.IntN(end-off)] = 1
			m = m.Add(Range{int64(off), int64(end)}, 0)
		}
	}
	return contents, m
}

func TestSumsAndStreams(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		contents, m := randomFile(rng)
		size := int64(len(contents))
		var wider Map
		for _, r := range m {
			wider = wider.Add(r, 2*BlockSize)
		}
		var packed, want bytes.Buffer
		plain, blocks, stream := NewPlainHasher(size), NewBlockHasher(size), NewStream(&packed, wider)
		for _, r := range m {
			if _, err := Tee(plain, blocks, stream).WriteAt(contents[r.Off:r.End], r.Off); err != nil {
				t.Fatal(err)
			}
		}
		for _, r := range wider {
			want.Write(contents[r.Off:r.End])
		}
		if err := stream.Fill(size); err != nil || !bytes.Equal(packed.Bytes(), want.Bytes()) {
			t.Fatalf("%v in %v gives other bytes: %v", m, wider, err)
		}
		sumOf := func(b []byte) uint64 {
			s := NewBlockHasher(int64(len(b)))
			_, _ = s.WriteAt(b, 0)
			return s.Finish()
		}
		got := blocks.Finish()
		if plain.Finish() != xxhash.Sum64(contents) || got != sumOf(contents) {
			t.Fatalf("%v: a checksum depends on the holes", m)
		}
		longer := append(slices.Clone(contents), 0)
		if contents[rng.IntN(len(contents))] ^= 2; got == sumOf(contents) || got == sumOf(longer) {
			t.Fatalf("%v: other contents have the same checksum", m)
		}
	}
}

func TestSplit(t *testing.T) {
	inside, outside := Map{{0, 10}, {20, 30}, {40, 50}}.Split(Map{{2, 4}, {8, 22}, {30, 40}})
	if got := fmt.Sprint(inside, outside); got != "[{2 4} {8 10} {20 22}] [{0 2} {4 8} {22 30} {40 50}]" {
		t.Error(got)
	}
}

func TestEncode(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	for i := range 100 {
		contents, m := randomFile(rng)
		size := int64(len(contents))
		if i == 0 {
			size, m = math.MaxInt64, Map{{1 << 62, 1<<62 + BlockSize}}
		}
		r := bytes.NewReader(append(m.Encode(size), "data"...))
		if got, err := DecodeMap(r, size); err != nil || !slices.Equal(got, m) || r.Len() != 4 {
			t.Fatalf("%v comes back as %v, %v, with %d bytes left", m, got, err, r.Len())
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(Map{{0, 4096}, {8192, 9000}}.Encode(9000), int64(9000))
	f.Add(Map{}.Encode(1<<40), int64(1<<40))
	f.Add(append([]byte("99999999999\n"), make([]byte, 500)...), int64(1))
	f.Fuzz(func(t *testing.T, b []byte, size int64) {
		m, err := DecodeMap(bytes.NewReader(b), size)
		if err != nil {
			return
		}
		if again, err := DecodeMap(bytes.NewReader(m.Encode(size)), size); err != nil || !slices.Equal(again, m) ||
			m.Bytes() > size {
			t.Fatalf("%v comes back as %v, %v", m, again, err)
		}
	})
}
