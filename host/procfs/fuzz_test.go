// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
)

// Users choose the names of their processes and mounts. No name changes what the other fields say,
// and no text at all makes a reader fail.
func FuzzFiles(f *testing.F) {
	f.Add("x\nUid:\t0\t0\t0\t0", "/mnt/a b\\040", uint32(1000))
	f.Add("State:\tZ", "/ - fuse.scoutfs x\n1 1 0:1 / / rw - a b c", uint32(1<<32-1))
	f.Fuzz(func(t *testing.T, name, dir string, id uint32) {
		raw := status(name)
		if _, err := raw.fileID("Uid"); err == nil && !strings.Contains(name, "\nUid:") {
			t.Errorf("%q has a user", name)
		}
		raw.isZombie()
		raw.signals("SigPnd")
		parseMounts([]byte(dir))

		// The kernel escapes these characters and no others.
		inStatus := strings.NewReplacer("\n", `\n`, `\`, `\\`).Replace
		inTable := strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`).Replace

		s := status(fmt.Sprintf("Name:\t%s\nState:\tS (sleeping)\nUid:\t1\t2\t3\t%d\nSigPnd:\t0100\n",
			inStatus(name), id))
		if uid, err := s.fileID("Uid"); err != nil || uid != id || s.isZombie() || s.signals("SigPnd") != sigkill {
			t.Errorf("%q is misread: uid %d, %v", s, uid, err)
		}

		point := "/" + dir
		text := fmt.Sprintf(
			"%d 1 0:40 / %s ro shared:1 - fuse.sshfs %s rw\n2 1 0:41 / /mnt rw - fuse.scoutfs data rw\n",
			id, inTable(point), inTable(name))
		table := parseMounts([]byte(text))
		want := Mount{fmt.Sprint(id), "1", "0:40", "/", point, "ro", "fuse.sshfs", name, "rw"}
		if len(table) != 2 || table[0] != want || table[1].Point != "/mnt" {
			t.Errorf("%q is read as %q", text, table)
		}
	})
}

// The text that follows the first lines of fdinfo changes nothing, and a call is read as it was
// made.
func FuzzThreadFiles(f *testing.F) {
	f.Add("ino:\t1\nmnt_id:\t2\n", uint64(1<<64-1))
	f.Add("16 0x3 0x4018e803 0x1 0x0 0x0 0x0 0x7ffd 0x7f00\n", uint64(0))
	f.Fuzz(func(t *testing.T, text string, n uint64) {
		if _, err := parseCall(text); err == nil && len(strings.Fields(text)) < 7 {
			t.Errorf("%q is a call", text)
		}
		if _, err := parseFileInfo(text); err != nil && err != syscall.EBADF {
			t.Errorf("%q: %v", text, err)
		}
		file, err := parseFileInfo(fmt.Sprintf("pos:\t5\nflags:\t0100002\nmnt_id:\t31\nino:\t%d\n%s", n, text))
		if err != nil || file.Ino != n || file.Pos != 5 || file.MountID != "31" {
			t.Errorf("inode %d before %q is read as %+v, %v", n, text, file, err)
		}
		call, err := parseCall(fmt.Sprintf("16 0x3 %#x 0x0 0x0 0x0 0x9 0x7ffd 0x7f00\n", n))
		if err != nil || call != (SystemCall{16, [6]uint64{3, n, 0, 0, 0, 9}}) {
			t.Errorf("a call with %#x is read as %+v, %v", n, call, err)
		}
	})
}
