// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/host/mountpoint"
)

// bell tells the daemon of calls of sync that the kernel does not pass to the mount. It is a second
// FUSE file system, whose root is a file and which no mount table shows. A request that
// such a call waits for is a ring, and the daemon commits before it answers.
//
// Before Linux 6.18, that file is behind the mount's loop device. sync and syncfs write the
// device's dirty pages, so the bell keeps a page dirty, and each WRITE is a ring. The kernel also
// writes the page by itself when it is 30 s old.
//
// A mount that release 0.7 has made has no loop device. There the bell has the type fuseblk, so
// that sync sends it SYNCFS.
type bell struct {
	fd   int      // of /dev/fuse
	file *os.File // the same, for the runtime's poller
	log  *slog.Logger

	mnt  int // the descriptor of a bell of the type fuseblk, otherwise 0
	loop int // the descriptor of the loop device, if the bell is behind one, otherwise 0

	// arm is called once for each WRITE, also if another program answers it. It gets the offset of
	// the other page.
	arm func(off int64)
	// commit serves a ring. isLast says that the mount has ended.
	commit func() (errno unix.Errno, isLast bool)
	ended  chan struct{} // closed when serve has returned

	turn sync.Mutex // held while a request is read or answered, and while the connection is frozen
	ring []byte     // the start of the ring that has no answer yet; guarded by turn
}

// BellState is a bell behind a loop device, in a frozen connection.
type BellState struct {
	FD, Loop int
	Ring     []byte
}

// The bell uses two pages in turns. A compaction of memory can lock the page that is being written
// until its WRITE is answered, so the daemon must not need that page. For the same reason they lie
// where no program looks for a signature, since a read waits for that answer too.
const (
	bellSize   = 64 << 20
	firstPage  = 21 << 20
	secondPage = 43 << 20
)

// otherPage returns the offset of the page that a WRITE does not have.
func otherPage(write []byte) int64 {
	if binary.LittleEndian.Uint64(write[inHeaderSize+8:]) == firstPage {
		return secondPage
	}
	return firstPage
}

// bellBuffer is the least that the kernel accepts for the read of a request.
const bellBuffer = 8192

// mountBell makes the file system of a bell, on a loop device unless that is 0. Its descriptor of
// /dev/fuse gets a number from lowest on.
func mountBell(loop, lowest int, log *slog.Logger) (b *bell, mnt int, err error) {
	device, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, -1, fmt.Errorf("open /dev/fuse: %w", err)
	}
	defer unix.Close(device)
	fd, err := unix.FcntlInt(uintptr(device), unix.F_DUPFD_CLOEXEC, lowest)
	if err != nil {
		return nil, -1, fmt.Errorf("copy the descriptor of /dev/fuse: %w", err)
	}
	spec := mountpoint.Spec{
		Source: "/scoutfs-sync", Subtype: "scoutfs-sync", Loop: loop,
		Options: []string{"rootmode=100000", "user_id=0", "group_id=0", "allow_other"},
	}
	mnt, err = spec.Detached(fd)
	if err != nil {
		unix.Close(fd)
		return nil, -1, err
	}
	return newBell(fd, log), mnt, nil
}

func newBell(fd int, log *slog.Logger) *bell {
	return &bell{fd: fd, file: os.NewFile(uintptr(fd), "/dev/fuse"), log: log, ended: make(chan struct{})}
}

// serve answers requests until the bell is closed, or has had its last ring.
func (b *bell) serve() {
	defer close(b.ended)
	conn, err := b.file.SyscallConn()
	in := make([]byte, bellBuffer)
	for err == nil {
		if b.ring != nil && b.answerRing() {
			return
		}
		var readErr error
		err = conn.Read(func(uintptr) bool {
			readErr = b.take(in)
			return readErr != unix.EAGAIN
		})
		if readErr == unix.ENODEV {
			return
		}
	}
}

// take reads a request, and answers it unless it is a ring.
func (b *bell) take(in []byte) error {
	b.turn.Lock()
	defer b.turn.Unlock()
	if _, err := unix.Read(b.fd, in); err != nil {
		return err
	}
	switch binary.LittleEndian.Uint32(in[4:]) {
	case opWrite:
		b.arm(otherPage(in))
		fallthrough
	case opSyncfs:
		b.ring = in[:headSize:headSize]
	case opInit:
		b.init(in)
	case opGetAttr:
		attr := fuse.Attr{Ino: 1, Size: bellSize, Mode: unix.S_IFREG | 0o600, Nlink: 1}
		b.reply(in, 0, fuse.AttrOut{AttrValid: 1 << 40, Attr: attr})
	case opOpen:
		b.reply(in, 0, fuse.OpenOut{OpenFlags: fuse.FOPEN_DIRECT_IO})
	case opRead:
		b.reply(in, 0, make([]byte, min(page, binary.LittleEndian.Uint32(in[inHeaderSize+16:]))))
	case opForget, opBatchForget, opInterrupt:
	default:
		b.reply(in, unix.ENOSYS, []byte{})
	}
	return nil
}

// answerRing commits, and reports whether this ring was the last one.
func (b *bell) answerRing() (isLast bool) {
	errno, isLast := b.commit()
	b.turn.Lock()
	defer b.turn.Unlock()
	isWrite := binary.LittleEndian.Uint32(b.ring[4:]) == opWrite
	switch {
	case isWrite && errno == 0:
		b.reply(b.ring, 0, fuse.WriteOut{Size: page})
	case !isLast:
		b.reply(b.ring, errno, []byte{})
	}
	b.ring = nil
	return isLast
}

func (b *bell) init(in []byte) {
	version := make([]byte, 64) // a fuse_init_out that asks for nothing
	binary.LittleEndian.PutUint32(version, 7)
	binary.LittleEndian.PutUint32(version[4:], blockSyncsMinor)
	restore, err := mountpoint.LiftTimeLimit(b.log)
	defer restore()
	if err != nil { // the mount's own INIT warns of it
		askLongestTimeout(version)
	}
	b.reply(in, 0, version)
}

// reply answers a request. If that fails, the bell has ended and nothing waits for the answer.
func (b *bell) reply(request []byte, errno unix.Errno, body any) {
	header := fuse.OutHeader{
		Length: uint32(outHeaderSize + binary.Size(body)), Status: -int32(errno),
		Unique: binary.LittleEndian.Uint64(request[8:]),
	}
	out, _ := binary.Append(nil, binary.LittleEndian, header)
	out, _ = binary.Append(out, binary.LittleEndian, body)
	_, _ = b.file.Write(out)
}

// close fails the rings that wait. The connection must end first, since the close of a mount or of
// a loop device waits for it.
func (b *bell) close() {
	if errors.Is(b.file.Close(), os.ErrClosed) {
		return
	}
	for _, fd := range []int{b.mnt, b.loop} {
		if fd != 0 {
			unix.Close(fd)
		}
	}
}
