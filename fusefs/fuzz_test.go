// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"bytes"
	"encoding/binary"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/format/treecall"
	"scoutfs/volume"
)

// argsWithPointers are the arguments whose fields named Ptr are addresses in the caller.
var argsWithPointers = map[format.IoctlNr]any{
	format.IocWalkInodes:          format.IocWalkInodesArgs{},
	format.IocInoPath:             format.IocInoPathArgs{},
	format.IocStage:               format.IocStageArgs{},
	format.IocDataWaiting:         format.IocDataWaitingArgs{},
	format.IocListxattrHidden:     format.IocListxattrHiddenArgs{},
	format.IocSearchXattrs:        format.IocSearchXattrsArgs{},
	format.IocAllocDetail:         format.IocAllocDetailArgs{},
	format.IocReadXattrTotals:     format.IocReadXattrTotalsArgs{},
	format.IocGetAllocatedInos:    format.IocGetAllocatedInosArgs{},
	format.IocGetReferringEntries: format.IocGetReferringArgs{},
	format.IocReadXattrIndex:      format.IocReadXattrIndexArgs{},
	format.IocGetQuotaRules:       format.IocGetQuotaRulesArgs{},
	format.IocGetExtents:          format.IocGetExtentsArgs{},
	format.IocInodeCall:           format.InodeArgs{},
	treecall.Ioctl:                treecall.Args{},
}

const (
	fuzzArgRoom    = 64 << 10 // a multiple of each size of a page
	fuzzBufferSize = 128 << 10
)

// callerMemory is the only memory of the test that an ioctl is told of. It has the argument, then
// the buffer, and then pages that cannot be accessed.
type callerMemory []byte

func newCallerMemory(f *testing.F) callerMemory {
	b, err := unix.Mmap(-1, 0, 2*fuzzArgRoom+fuzzBufferSize, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err == nil {
		err = unix.Mprotect(b[:fuzzArgRoom+fuzzBufferSize], unix.PROT_READ|unix.PROT_WRITE)
	}
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { _ = unix.Munmap(b) })
	return b
}

func (m callerMemory) address() uint64 { return uint64(reflect.ValueOf(m).Pointer()) }

// place copies an argument to the start of the memory, with its pointers moved into the buffer.
func (m callerMemory) place(nr format.IoctlNr, data []byte) (arg []byte) {
	clear(m[:fuzzArgRoom])
	arg = m[:nr.Size()]
	copy(arg, data)
	if args := argsWithPointers[nr]; args != nil {
		for field := range reflect.TypeOf(args).Fields() {
			if strings.HasSuffix(field.Name, "Ptr") {
				at := arg[field.Offset:]
				offset := binary.LittleEndian.Uint64(at) % fuzzBufferSize
				binary.LittleEndian.PutUint64(at, m.address()+fuzzArgRoom+offset)
			}
		}
	}
	return arg
}

// FuzzIoctl makes a series of ioctls on a file, a released file and a directory. Each call is a
// byte for the ioctl, a byte for the file and the caller, and the argument. No call may fail with
// EIO or write behind its argument, a stranger changes no file, and the checker finds no damage.
// The ioctls of administrators get past their first check only if the test runs as root.
func FuzzIoctl(f *testing.F) {
	const writable, stranger = 4, 8 // the low bits choose the file
	numbers := slices.Sorted(maps.Keys(ioctls))
	call := func(nr format.IoctlNr, how byte, words ...uint64) []byte {
		arg := make([]byte, nr.Size())
		_, _ = binary.Encode(arg, binary.LittleEndian, words[:min(len(words), len(arg)/8)])
		return append([]byte{byte(slices.Index(numbers, nr)), how}, arg...)
	}
	var all []byte
	for _, nr := range numbers {
		all = append(all, call(nr, writable, 1, 1, 4096, 4096, 1)...)
	}
	f.Add(all)
	f.Add(slices.Concat(call(format.IocRelease, writable, 0, 4096, 1), call(format.IocStage, 1|writable, 1, 0, 0, 4096),
		call(format.IocPunchOffline, 1|writable, 4096, 4096, 1), call(format.IocRelease, stranger, 0, 8192, 1),
		call(format.IocInodeCall, 2, 1, uint64(format.OpXattrs), 0, 0, fuzzBufferSize)))
	f.Add(call(format.IocAddQuotaRule, 0, 0, 0, 0, 1, 22<<24)) // an unknown source is accepted, and is no damage
	mem := newCallerMemory(f)
	f.Fuzz(func(t *testing.T, calls []byte) {
		onVolume(t, func(t *testing.T, fs *FS) {
			inos := fuzzFiles(t, fs.vol)
			clear(mem[:fuzzArgRoom+fuzzBufferSize])
			for len(calls) >= 2 {
				nr, how := numbers[int(calls[0])%len(numbers)], calls[1]
				arg := mem.place(nr, calls[2:])
				calls = calls[min(2+len(arg), len(calls)):]

				ino := inos[int(how&3)%len(inos)]
				in := &fuse.IoctlIn{Cmd: uint32(nr), Arg: mem.address()}
				in.NodeId, in.Pid = NodeID(ino), uint32(os.Getpid())
				if how&stranger != 0 {
					in.Uid, in.Gid, in.Pid = 1000, 1000, noThread
				} else if how&writable != 0 && ino != format.RootIno {
					in.Fh = syscall.O_RDWR
				}
				before, err := fs.vol.Getattr(new(volume.Caller), ino)
				must(t, err)
				status := fs.Ioctl(nil, in, bytes.Clone(arg), new(fuse.IoctlOut), make([]byte, len(arg)))
				after, err := fs.vol.Getattr(new(volume.Caller), ino)
				must(t, err)
				if status == fuse.EIO || how&stranger != 0 && after != before {
					t.Fatalf("ioctl %#x with %x: %v, and %+v is now %+v", nr, arg, status, before, after)
				}
				if nr == format.IocInjectTotlDelta && status == fuse.OK { // its purpose is a wrong total
					a, _ := format.Load[format.IocInjectTotlDeltaArgs](arg)
					must(t, fs.vol.InjectTotal(fuzzRoot(), a.Name, -a.Total, -a.Count))
				}
				if behind := mem[len(arg):fuzzArgRoom]; bytes.Count(behind, []byte{0}) != len(behind) {
					t.Fatalf("ioctl %#x has written behind its argument", nr)
				}
			}
		})
	})
}

func fuzzRoot() *volume.Caller {
	return &volume.Caller{Capable: func(*volume.Caller, int) bool { return true }}
}

// fuzzFiles makes a file with data, a released file and an empty file. It also returns the root.
func fuzzFiles(t *testing.T, v *volume.Volume) []format.Ino {
	root := fuzzRoot()
	create := func(name string, size int) format.Ino {
		a, err := v.Create(root, format.RootIno, name, syscall.S_IFREG|0o644)
		must(t, err)
		if size > 0 {
			_, _, err = v.Write(root, a.Ino, 0, make([]byte, size), 0)
			must(t, err)
			must(t, v.Setxattr(root, a.Ino, "scoutfs.hide.srch.a", []byte(name), 0))
		}
		return a.Ino
	}
	online, released := create("online", 10000), create("released", 8192)
	a, err := v.GetVersion(root, released)
	must(t, err)
	must(t, v.Release(root, released, 0, 8192, a.DataVersion))
	return []format.Ino{online, released, format.RootIno, create("empty", 0)}
}
