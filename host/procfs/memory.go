// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"encoding/binary"
	"os"
	"sync"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// Bits of an entry of the file "pagemap".
const (
	pagePresent   = 1 << 63
	pageOfFile    = 1 << 61 // the page belongs to a file or to shared memory
	pageProtected = 1 << 57 // the page is write-protected by userfaultfd
)

// Opening the file "pagemap" costs more than the ioctl that needs it, so it stays open for a while.
const (
	pageMapTime = 100 * time.Millisecond
	maxPageMaps = 64
)

var pageMaps struct {
	mu   sync.Mutex
	open map[int32]*os.File // keyed by thread; guarded by mu
}

// openPageMap returns the file of a thread. It may be closed at any time unless isOwn is true.
func openPageMap(tid int32) (f *os.File, isOwn bool, err error) {
	pageMaps.mu.Lock()
	f = pageMaps.open[tid]
	pageMaps.mu.Unlock()
	if f != nil {
		return f, false, nil
	}
	fd, err := unix.Open(threadDir(tid)+"/pagemap", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, false, err
	}
	return os.NewFile(uintptr(fd), "pagemap"), true, nil
}

// keepPageMap takes over a file that the caller has opened.
func keepPageMap(tid int32, f *os.File) {
	pageMaps.mu.Lock()
	defer pageMaps.mu.Unlock()
	if len(pageMaps.open) >= maxPageMaps || pageMaps.open[tid] != nil {
		f.Close()
		return
	}
	if pageMaps.open == nil {
		pageMaps.open = make(map[int32]*os.File)
	}
	pageMaps.open[tid] = f
	time.AfterFunc(pageMapTime, func() {
		pageMaps.mu.Lock()
		delete(pageMaps.open, tid)
		pageMaps.mu.Unlock()
		f.Close()
	})
}

// IsResident reports whether n bytes of a thread's memory can be read, or written, without the
// help of a file system or a process. It is false if that is not known.
func IsResident(tid int32, addr uint64, n int, write bool) bool {
	f, isOwn, err := openPageMap(tid)
	if err != nil {
		return false
	}
	if isOwn {
		defer keepPageMap(tid, f)
	}
	page := uint64(os.Getpagesize())
	entries := make([]byte, 8*((addr%page+uint64(n)+page-1)/page))
	if _, err := f.ReadAt(entries, int64(addr/page*8)); err != nil {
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
