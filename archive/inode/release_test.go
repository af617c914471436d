// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/policy"
)

// tapeEvidence takes the destinations whose names start with tape for tapes.
type tapeEvidence struct{ readBack string }

func (tapeEvidence) HasLostDevice() bool { return false }

func (tapeEvidence) Medium(c *container.Copy) (destination.Medium, error) {
	isTape := strings.HasPrefix(c.Destination, "tape")
	return destination.Medium{Place: c.Destination, IsCold: isTape, VerifiesLater: isTape}, nil
}

func (e tapeEvidence) IsReadBack(c *container.Copy) (bool, error) {
	return c.Destination == e.readBack, nil
}

// TestTapeCountsAfterItsReadBack: the upload to a tape is recent, and the disk was read long ago.
func TestTapeCountsAfterItsReadBack(t *testing.T) {
	now := time.Now()
	for _, c := range []struct{ copies, readBack, setting, want string }{
		{"tape1", "", "", "refused"},
		{"tape1", "tape1", "", ""},
		{"tape1", "", "before_read_back = true", ""},
		{"tape1 tape2", "tape2", "", ""},
		{"tape1 disk", "", "", "disk"},
		{"tape1 disk", "tape1", "", ""},
		{"tape1 disk", "", "before_read_back = true", ""},
	} {
		p, err := policy.Parse([]byte("[release]\n" + c.setting +
			"\n[destinations]\na = '/a'\n[[rule]]\ncopies = [{ to = 'a' }]"))
		if err != nil {
			t.Fatal(err)
		}
		f := &File{Entry: container.Entry{Mode: syscall.S_IFREG, Size: 1, Version: 1}, Online: 1}
		f.Rule = new(policy.Rule)
		for name := range strings.FieldsSeq(c.copies) {
			verified := now
			if name == "disk" {
				verified = now.Add(-2 * trustedFor)
			}
			f.Rule.Copies = append(f.Rule.Copies, policy.Copy{To: name})
			f.Copies = append(f.Copies,
				container.Copy{Destination: name, Version: 1, Size: 1, Verified: verified.Unix()})
		}
		got := ""
		readings, err := f.CheckRelease(p, now, tapeEvidence{c.readBack})
		if err != nil {
			got = "refused"
		}
		for _, r := range readings {
			got += r.Copy.Destination
		}
		if got != c.want {
			t.Errorf("%+v gives %q", c, got)
		}
	}
}
