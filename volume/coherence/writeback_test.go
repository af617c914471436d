// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
)

// A write waits for the writeback of its bytes that has begun, and corrects that which follows.
func TestProtect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var k Cache
		k.Init(nil, Goroutines{})
		writeBack := func(ino format.Ino, off int64, want string) (end func()) {
			data := []byte("....")
			if end = k.BeginWriteback(ino, off, data); string(data) != want {
				t.Errorf("inode %d has %q at %d, want %q", ino, data, off, want)
			}
			return end
		}
		neighbour := theFile + format.Ino(len(k.transfers))
		defer writeBack(neighbour, 0, "....")()
		defer writeBack(theFile, 5, "....")()
		time.AfterFunc(time.Minute, writeBack(theFile, 0, "...."))

		w, began := new(Transfer), time.Now()
		k.BeginWrite(w, Write{Ino: theFile, Off: 2, N: 3, Bypass: true})
		k.protect(w, 2, []byte("abc"))
		if time.Since(began) != time.Minute {
			t.Errorf("the write has waited for %v", time.Since(began))
		}
		writeBack(theFile, 0, "..ab")()
		writeBack(theFile, 4, "c...")()
		writeBack(neighbour, 0, "....")()
		w.End()
		writeBack(theFile, 0, "....")()
	})
}
