// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

const openAlways = unix.O_NONBLOCK | unix.O_CLOEXEC // opening a fifo must not wait

// fileKinds open files and work on their data.
var fileKinds = []kind{
	{"open", 22, func(p *picker, c *call) {
		c.Slot, c.Mode = p.IntN(slots), one(p, uint32(0o666), 0o666, 0o644, 0o600, 0o4755, 0o2777)
		c.Flags = one(p, unix.O_RDWR, unix.O_RDWR, unix.O_RDWR, unix.O_RDWR, unix.O_RDONLY, unix.O_WRONLY) | few(p,
			unix.O_EXCL, unix.O_TRUNC, unix.O_APPEND, unix.O_NOFOLLOW)
		if c.Flags&unix.O_APPEND == 0 {
			c.Flags |= few(p, unix.O_DIRECT)
		}
		if c.Path = p.file(c); p.IntN(2) == 0 {
			c.Path, c.Flags = p.fresh(c), c.Flags|unix.O_CREAT
		}
	}, (*hand).open},
	{"opendir", 5, func(p *picker, c *call) {
		c.Path, c.Slot, c.Flags = p.dir(c), p.IntN(slots), unix.O_DIRECTORY|few(p, unix.O_PATH)
	}, (*hand).open},
	{"tmpfile", 3, func(p *picker, c *call) {
		c.Path, c.Slot, c.Mode, c.Flags = p.dir(c), p.IntN(slots), 0o666, unix.O_TMPFILE|unix.O_RDWR|few(p, unix.O_EXCL)
	}, (*hand).open},
	{"close", 3, func(p *picker, c *call) { c.Slot = p.slot(c, slotFile) }, func(h *hand, c *call) (answer, error) {
		h.keep(c.Slot, -1)
		return answer{}, nil
	}},
	{"pwrite", 14, func(p *picker, c *call) { p.extent(c) }, func(h *hand, c *call) (answer, error) {
		b := h.buffer(c)
		copy(b, c.pattern())
		n, err := unix.Pwrite(h.fds[c.Slot], b, int64(c.Off))
		return answer{N: int64(n)}, err
	}},
	{"write", 8, func(p *picker, c *call) { p.extent(c) }, func(h *hand, c *call) (answer, error) {
		fd, b := h.fds[c.Slot], h.buffer(c)
		copy(b, c.pattern())
		n, err := unix.Write(fd, b)
		if flags, _ := unix.FcntlInt(uintptr(max(fd, 0)), unix.F_GETFL, 0); err == nil && flags&unix.O_APPEND != 0 {
			_, err = unix.Seek(fd, 0, unix.SEEK_END) // the kernel uses its cached size
		}
		return answer{N: int64(n)}, err
	}},
	{"pread", 10, func(p *picker, c *call) { p.extent(c) }, func(h *hand, c *call) (answer, error) {
		b := h.buffer(c)
		n, err := unix.Pread(h.fds[c.Slot], b, int64(c.Off))
		return answer{Data: b[:max(n, 0)]}, err
	}},
	{"read", 8, func(p *picker, c *call) { p.extent(c) }, func(h *hand, c *call) (answer, error) {
		b := h.buffer(c)
		n, err := unix.Read(h.fds[c.Slot], b)
		return answer{Data: b[:max(n, 0)]}, err
	}},
	{"seek", 5, func(p *picker, c *call) {
		p.extent(c)
		c.Flags = one(p, unix.SEEK_SET, unix.SEEK_CUR, unix.SEEK_END, unix.SEEK_DATA, unix.SEEK_HOLE)
	}, func(h *hand, c *call) (answer, error) {
		var st unix.Stat_t
		if err := unix.Fstat(h.fds[c.Slot], &st); err != nil || st.Mode&unix.S_IFMT == unix.S_IFDIR {
			return answer{}, err // the meaning of an offset in a directory differs between file systems
		}
		was, _ := unix.Seek(h.fds[c.Slot], 0, unix.SEEK_CUR)
		n, err := unix.Seek(h.fds[c.Slot], int64(c.Off), c.Flags)
		if err == nil && c.Flags >= unix.SEEK_DATA { // the result may differ, and must not affect later calls
			_, err = unix.Seek(h.fds[c.Slot], was, unix.SEEK_SET)
		}
		return answer{N: n}, err
	}},
	{"copy", 2, func(p *picker, c *call) {
		p.extent(c)
		c.Into = p.slot(c, slotFile)
	}, func(h *hand, c *call) (answer, error) {
		if isDirect(h.fds[c.Slot]) || isDirect(h.fds[c.Into]) {
			return answer{}, nil // ext4 accepts only ranges without copies
		}
		learn(h.fds[c.Slot])
		from, to := int64(c.Off), int64(c.Off/2)
		n, err := unix.CopyFileRange(h.fds[c.Slot], &from, h.fds[c.Into], &to, c.Len, 0)
		return answer{N: int64(n)}, err
	}},
	{"truncate", 4, func(p *picker, c *call) {
		p.extent(c)
		c.Path = p.file(c)
	}, func(h *hand, c *call) (answer, error) {
		return answer{}, h.named(c, func(path string) error { return unix.Truncate(path, int64(c.Off)) })
	}},
	{"ftruncate", 4, func(p *picker, c *call) { p.extent(c) }, func(h *hand, c *call) (answer, error) {
		return answer{}, unix.Ftruncate(h.fds[c.Slot], int64(c.Off))
	}},
	{"fallocate", 4, func(p *picker, c *call) {
		p.extent(c)
		c.Flags = few(p, unix.FALLOC_FL_KEEP_SIZE)
		if p.IntN(2) == 0 {
			c.Flags = one(p, punchHole, punchHole, unix.FALLOC_FL_ZERO_RANGE,
				unix.FALLOC_FL_ZERO_RANGE|unix.FALLOC_FL_KEEP_SIZE, unix.FALLOC_FL_PUNCH_HOLE)
		}
	}, func(h *hand, c *call) (answer, error) {
		err := unix.Fallocate(h.fds[c.Slot], uint32(c.Flags), int64(c.Off), int64(c.Len))
		if err != nil || c.Flags&^unix.FALLOC_FL_KEEP_SIZE != 0 {
			return answer{}, err
		}
		return answer{}, h.touch(c.Slot)
	}},
	{"fsync", 1, func(p *picker, c *call) { c.Slot = p.slot(c, slotFile) }, func(h *hand, c *call) (answer, error) {
		return answer{}, unix.Fsync(h.fds[c.Slot])
	}},
	{"map", 4, func(p *picker, c *call) { c.Slot, c.Into = p.slot(c, slotFile), p.IntN(slots) }, (*hand).mapFile},
	{"unmap", 1, func(p *picker, c *call) { c.Into = p.IntN(slots) }, func(h *hand, c *call) (answer, error) {
		h.unmap(c.Into)
		return answer{}, nil
	}},
	{"store", 5, func(p *picker, c *call) { p.inMap(c) }, func(h *hand, c *call) (answer, error) {
		return h.through(c, func(mem []byte) (int, error) {
			if n, err := unix.Pwrite(h.tmp, c.pattern()[:len(mem)], 0); err != nil {
				return n, err
			}
			return unix.Pread(h.tmp, mem, 0)
		})
	}},
	{"load", 5, func(p *picker, c *call) { p.inMap(c) }, func(h *hand, c *call) (a answer, err error) {
		a, err = h.through(c, func(mem []byte) (int, error) { return unix.Pwrite(h.tmp, mem, 0) })
		if err != nil {
			return a, err
		}
		a.Data = make([]byte, a.N)
		_, err = unix.Pread(h.tmp, a.Data, 0)
		return a, err
	}},
}

const (
	bufferSize = 1 << 17
	punchHole  = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
)

// buffer is memory for c.Len bytes. If the file is open for direct I/O, the length, the offset
// and the file's position become multiples of pages, which ext4 insists on.
func (h *hand) buffer(c *call) []byte {
	if fd := h.fds[c.Slot]; isDirect(fd) {
		c.Off, c.Len = c.Off&^(PageSize-1), (c.Len+PageSize-1)&^(PageSize-1)
		pos, _ := unix.Seek(fd, 0, unix.SEEK_CUR)
		_, _ = unix.Seek(fd, pos&^(PageSize-1), unix.SEEK_SET)
	}
	return h.mem[:c.Len]
}

func isDirect(fd int) bool {
	flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
	return err == nil && flags&unix.O_DIRECT != 0
}

// pattern is data without repetitions.
func (c *call) pattern() []byte {
	b := make([]byte, c.Len)
	for i := range b {
		b[i] = c.Fill + byte(i) + byte(i>>8)*3
	}
	return b
}

// touch sets the times of an open file. It follows calls that change them on ext4 only: see
// doc/reference/semantics.md.
func (h *hand) touch(slot int) error {
	_ = unix.Setfsuid(0)
	return unix.UtimesNanoAt(h.fds[slot], "", []unix.Timespec{{Nsec: unix.UTIME_NOW}, {Nsec: unix.UTIME_NOW}},
		unix.AT_EMPTY_PATH)
}

func (h *hand) open(c *call) (answer, error) {
	fd, err := unix.Openat(h.at(c), c.Path, c.Flags|openAlways, c.Mode)
	if err != nil {
		return answer{}, err
	}
	if _, err := unix.FcntlInt(uintptr(fd), unix.F_GETPIPE_SZ, 0); err == nil {
		return answer{}, unix.Close(fd) // a fifo connects the processes of one node
	}
	h.keep(c.Slot, fd)
	return answer{}, nil
}

const mapSize = 3 * PageSize

func (h *hand) mapFile(c *call) (answer, error) {
	mem, err := unix.Mmap(h.fds[c.Slot], 0, mapSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return answer{}, err
	}
	h.unmap(c.Into)
	fd, err := unix.Dup(h.fds[c.Slot])
	h.maps[c.Into] = mapped{mem, fd}
	return answer{}, err
}

// mapped is a mapping, and its file.
type mapped struct {
	mem []byte
	fd  int
}

func (h *hand) unmap(i int) {
	if m := &h.maps[i]; m.mem != nil {
		_ = unix.Munmap(m.mem)
		_ = unix.Close(m.fd)
		*m = mapped{}
	}
}

// learn makes the kernel request the attributes of an open file in cases where it uses cached
// ones: see doc/reference/semantics.md. It returns the size.
func learn(fd int) int {
	var st unix.Stat_t
	_ = unix.Fstat(fd, &st)
	return int(st.Size)
}

// through lets a system call access a part of a mapping.
func (h *hand) through(c *call, fn func(mem []byte) (int, error)) (answer, error) {
	m := h.maps[c.Into]
	if m.mem == nil {
		return answer{}, unix.EBADF
	}
	size, end := learn(m.fd), c.Off+c.Len
	// the contents of a page after the end of the file are local to the node
	if c.Off < (size+PageSize-1)&^(PageSize-1) {
		if end = min(end, size); end <= c.Off {
			return answer{}, nil
		}
	}
	n, err := fn(m.mem[c.Off:end])
	return answer{N: int64(n)}, err
}
