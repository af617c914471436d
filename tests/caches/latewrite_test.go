// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"os"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// absentPage is a page of memory that blocks each access until it is filled. See userfaultfd(2).
type absentPage struct {
	t      *testing.T
	fd     int
	bytes  []byte
	source []byte // fill copies it
}

const (
	uffdAPI      = 0xc018aa3f
	uffdRegister = 0xc020aa00
	uffdCopy     = 0xc028aa03
)

func newAbsentPage(t *testing.T, contents []byte) *absentPage {
	fd, _, errno := unix.Syscall(unix.SYS_USERFAULTFD, unix.O_CLOEXEC, 0, 0)
	if errno != 0 {
		t.Fatal("userfaultfd:", errno)
	}
	t.Cleanup(func() { unix.Close(int(fd)) })
	size := os.Getpagesize()
	m, err := unix.Mmap(-1, 0, 2*size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Munmap(m) })
	p := &absentPage{t, int(fd), m[:size], m[size:]}
	copy(p.source, contents)
	const version, missingPages = 0xaa, 1
	p.ioctl(uffdAPI, version, 0, 0)
	p.ioctl(uffdRegister, startOf(p.bytes), uint64(size), missingPages, 0)
	return p
}

func startOf(mapped []byte) uint64 { return uint64(uintptr(unsafe.Pointer(&mapped[0]))) }

func (p *absentPage) ioctl(request uintptr, fields ...uint64) {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(p.fd), request, uintptr(unsafe.Pointer(&fields[0])))
	if errno != 0 {
		p.t.Errorf("ioctl %#x: %v", request, errno)
	}
}

func (p *absentPage) awaitAccess() {
	_, err := unix.Read(p.fd, make([]byte, 32))
	NoError(p.t, "wait for the page fault", err)
}

func (p *absentPage) fill() {
	p.ioctl(uffdCopy, startOf(p.bytes), startOf(p.source), uint64(len(p.bytes)), 0, 0)
}

// TestLateWrite holds a write up after the kernel has dropped its pages, and before it sends the
// request. A reader brings the old last page back meanwhile, and must not find zeros in it later.
func TestLateWrite(t *testing.T) {
	v := NewVolume(t).Mount()
	for _, c := range []struct {
		name             string
		opened, setLater int
		upgrade          bool
	}{
		{name: "append", opened: unix.O_APPEND},
		{name: "direct", opened: unix.O_DIRECT},
		{name: "direct-by-fcntl", setLater: unix.O_DIRECT},
		{name: "upgrade", opened: unix.O_APPEND, upgrade: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newLog(t, v.On(c.name))
			l.add(t, l.writer)
			w, end := openLog(t, v.On(c.name), os.O_WRONLY|c.opened), int64(len(l.want))
			_, err := unix.FcntlInt(w.Fd(), unix.F_SETFL, c.opened|c.setLater)
			NoError(t, "set the flags", err)
			next := record(0, 0, 1)
			page := newAbsentPage(t, next)
			meanwhile := func() {}
			if c.upgrade {
				meanwhile = PrepareScript(t, `"$1" upgrade --run-dir="$2" "$3"`, Bin, v.Run, v.Mnt)
			}
			Within(t, []*Volume{v}, Limit, func() {
				written := make(chan error, 1)
				go func() {
					_, err := unix.Pwrite(int(w.Fd()), page.bytes[:len(next)], end)
					written <- err
				}()
				page.awaitAccess()
				l.check(t)
				// This delays the drop that new kernels make after they have set the size.
				l.mapOften(t, 0, unix.MAP_POPULATE)
				meanwhile()
				time.Sleep(200 * time.Millisecond) // longer than the daemon takes a READ for recent
				page.fill()
				l.want = append(l.want, next...)
				for size := uint64(end); size == uint64(end) && len(written) == 0; {
					size = kernelCopy(t, int(l.reader.Fd())).Size
				}
				l.check(t)
				NoError(t, "write", <-written)
			})
		})
	}
}
