// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"encoding/binary"
	"maps"
	"sync"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/internal/host/procfs"
)

// wholeMount is the flags of an FSYNCDIR that stands for SYNCFS. The kernel sets only bit 0.
const wholeMount = 1 << 31

// translateSyncfs turns SYNCFS, for which go-fuse has no method, into FSYNCDIR. It returns other
// requests as they are.
func translateSyncfs(in [][]byte) [][]byte {
	le := binary.LittleEndian
	if len(in) == 0 || len(in[0]) < inHeaderSize || le.Uint32(in[0][opcodeOff:]) != opSyncfs {
		return in
	}
	b := make([]byte, inHeaderSize+fsyncInSize)
	copy(b, in[0][:inHeaderSize])
	le.PutUint32(b, uint32(len(b)))
	le.PutUint32(b[opcodeOff:], opFsyncDir)
	le.PutUint32(b[fsyncFlagsOff:], wholeMount)
	return [][]byte{b}
}

// syncAll is sync and syncfs, of which only the second returns an error to the program.
func (f *FS) syncAll(cancel <-chan struct{}, h *fuse.InHeader) fuse.Status {
	c := f.caller(h, cancel)
	isRelayed := h.NodeId == 0
	return f.errno(f.vol.SyncAll(&c, f.mappable.test(), !isRelayed && !callsSync(h.Pid)))
}

// callsSync reports whether a thread is known to wait in sync(2).
func callsSync(thread uint32) bool {
	call, err := procfs.CurrentCall(int32(thread))
	return err == nil && call.Nr == unix.SYS_SYNC
}

// mappable has the handles that are open for reading and writing. Only these allow a mapping that
// changes the file, and the kernel does not say whether there is one.
type mappable struct {
	mu      sync.Mutex
	files   map[uint64]format.Ino // keyed by handle; guarded by mu
	partial bool                  // an earlier program has opened files that it did not list; guarded by mu
}

func isMappable(handle uint64) bool { return handle&syscall.O_ACCMODE == syscall.O_RDWR }

func (m *mappable) add(handle uint64, ino format.Ino) {
	if !isMappable(handle) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.files == nil {
		m.files = make(map[uint64]format.Ino)
	}
	m.files[handle] = ino
}

func (m *mappable) remove(handle uint64) {
	if !isMappable(handle) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.files, handle)
}

// test returns a function that reports whether a file may have had such a handle at this call.
func (m *mappable) test() func(format.Ino) bool {
	files, complete := m.state()
	open := make(map[format.Ino]bool, len(files))
	for _, ino := range files {
		open[ino] = true
	}
	return func(ino format.Ino) bool { return !complete || open[ino] }
}

func (m *mappable) state() (files map[uint64]format.Ino, complete bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.files), !m.partial
}

func (m *mappable) restore(files map[uint64]format.Ino, complete bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.files, m.partial = files, !complete
}
