// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/policy"
	"scoutfs/format"
)

// copies decodes words of destination, version and object, such as a2x. A ? follows if the copy is
// unverified, a ! if it is damaged, and a # if it has another checksum.
func copies(text string) (list []container.Copy) {
	for w := range strings.FieldsSeq(text) {
		c := container.Copy{Destination: w[:1], Version: uint64(w[1] - '0'), Object: w[2:3], Size: 10, Verified: 1}
		switch w[3:] {
		case "?":
			c.Verified = 0
		case "!":
			c.Damaged = true
		case "#":
			c.Sum = 1
		}
		list = append(list, c)
	}
	return list
}

func TestStatesAndObsoleteCopies(t *testing.T) {
	for _, c := range []struct {
		copies, obsolete string
		online, offline  State
	}{
		{"", "", Pending, Damaged},
		{"a2x b2x", "", Releasable, Released},
		{"a2x b2x?", "", Pending, Pending},
		{"a2x c2x", "", Pending, Pending},
		{"a1x b1x", "", Pending, Damaged},
		{"a3x b3x", "", Pending, Damaged},
		{"a1x a2y? b1x b2y", "b1x", Pending, Pending},
		{"a0x a1y b0x b1y?", "a0x", Pending, Damaged},
		{"a2x! b2x", "", Damaged, Damaged},
		{"a2x a2y! b2x b2y", "a2y! b2x", Releasable, Released},
		{"a2x a2y? b2x", "", Releasable, Released},
		{"a2x b2y#", "", Damaged, Damaged},
		{"a2x b2y# b2z", "", Releasable, Released},
	} {
		f := &File{
			Entry: container.Entry{Mode: unix.S_IFREG, Size: 10, Version: 2, Copies: copies(c.copies)},
			Rule:  &policy.Rule{Copies: []policy.Copy{{To: "a"}, {To: "b"}}},
		}
		online := f.State()
		f.Offline = 4096
		obsolete := slices.DeleteFunc(copies(c.copies), func(c container.Copy) bool { return !f.isObsolete(&c) })
		if online != c.online || f.State() != c.offline || !slices.Equal(obsolete, copies(c.obsolete)) {
			t.Errorf("%q: %v, offline %v, obsolete %v", c.copies, online, f.State(), obsolete)
		}
	}
}

func TestAdoptGrowth(t *testing.T) {
	released := Marks{totals: []total{{StateMark(Released), "10"}}}
	for name, c := range map[string]struct {
		File
		size    int64
		adopted bool
	}{
		"longer":                       {File{Offline: 1}, 20, true},
		"copied since":                 {File{Offline: 1}, 10, true},
		"truncated to its size":        {File{Offline: 1, DataSeq: 1, Marks: released}, 20, true},
		"online":                       {File{}, 20, false},
		"shorter":                      {File{Offline: 1}, 5, false},
		"written and released by hand": {File{Offline: 1, DataSeq: 1}, 20, false},
		"written, and a part released": {File{Offline: 1, Online: 1, DataSeq: 1, Marks: released}, 20, false},
	} {
		c.Entry = container.Entry{Size: c.size, Version: 2, Copies: copies("a1x")}
		c.adoptGrowth()
		if (c.Version == 1) != c.adopted {
			t.Errorf("%s: version %d", name, c.Version)
		}
	}
}

// FuzzMarks: any xattr gives a state, and a copy that is accepted can be recorded again.
func FuzzMarks(f *testing.F) {
	const first = "offset=1536 size=5 xxh64=26c7827d889f6da3 verified=7 metadata=0000000000000001 data_seq=3"
	f.Add(copyMark+"2.nas.20260101-000000-000000-abc", first)
	f.Add(copyMark+"2.nas.20260101-000000-000000-abc-sparse", first+" mtime=-5.7 stored=4608")
	f.Add(format.DamageName, "2")
	f.Add(recallMark, "99999999999999999999")
	f.Add(StateMark(Released), "5")
	f.Fuzz(func(t *testing.T, name, value string) {
		file := &File{Entry: container.Entry{Mode: unix.S_IFREG, Size: 5, Version: 2}, Offline: 4096}
		file.takeMark(name, value)
		file.adoptGrowth()
		if (file.State() == Damaged) != (len(file.Copies) == 0 || file.Copies[0].Version != file.Version) {
			t.Fatalf("%v with the copies %+v", file.State(), file.Copies)
		}
		for _, c := range file.Copies {
			if again, ok := decodeCopy(copyName(&c), encodeCopy(&c)); !ok || again != c ||
				copyMark+copyName(&c) != name {
				t.Fatalf("%+v comes back as %+v", c, again)
			}
		}
	})
}

// A record that is not decoded counts as no copy, and a repack would delete its object.
func TestRecordsAreDecoded(t *testing.T) {
	whole := container.Copy{
		Destination: "a-b_c", Object: "20260101-000000-000000-abc-sparse", Version: 1<<64 - 1, Offset: 1<<63 - 1,
		Size: 1<<63 - 1, Sum: 1<<64 - 1, Verified: -7, Metadata: 1 << 63, DataSeq: 1<<64 - 1,
		Mtime: container.Time{-5, 999_999_999}, Stored: 4608, Overhead: 512, Anchor: "1f/2.3",
	}
	name, value := copyName(&whole), encodeCopy(&whole)
	for _, text := range []string{value, value + " later=1"} {
		if got, ok := decodeCopy(name, text); !ok || got != whole {
			t.Errorf("%s gives %+v, %v", text, got, ok)
		}
	}
	for _, c := range [][2]string{
		{name + ".x", value}, {"0" + name, value}, {"2..id", value}, {name, ""}, {name, value[1:]},
		{name, strings.Replace(value, "size=", "size=-", 1)}, {name, value[:strings.Index(value, "data_seq")]},
	} {
		if got, ok := decodeCopy(c[0], c[1]); ok {
			t.Errorf("%q gives %+v", c, got)
		}
	}
}

// TestRecordOfFirstRelease: the fields that were added are optional.
func TestRecordOfFirstRelease(t *testing.T) {
	want := container.Copy{
		Destination: "nas", Object: "id", Version: 2, Offset: 1536, Size: 5, Sum: 0x26c7, Verified: 7,
		Metadata: 1, DataSeq: 3,
	}
	const value = "offset=1536 size=5 xxh64=00000000000026c7 verified=7 metadata=0000000000000001 data_seq=3"
	if got, ok := decodeCopy("2.nas.id", value); !ok || got != want || !strings.HasPrefix(encodeCopy(&got), value+" ") {
		t.Errorf("%+v, written as %s", got, encodeCopy(&got))
	}
}
