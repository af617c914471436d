// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// Self is the directory of this process.
const Self = "/proc/self"

// Mount is a line of a mount table.
type Mount struct {
	ID, Parent   string // numbers of the mount, and of the mount that it lies on
	Dev          string // MAJOR:MINOR of the file system
	Point        string
	Options      string // of the mount, separated by commas
	Type, Source string
	SuperOptions string // of the file system
}

// Mounts returns the mount table of the process or thread with the directory dir, such as [Self]. It does
// not access the mounts, which may hang.
func Mounts(dir string) (table []Mount, err error) {
	b, err := os.ReadFile(dir + "/mountinfo")
	if err != nil {
		return nil, err
	}
	for line := range strings.SplitSeq(string(b), "\n") {
		// 36 35 98:0 /root /point rw,noatime master:1 - ext3 /dev/root rw,errors=continue
		// The source may be empty, and paths may contain white space that the kernel does not escape.
		mount, super, _ := strings.Cut(line, " - ")
		m, s := strings.Split(mount, " "), strings.SplitN(super, " ", 3)
		if len(m) >= 6 && len(s) == 3 {
			table = append(table, Mount{ID: m[0], Parent: m[1], Dev: m[2], Point: unescape(m[4]), Options: m[5],
				Type: unescape(s[0]), Source: unescape(s[1]), SuperOptions: s[2]})
		}
	}
	return table, nil
}

var escapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`, `\043`, "#")

func unescape(s string) string {
	if !strings.Contains(s, `\`) {
		return s // Replace allocates
	}
	return escapes.Replace(s)
}

// OpenMountTable opens the mount table of this process for poll(2), which reports each change with POLLPRI once for an open file.
// [os.Open] would add the file to the poller of Go's runtime, which then takes about half of the reports.
func OpenMountTable() (fd int, err error) {
	return unix.Open(Self+"/mountinfo", unix.O_RDONLY|unix.O_CLOEXEC, 0)
}
