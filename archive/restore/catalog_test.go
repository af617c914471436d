// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/base/invariants"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/testenv"
)

const sampleEntry = `{"ino":2,"seq":3,"links":[{"dir":1,"path":"a%FF"}],"mode":33188,"size":5,"version":1,` +
	`"xattrs":[{"name":"user.a","value":"AA=="}],"copies":[{"destination":"d","object":"o","xxh64":"0f"}]}` + "\n"

// decodedInodes returns the inodes of a dump, negated for lines that cannot be decoded.
func decodedInodes(t *testing.T, packed io.Reader, count int64) (inos []int64, _ error) {
	err := catalog.DecodeDump(t.Context(), packed, count, func(e *container.Entry, err error) error {
		if inos = append(inos, int64(e.Ino)); err != nil {
			inos[len(inos)-1] *= -1
		}
		return nil
	})
	return inos, err
}

func TestDumpReaderHasLimits(t *testing.T) {
	testenv.Slow(t)
	// Frames can follow each other, so a long line costs little to make.
	piece, pieces, want := PackDump(bytes.Repeat([]byte("AAAA"), 1<<18)), 257, []int64{-7, -8, -9, 2}
	if invariants.Enabled { // the race detector would need gigabytes for a line beyond the limit
		pieces, want[0] = 1, 7
	}
	long := slices.Concat(PackDump([]byte(`{"ino":7,"target":"`)), bytes.Repeat(piece, pieces),
		PackDump([]byte("\"}\n")))
	many := PackDump([]byte(`{"ino":8,"copies":[` + strings.Repeat("0,", 5<<20) + "0]}\n"))
	rest := PackDump([]byte("{\"ino\":9,\"size\":-1}\n" + sampleEntry))
	inos, err := decodedInodes(t, bytes.NewReader(slices.Concat(long, many, rest)), 4)
	if err != nil || !slices.Equal(inos, want) {
		t.Errorf("got %v, %v", inos, err)
	}
	for _, count := range []int64{1, 3} {
		if _, err := decodedInodes(t, bytes.NewReader(rest), count); !errors.Is(err, container.ErrDamaged) {
			t.Errorf("2 entries instead of %d: %v", count, err)
		}
	}
	const wide = "\x28\xb5\x2f\xfd\x00\x90\x01\x00\x00" // an empty frame with a window of 256 MiB
	if _, err := decodedInodes(t, strings.NewReader(wide), 0); !errors.Is(err, zstd.ErrWindowSizeExceeded) {
		t.Errorf("a huge window: %v", err)
	}
}

func FuzzDump(f *testing.F) {
	f.Add([]byte(sampleEntry), false)
	f.Add([]byte("null\n{\"ino\":5,\n\n"+sampleEntry), false)
	f.Add(PackDump([]byte(sampleEntry)), true)
	f.Fuzz(func(t *testing.T, b []byte, isPacked bool) {
		count := int64(1)
		if !isPacked {
			count, b = int64(len(slices.Collect(bytes.Lines(b)))), PackDump(b)
		}
		err := catalog.DecodeDump(t.Context(), bytes.NewReader(b), count, func(e *container.Entry, err error) error {
			if err == nil && (e.Ino == 0 || e.Size < 0) {
				t.Errorf("accepted %+v", e)
			}
			return nil
		})
		if err != nil && !isPacked {
			t.Errorf("a line has spoiled the dump: %v", err)
		}
	})
}

func FuzzSummary(f *testing.F) {
	f.Add([]byte(`{"id":"a","fsid":"01","seq":4,"entries":1,"missing":1,"live":{"d":{"o":1}}}`))
	f.Add([]byte(`{"fsid":"01","covered":{"d":["o"]},"unreadable":[{"first":2,"last":3},{"first":9,"last":9}]}`))
	f.Add([]byte(`{"fsid":"01","missing":2,"unreadable":[{"first":9,"last":9},{"first":2,"last":3}]}`))
	f.Add([]byte(`null`))
	f.Fuzz(func(t *testing.T, b []byte) {
		var sum catalog.Summary
		if json.Unmarshal(b, &sum) != nil || !sum.IsValid() {
			return
		}
		for _, r := range sum.Unreadable {
			for _, ino := range []format.Ino{r.First - 1, r.First, r.Last, r.Last + 1} {
				want := slices.ContainsFunc(sum.Unreadable, func(r catalog.Range) bool {
					return r.First <= ino && ino <= r.Last
				})
				if sum.MayLack(ino) != want {
					t.Errorf("inode %d: want %v", ino, want)
				}
			}
		}
	})
}
