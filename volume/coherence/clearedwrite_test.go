// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
)

// The steps are the reply to a stat that lowers the size to 2 (s), its return (r), a request for
// the capabilities by thread a or b, and a write by that thread (A or B) with its bytes. A refused
// write has a "!".
func TestClearedWrite(t *testing.T) {
	for _, steps := range []string{
		"A0000", "s r A00xx", "s r Axx0x! Axx0x", "s r a A0000", "s r b A0000!", "s r a b A0000 B0000",
		"s r a s r A0000!", "s a A0000! A0000! r a A0000",
	} {
		synctest.Test(t, func(t *testing.T) {
			k, _ := countingCache()
			k.OpenWriter(theFile, true)
			var own *ownStat
			for i, step := range strings.Fields(steps) {
				switch thread := int32(strings.ToLower(step)[0]); step {
				case "s":
					own = k.transfers.beginStat(theFile)
					k.transfers.noteClear(own, 2)
				case "r":
					k.transfers.endStat(own)
				case "a", "b":
					_ = k.BeforeWrite(theFile, thread, func() {}, func() error { return nil })
				default:
					data := []byte(strings.ReplaceAll(step[1:5], "0", "\x00"))
					store := func(bool) Stored { return Stored{N: 4, Size: 4} }
					s := k.Write(new(Transfer), Write{Ino: theFile, Thread: thread, N: 4}, data, nil, store)
					if (s.Err == syscall.EINTR) != strings.HasSuffix(step, "!") {
						t.Errorf("%s: step %d: %+v", steps, i, s)
					}
				}
			}
		})
	}
}
