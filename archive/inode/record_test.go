// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"

	"scoutfs/archive/container"
)

// TestStoredTexts has the forms of release 0.3. Another checksum would have all entries written
// again.
func TestStoredTexts(t *testing.T) {
	e := &container.Entry{
		Ino: 2, Mode: 3, UID: 4, GID: 5, Size: 6, Mtime: container.Time{-7, 8}, Project: 9, Retention: true,
		Links:  []container.Link{{Dir: 10, Path: "d/é\xff"}, {Dir: 11, Path: "b"}},
		Xattrs: []container.Xattr{{Name: "user.a", Value: []byte{1}}},
	}
	text := fmt.Sprintln(1, e.Ino, e.Mode, e.UID, e.GID, e.Size, e.Mtime, e.Project, e.Retention) +
		`10 "é\xff"11 "b""user.a" 01`
	if uint64(MetadataSum(1, e)) != xxhash.Sum64String(text) {
		t.Errorf("the checksum is not that of %q", text)
	}
	c := &container.Copy{
		Offset: 1, Size: 2, Sum: 3, Verified: 4, Metadata: 5, DataSeq: 6, Mtime: e.Mtime, Stored: 9, Overhead: 10,
		Anchor: "a", Pieces: container.Span{Offset: 11, Size: 12, Sum: 13},
	}
	const want = "offset=1 size=2 xxh64=0000000000000003 verified=4 metadata=0000000000000005 data_seq=6 " +
		"mtime=-7.8 stored=9 overhead=10 anchor=a pieces=11,12,000000000000000d"
	if got := encodeCopy(c); got != want {
		t.Errorf("the mark is %q", got)
	}
	c.IsMixed = true // earlier releases take it for a copy that is not verified
	got := encodeCopy(c)
	if got != strings.Replace(want, "verified=4", "verified=0", 1)+" mixed_verified=4" {
		t.Errorf("the mark of a mixed copy is %q", got)
	}
	if back, ok := decodeCopy("1.d.o", got); !ok || !back.IsMixed || back.Verified != 4 || back.Pieces != c.Pieces {
		t.Errorf("the mark of a mixed copy gives %+v", back)
	}
}
