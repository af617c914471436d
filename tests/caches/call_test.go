// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// call is one system call. Its kind determines which of the arguments count.
type call struct {
	Kind        string
	By          int    // number of the process that makes it
	User        uint32 // file system user and group
	Umask       uint32
	Dir         int // base of paths: an open directory's slot + 1; 0: the working directory
	Path, Other string
	Slot, Into  int // open files
	Flags       int
	Mode        uint32
	Off, Len    int
	UID, GID    int
	Name        string // of an xattr
	Data        []byte
	Fill        byte // first byte of a pattern
}

// String is the kind and the arguments that are not zero.
func (c call) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "p%d %s", c.By, c.Kind)
	v := reflect.ValueOf(c)
	for i := 2; i < v.NumField(); i++ {
		f, name := v.Field(i), strings.ToLower(v.Type().Field(i).Name)
		switch {
		case f.IsZero():
		case name == "mode" || name == "umask" || name == "flags":
			fmt.Fprintf(&b, " %s=%#o", name, f.Interface())
		case f.Kind() == reflect.String:
			fmt.Fprintf(&b, " %s=%s", name, short(f.String()))
		case f.Kind() == reflect.Slice:
			fmt.Fprintf(&b, " %s=%s", name, short(string(f.Bytes())))
		default:
			fmt.Fprintf(&b, " %s=%v", name, f.Interface())
		}
	}
	return b.String()
}

// short quotes a string; it abbreviates long ones to their beginning and length.
func short(s string) string {
	if len(s) > 60 {
		return fmt.Sprintf("%.40q...(%d)", s, len(s))
	}
	return fmt.Sprintf("%q", s)
}

// answer is what a call returned.
type answer struct {
	Errno syscall.Errno
	N     int64
	Data  []byte
	Nodes []node
}

// node describes an inode as seen through a path or an open file.
type node struct {
	Path                string
	Ino, Nlink, Rdev    uint64
	Mode, UID, GID      uint32
	Size                int64
	Atime, Mtime, Ctime int64  // nanoseconds
	Text                string // contents and xattrs, if requested
}

// kind is a kind of call: its weight in scripts, a function that chooses its arguments, and one
// that makes it. Kinds without a weight are never chosen.
type kind struct {
	name   string
	weight int
	pick   func(p *picker, c *call)
	run    func(h *hand, c *call) (answer, error)
}

var kinds = slices.Concat(nameKinds, attrKinds, fileKinds, servingKinds, stormKinds, recordKinds, soakKinds)

// servingKinds support the test itself.
var servingKinds = []kind{
	{name: "enter", run: func(_ *hand, c *call) (answer, error) { return answer{}, unix.Chdir(c.Path) }},
	{name: "leave", run: func(h *hand, _ *call) (answer, error) {
		h.reset()
		return answer{}, unix.Chdir("/")
	}},
	{name: "clear", run: func(_ *hand, c *call) (answer, error) { return answer{}, os.RemoveAll(c.Path) }},
}

const slots = 4 // open files, and as many mappings, of a process

// hand makes the calls of one process.
type hand struct {
	fds  [slots]int
	maps [slots]mapped
	tmp  int    // carries bytes to and from mappings, which only system calls may touch
	mem  []byte // page-aligned
}

func (h *hand) reset() {
	for i := range slots {
		h.keep(i, -1)
		h.unmap(i)
	}
}

// keep stores a descriptor in a slot and closes the previous one.
func (h *hand) keep(slot, fd int) {
	if old := h.fds[slot]; old >= 0 {
		_ = unix.Close(old)
	}
	h.fds[slot] = fd
}

// at is the descriptor that the paths of a call are relative to.
func (h *hand) at(c *call) int {
	if c.Dir == 0 {
		return unix.AT_FDCWD
	}
	return h.fds[c.Dir-1]
}

var handRole = NewRole("hand", serveHand)

// serveHand makes calls until there are no more.
func serveHand(in *gob.Decoder, out *gob.Encoder) error {
	runtime.LockOSThread() // file system user and group belong to the thread
	if err := unix.Setgroups(nil); err != nil {
		return err
	}
	h := &hand{fds: [slots]int(slices.Repeat([]int{-1}, slots))}
	var err error
	if h.tmp, err = unix.MemfdCreate("bytes", unix.MFD_CLOEXEC); err != nil {
		return err
	}
	if h.mem, err = unix.Mmap(-1, 0, bufferSize, unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_ANON|unix.MAP_PRIVATE); err != nil {
		return err
	}
	for {
		var c call
		if err := in.Decode(&c); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		a, err := h.do(&c)
		if err != nil {
			return fmt.Errorf("%v: %w", c, err)
		}
		if err := out.Encode(a); err != nil {
			return err
		}
	}
}

// do makes one call. An error without an error number is one of the test itself.
func (h *hand) do(c *call) (answer, error) {
	i := slices.IndexFunc(kinds, func(k kind) bool { return k.name == c.Kind })
	unix.Umask(int(c.Umask))
	_ = unix.Setfsgid(int(c.User))
	_ = unix.Setfsuid(int(c.User))
	a, err := kinds[i].run(h, c)
	_ = unix.Setfsuid(0)
	_ = unix.Setfsgid(0)
	if err == nil || errors.As(err, &a.Errno) {
		return a, nil
	}
	return a, err
}
