// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"syscall"
	"testing"
	"testing/synctest"
)

// lateDrop is a kernel in which the drop of a page waits until the test lets it run.
type lateDrop struct {
	pageDrops
	run func()
}

func (d *lateDrop) Notify(_ *Limit, send func(), _ func() bool) { d.run = send }

// TestWriteBehindLateDrop: a write has had its reply before the drop of the last page. So the next
// one may find that page valid, and the writeback of the drop clears its bytes.
func TestWriteBehindLateDrop(t *testing.T) {
	for _, c := range []struct {
		name              string
		ends, isWritten   bool // the drop, before the second WRITE arrives
		zerosAreSuspected bool
	}{
		{"the drop is under way", false, false, true},
		{"the drop has written the page back", true, true, true},
		{"the drop has found a clean page", true, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			k, drop := new(Cache), new(lateDrop)
			k.Init(drop, Goroutines{})
			k.OpenWriter(theFile, true)
			writeBack := func() { k.BeginWriteback(theFile, 0, make([]byte, 4))() }
			extend := func(off int64, data string, isTailRead bool) error {
				w := Write{Ino: theFile, Off: off, N: 4, Tail: off, isTailRead: isTailRead}
				store := func(bool) Stored { return Stored{N: 4, Size: uint64(off + 4)} }
				return k.Write(new(Transfer), w, []byte(data), nil, store).Err
			}
			writeBack()
			if err := extend(4, "xxxx", true); err != nil {
				t.Fatal(err)
			}
			if c.isWritten {
				writeBack()
			}
			if c.ends {
				drop.run()
			}
			// The buffer of this caller is hidden, so zeros that are in doubt are refused.
			if err := extend(8, "\x00\x00\x00\x00", false); (err == syscall.EINTR) != c.zerosAreSuspected {
				t.Errorf("%s: %v", c.name, err)
			}
		})
	}
}
