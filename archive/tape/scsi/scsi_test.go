// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package scsi

import (
	"fmt"
	"strings"
	"testing"
)

// answering gives each command the same sense data.
type answering struct {
	sense []byte
	sent  int
}

func (a *answering) Do(Command) error {
	a.sent++
	return Result(2, a.sense)
}

func (*answering) Close() error { return nil }

func TestSense(t *testing.T) {
	fixed := func(form, key, asc, ascq byte) []byte { return []byte{form, 0, key, 12: asc, ascq} }
	for _, c := range []struct {
		sense       []byte
		read, write string
	}{
		{fixed(0xf0, 0x80, 0, 1), "tape file ends", ""},
		{[]byte{0x72, 0, 0, 1, 7: 16, 0, 10, 20: 4, 2, 0, 0x80}, "tape file ends", ""},
		{fixed(0xf0, 0x20, 0, 0), "unexpected length", ""},
		{fixed(0x70, 0x40, 0, 2), "", "true <nil>"},
		{fixed(0x70, 1, 0, 0x17), "<nil>", "false <nil>"},
		{fixed(0x71, 1, 0x0c, 0), "1/0C/00", "1/0C/00"},
		{fixed(0x70, 0x4d, 0, 2), "", "D/00/02"},
		{fixed(0x70, 8, 0, 5), "cartridge ends", ""},
		{fixed(0x70, 8, 0x14, 3), "without an end mark", ""},
		{fixed(0x70, 8, 0x0b, 1), "8/0B/01", ""}, // too hot, and not blank
		{fixed(0x70, 3, 0x14, 0), "medium error", ""},
		{fixed(0x70, 6, 0x29, 0), "reset", "reset"},
		{nil, "SCSI status", "SCSI status"},
	} {
		a := &answering{sense: c.sense}
		read, write := fmt.Sprint(Drive{a}.Read(nil)), fmt.Sprint(Drive{a}.Write(nil))
		if !strings.Contains(read, c.read) || !strings.Contains(write, c.write) || a.sent != 2 {
			t.Errorf("sense %x: a read gives %q and a write %q, in %d commands", c.sense, read, write, a.sent)
		}
	}
}
