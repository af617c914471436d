// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// digest abbreviates data, so that different long data have different digests.
func digest(b []byte) string {
	if len(b) <= 20 {
		return fmt.Sprintf("%q", b)
	}
	return fmt.Sprintf("%.8q...(%d, %08x)", b, len(b), crc32.ChecksumIEEE(b))
}

// named calls fn with the path of a slot or with a path, so that calls which only take a path
// also work on open files. In a path it follows links if the kernel does.
func (h *hand) named(c *call, fn func(path string) error) error {
	path := c.Path
	switch {
	case c.Path != "" && c.Dir == 0:
	case c.Path != "" && h.at(c) >= 0:
		path = fmt.Sprintf("/proc/self/fd/%d/%s", h.at(c), c.Path)
	case c.Path == "" && h.fds[c.Slot] >= 0:
		path = fmt.Sprint("/proc/self/fd/", h.fds[c.Slot])
	default:
		return unix.EBADF
	}
	return asOwner(unix.AT_FDCWD, path, func() error { return fn(path) })
}

// asOwner repeats a call that was not permitted: the kernel may have used the cached owner of an
// open file, see doc/reference/semantics.md.
func asOwner(at int, path string, fn func() error) error {
	err := fn()
	if err == unix.EPERM || err == unix.EACCES {
		ask(at, path)
		err = fn()
	}
	return err
}

// ask makes the kernel request a file's attributes.
func ask(at int, path string) {
	var st unix.Stat_t
	_, _ = unix.Fstatat(at, path, &st, 0), unix.Fstatat(at, path, &st, unix.AT_SYMLINK_NOFOLLOW)
}

// attrKinds read and change attributes, xattrs and ACLs.
var attrKinds = []kind{
	{"stat", 10, func(p *picker, c *call) {
		c.Path, c.Flags = p.any(c), few(p, unix.AT_SYMLINK_NOFOLLOW)
	}, func(h *hand, c *call) (answer, error) {
		var st unix.Stat_t
		if err := unix.Fstatat(h.at(c), c.Path, &st, c.Flags); err != nil {
			return answer{}, err
		}
		return answer{Nodes: []node{nodeOf("", &st)}}, nil
	}},
	{"fstat", 6, func(p *picker, c *call) { c.Slot = p.slot(c, slotFile) }, func(h *hand, c *call) (answer, error) {
		var st unix.Stat_t
		if err := unix.Fstat(h.fds[c.Slot], &st); err != nil {
			return answer{}, err
		}
		return answer{Nodes: []node{nodeOf("", &st)}}, nil
	}},
	{"access", 2, func(p *picker, c *call) {
		c.Path, c.Mode = p.any(c), p.Uint32N(8)
	}, func(h *hand, c *call) (answer, error) {
		return answer{}, unix.Faccessat2(h.at(c), c.Path, c.Mode, unix.AT_EACCESS)
	}},
	{"chmod", 5, func(p *picker, c *call) {
		p.pathOrOpen(c)
		c.Mode = one(p, p.Uint32N(0o10000), 0o777, 0o666, 0o6777)
	}, func(h *hand, c *call) (answer, error) {
		return answer{}, h.named(c, func(path string) error { return unix.Chmod(path, c.Mode) })
	}},
	{"chown", 4, func(p *picker, c *call) {
		p.pathOrOpen(c)
		c.UID, c.GID = one(p, -1, 0, 1000, 1001), one(p, 0, 1000, 1001) // FUSE does not transmit two of -1
	}, func(h *hand, c *call) (answer, error) {
		return answer{}, h.named(c, func(path string) error { return unix.Chown(path, c.UID, c.GID) })
	}},
	{"utimes", 4, func(p *picker, c *call) {
		c.Path = p.any(c)
		c.Off, c.Len = one(p, unix.UTIME_NOW, unix.UTIME_OMIT, p.IntN(1e9)), one(p, unix.UTIME_NOW,
			unix.UTIME_OMIT, p.IntN(1e9))
		c.Flags = few(p, unix.AT_SYMLINK_NOFOLLOW)
	}, func(h *hand, c *call) (answer, error) {
		ts := []unix.Timespec{{Sec: int64(c.Off), Nsec: int64(c.Off)}, {Sec: int64(c.Len), Nsec: int64(c.Len)}}
		return answer{}, asOwner(h.at(c), c.Path, func() error {
			return unix.UtimesNanoAt(h.at(c), c.Path, ts, c.Flags)
		})
	}},
	{"setxattr", 12, func(p *picker, c *call) {
		p.pathOrOpen(c)
		c.Name, c.Flags, c.Data = p.attrName(), one(p, 0, 0, 0, unix.XATTR_CREATE, unix.XATTR_REPLACE), p.value()
		switch {
		case strings.HasPrefix(c.Name, "system."):
			c.Data = p.acl()
		case c.Name == "security.capability": // version 2, and some permitted ones
			c.Data = binary.LittleEndian.AppendUint32([]byte{0, 0, 0, 2}, p.Uint32())
			c.Data = append(c.Data, make([]byte, 12)...)
		}
	}, func(h *hand, c *call) (answer, error) {
		return answer{}, h.named(c, func(path string) error { return unix.Setxattr(path, c.Name, c.Data, c.Flags) })
	}},
	{"getxattr", 4, func(p *picker, c *call) {
		p.pathOrOpen(c)
		c.Name, c.Len = p.attrName(), one(p, 0, 10, 5000)
	}, func(h *hand, c *call) (a answer, err error) {
		b := make([]byte, c.Len)
		err = h.named(c, func(path string) error {
			n, err := unix.Getxattr(path, c.Name, b)
			a = answer{N: int64(n), Data: b[:min(max(n, 0), len(b))]}
			return err
		})
		return a, err
	}},
	{"listxattr", 2, func(p *picker, c *call) { p.pathOrOpen(c) }, func(h *hand, c *call) (a answer, err error) {
		err = h.named(c, func(path string) error {
			names, err := attrNames(func(b []byte) (int, error) { return unix.Listxattr(path, b) })
			for _, name := range names {
				a.Nodes = append(a.Nodes, node{Path: name})
			}
			return err
		})
		return a, err
	}},
	{"removexattr", 3, func(p *picker, c *call) {
		p.pathOrOpen(c)
		c.Name = p.attrName()
	}, func(h *hand, c *call) (answer, error) {
		return answer{}, h.named(c, func(path string) error { return unix.Removexattr(path, c.Name) })
	}},
}

func attrNames(list func(b []byte) (int, error)) ([]string, error) {
	b := make([]byte, 1<<16)
	n, err := list(b)
	if err != nil {
		return nil, err
	}
	names := strings.Split(string(b[:n]), "\x00")
	slices.Sort(names)
	return names[1:], nil // the part after the last NUL comes first
}

// value returns a value that no xattr had before: ext4 leaves ctime unchanged if a value stays
// the same.
func (p *picker) value() []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%08x", p.Uint32()), one(p, 1, 3, 40, 400))
}

func (p *picker) attrName() string {
	if p.IntN(20) == 0 {
		return one(p, "user.", "nonsense", "user."+strings.Repeat("n", 250), "user."+strings.Repeat("n", 251),
			"system.nonsense", "")
	}
	return one(p, p.names...)
}

// acl is the value of an ACL's xattr, which is wrong now and then.
func (p *picker) acl() []byte {
	b := binary.LittleEndian.AppendUint32(nil, one(p, append(slices.Repeat([]uint32{2}, 30), 1)...))
	add := func(tag uint16, id uint32) {
		b = binary.LittleEndian.AppendUint16(b, tag)
		b = binary.LittleEndian.AppendUint16(b, uint16(p.IntN(8)))
		b = binary.LittleEndian.AppendUint32(b, id)
	}
	const none = 1<<32 - 1
	named := p.IntN(3)
	add(0x01, none)
	for i := range named {
		add(0x02, uint32(1000+i)+p.Uint32N(2)<<20)
	}
	add(0x04, none)
	if p.IntN(3) == 0 {
		add(0x08, 1001)
		named++
	}
	if (named > 0) != (p.IntN(20) == 0) {
		add(0x10, none)
	}
	add(0x20, none)
	return b[:len(b)-one(p, append(make([]int, 40), 1, 8, len(b), len(b)-4)...)]
}
