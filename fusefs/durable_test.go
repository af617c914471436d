// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/hanwen/go-fuse/v2/fuse"

	"scoutfs/format"
	"scoutfs/host/procfs"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// In these tests the threads from firstNFS on belong to the NFS server.
const (
	unreadable = noThread + 1 + iota
	firstNFS
)

type fakeNFSHost struct{ serves, delegates bool }

func (h fakeNFSHost) MayServe() bool  { return h.serves }
func (h fakeNFSHost) Delegates() bool { return h.delegates }

func withNFS(t *testing.T, o Options, isExport bool, test func(f *FS, syncs func() int64)) {
	synctest.Test(t, func(t *testing.T) {
		disks := testvolume.New(t, testvolume.Options{})
		m := disks.Mount()
		m.Tunables.Export.Store(isExport)
		must(t, m.Use(func(v *volume.Volume) error {
			f := New(v, o)
			f.kindOf = func(thread int32) threadKind {
				switch {
				case thread >= firstNFS:
					return nfsThread
				case thread == unreadable:
					return unknownThread
				}
				return otherThread
			}
			f.nfsHost.kernel = fakeNFSHost{}
			test(f, m.Syncs)
			return nil
		}))
	})
}

// send passes a request for the root directory through the handler, and returns its error.
func send(f *FS, opcode uint32, thread int32, body []byte) syscall.Errno {
	le := binary.LittleEndian
	in, out := append(make([]byte, inHeaderSize), body...), make([]byte, 4096)
	le.PutUint32(in, uint32(len(in)))
	le.PutUint32(in[opcodeOff:], opcode)
	le.PutUint64(in[8:], 2)
	le.PutUint64(in[16:], NodeID(format.RootIno))
	le.PutUint32(in[threadOff:], uint32(thread))
	f.Handler().HandleRequest([][]byte{in}, [][]byte{out})
	return syscall.Errno(-int32(le.Uint32(out[errorOff:])))
}

func TestChangesOfNFSAreDurableBeforeReply(t *testing.T) {
	mkdir := append(make([]byte, 8), "d\x00"...)
	touch := make([]byte, 88)
	binary.LittleEndian.PutUint32(touch, fuse.FATTR_MTIME)
	for name, c := range map[string]struct {
		options  Options
		isExport bool
		thread   int32
		want     int64
	}{
		"NFS":                        {Options{}, false, firstNFS, 1},
		"a local program":            {Options{}, true, noThread, 0},
		"switched off":               {Options{NoNFSSync: true}, false, firstNFS, 0},
		"an unknown thread":          {Options{}, false, unreadable, 1},
		"an unseen thread":           {Options{}, false, 0, 0},
		"an unseen thread of export": {Options{}, true, 0, 1},
	} {
		withNFS(t, c.options, c.isExport, func(f *FS, syncs func() int64) {
			for _, r := range []struct {
				opcode uint32
				body   []byte
				errno  syscall.Errno
			}{{opMkdir, mkdir, 0}, {opSetattr, touch, 0}, {opMkdir, mkdir, syscall.EEXIST}, {opRmdir, mkdir[8:], 0}} {
				want := c.want
				if r.errno != 0 {
					want = 0
				}
				before := syncs()
				if errno := send(f, r.opcode, c.thread, r.body); errno != r.errno || syncs()-before != want {
					t.Errorf("%s, opcode %d: %v and %d syncs, want %d", name, r.opcode, errno, syncs()-before, want)
				}
			}
		})
	}
}

// A daemon in a PID namespace cannot tell the server from other programs outside of it.
func TestUnseenThreadsAreDurableBesideServer(t *testing.T) {
	withNFS(t, Options{}, false, func(f *FS, syncs func() int64) {
		f.nfsHost.kernel = fakeNFSHost{serves: true}
		for thread, want := range map[int32]int64{0: 1, noThread: 0} {
			before := syncs()
			errno := send(f, opMkdir, thread, fmt.Appendf(make([]byte, 8), "%d\x00", thread))
			if errno != 0 || syncs()-before != want {
				t.Errorf("thread %d: %v and %d syncs, want %d", thread, errno, syncs()-before, want)
			}
		}
	})
}

func TestNFSOpensNothingWhileLeasesAreOn(t *testing.T) {
	unsafe := fakeNFSHost{serves: true, delegates: true}
	for name, c := range map[string]struct {
		host     fakeNFSHost
		isExport bool
		thread   int32
		want     fuse.Status
	}{
		"NFS":                          {unsafe, false, firstNFS, fuse.EACCES},
		"no leases":                    {fakeNFSHost{serves: true}, false, firstNFS, fuse.OK},
		"a local program":              {unsafe, true, noThread, fuse.OK},
		"an unseen thread":             {unsafe, false, 0, fuse.OK},
		"an unseen thread of export":   {unsafe, true, 0, fuse.EACCES},
		"the same, and no server runs": {fakeNFSHost{delegates: true}, true, 0, fuse.OK},
	} {
		withNFS(t, Options{}, c.isExport, func(f *FS, _ func() int64) {
			f.nfsHost.kernel = c.host
			old, err := f.vol.Create(&volume.Caller{}, format.RootIno, "old", 0o644)
			must(t, err)
			h := fuse.InHeader{NodeId: NodeID(format.RootIno), Pid: uint32(c.thread)}
			created := f.Create(nil, &fuse.CreateIn{InHeader: h, Mode: 0o644}, "new", new(fuse.CreateOut))
			h.NodeId = NodeID(old.Ino)
			opened := f.Open(nil, &fuse.OpenIn{InHeader: h}, new(fuse.OpenOut))
			if created != c.want || opened != c.want {
				t.Errorf("%s: create %v, open %v, want %v", name, created, opened, c.want)
			}
		})
	}
}

// Another thread must not succeed while the first one may not have changed the verifier yet.
func TestFirstSyncsOfNFSFail(t *testing.T) {
	withNFS(t, Options{}, false, func(f *FS, _ func() int64) {
		sync := func(f *FS, thread int32) syscall.Errno {
			return send(f, opFsyncDir, thread, make([]byte, fsyncInSize))
		}
		for range 2 {
			if errno := sync(f, unreadable); errno != 0 {
				t.Errorf("an unknown thread: %v", errno)
			}
		}
		got := []syscall.Errno{
			sync(f, noThread), sync(f, firstNFS), sync(f, firstNFS+1), sync(f, firstNFS), sync(f, firstNFS+2),
		}
		if want := []syscall.Errno{0, syscall.ETIMEDOUT, syscall.ETIMEDOUT, 0, 0}; !slices.Equal(got, want) {
			t.Errorf("the results are %v, want %v", got, want)
		}
		upgraded, state := New(f.vol, Options{}), f.State()
		upgraded.kindOf = f.kindOf
		upgraded.Restore(&state)
		if errno := sync(upgraded, firstNFS); errno != 0 {
			t.Errorf("after an upgrade: %v", errno)
		}
	})
}

// Any program can take the name of the server's threads.
func TestProgramIsNotNFS(t *testing.T) {
	name, err := os.ReadFile("/proc/self/comm")
	must(t, err)
	must(t, os.WriteFile("/proc/self/comm", []byte("nfsd"), 0))
	defer func() { must(t, os.WriteFile("/proc/self/comm", name[:len(name)-1], 0)) }()
	for _, thread := range []int32{0, int32(os.Getpid()), noThread} {
		if newThreadKinds().of(thread) != otherThread {
			t.Errorf("thread %d counts as the NFS server", thread)
		}
	}
}

func TestUnreadableThreadIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reads := 0
		kinds := threadKinds{session: func(int) (int, error) { return 0, nil }}
		kinds.kernelName = func(procfs.Process) (string, error) {
			if reads++; reads == 1 {
				return "", syscall.EMFILE
			}
			return "nfsd", nil
		}
		got := []threadKind{kinds.of(firstNFS), kinds.of(firstNFS), kinds.of(firstNFS)}
		if want := []threadKind{unknownThread, nfsThread, nfsThread}; !slices.Equal(got, want) || reads != 2 {
			t.Errorf("got %v with %d reads, want %v with 2", got, reads, want)
		}
	})
}
