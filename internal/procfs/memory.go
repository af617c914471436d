// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"encoding/binary"
	"os"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// Bits of an entry of the file "pagemap".
const (
	pagePresent   = 1 << 63
	pageOfFile    = 1 << 61 // or of shared memory
	pageProtected = 1 << 57 // by userfaultfd
)

// IsResident reports whether n bytes of a thread's memory can be read, or written, without the
// help of a file system or a process.
func IsResident(tid int32, addr uint64, n int, write bool) bool {
	fd, err := unix.Open(threadDir(tid)+"/pagemap", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	page := uint64(os.Getpagesize())
	entries := make([]byte, 8*((addr%page+uint64(n)+page-1)/page))
	if got, _ := unix.Pread(fd, entries, int64(addr/page*8)); got != len(entries) {
		return false
	}
	for ; len(entries) > 0; entries = entries[8:] {
		e := binary.NativeEndian.Uint64(entries)
		if e&pagePresent == 0 || write && e&(pageOfFile|pageProtected) != 0 {
			return false
		}
	}
	return true
}

// Mapping is a range of the memory of a process.
type Mapping struct {
	Start, End  uint64
	Read, Write bool
	Dev         string // MAJOR:MINOR of the file, "" if the memory has none
}

// Mappings returns the memory of the process, in ascending order.
func (p Process) Mappings() ([]Mapping, error) {
	maps, err := read(p, procfs.Proc.ProcMaps)
	list := make([]Mapping, len(maps))
	for i, m := range maps {
		list[i] = Mapping{Start: uint64(m.StartAddr), End: uint64(m.EndAddr), Read: m.Perms.Read, Write: m.Perms.Write}
		if m.Dev != 0 {
			list[i].Dev = devName(unix.Major(m.Dev), unix.Minor(m.Dev))
		}
	}
	return list, err
}
