// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"testing"

	"scoutfs/format"
)

// The numbers are those of doc/reference/protocol.md, which mounts of other releases send.
func TestQuestionsOnTheWire(t *testing.T) {
	const rid = 0x1122334455667788
	for _, c := range []struct {
		group, id uint64
		want      string
	}{
		{5, 1, "open inodes"},
		{1<<64 - 1, 1, "health of the devices"},
		{0xfe11223344556677, 0x7a69537665446673, "sizes of the devices"},
		{0xfe11223344556677, 0x73746f6c53516673, "quorum slots"},
		{0xfe11223344556677, 1, "facts of this mount"},
		{0xfe11223344556678, 0x73746f6c53516673, "question to another mount"},
		{0xfa << 56, 1, "new cluster key"},
		{0xfd<<56 | 5, 1<<63 | 4096, "new size of a file"},
		{0xfc<<56 | 5, 1<<63 | 4096, "new size of a file"},
		{0xfd<<56 | 5, 1, "open inodes"}, // an older server has replaced the size by its own number
	} {
		if got := questionOf(format.NetOpenInoMapArgs{Group: c.group, ReqID: c.id}, rid).name; got != c.want {
			t.Errorf("group %#x with the number %#x is %q, want %q", c.group, c.id, got, c.want)
		}
	}
}
