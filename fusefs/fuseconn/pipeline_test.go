// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn_test

import (
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/fusefs/fuseconn"
	"scoutfs/tests/rig/testenv"
)

// What a READ of one byte does, by its offset. The device has 'd' everywhere, the handler 'h'.
const (
	readPlain   = iota
	readRefused // no transfer
	readFails   // the device returns an error
	readShort   // the device returns nothing
	readSlow    // Finish blocks
	readHangs   // the device does not answer
)

// transferrer serves READs as transfers.
type transferrer struct {
	fuseconn.Handler
	file   int
	pipe   [2]int        // the device that hangs
	finish chan struct{} // ends a Finish of readSlow
	open   atomic.Int32  // transfers under way
}

type testTransfer struct {
	h    *transferrer
	kind uint64
	err  error
}

func (h *transferrer) StartWrite(*fuse.WriteIn, []byte) fuseconn.Transfer { return nil }

func (h *transferrer) StartRead(in *fuse.ReadIn, _ []byte) fuseconn.Transfer {
	if in.Offset == readRefused {
		return nil
	}
	h.open.Add(1)
	return &testTransfer{h: h, kind: in.Offset}
}

func (x *testTransfer) Target() (fd int, off int64) {
	switch x.kind {
	case readFails:
		return x.h.pipe[1], 0
	case readShort:
		return x.h.file, 100
	case readHangs:
		return x.h.pipe[0], 0
	}
	return x.h.file, 0
}

func (x *testTransfer) TryFinish(err error) bool {
	x.err = err
	return err == nil && x.kind != readSlow && x.Finish()
}

func (x *testTransfer) Finish() bool {
	if x.kind == readSlow {
		<-x.h.finish
	}
	x.h.open.Add(-1)
	return x.err == nil
}

func newTransferrer(t *testing.T) *transferrer {
	file, err := unix.MemfdCreate("device", unix.MFD_CLOEXEC)
	h := &transferrer{file: file, finish: make(chan struct{})}
	if err == nil {
		_, err = unix.Write(file, []byte("d"))
	}
	if err == nil {
		err = unix.Pipe2(h.pipe[:], unix.O_CLOEXEC)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(file); unix.Close(h.pipe[0]); unix.Close(h.pipe[1]) })
	return h
}

// Transfers that hang, or block in Finish, delay no other request of their CPU. Those that fail go
// to the handler.
func TestPipeline(t *testing.T) { overBoth(t, testPipeline) }

func testPipeline(t *testing.T, over fuseconn.Transport) {
	fs, h := &oneFile{data: []byte("hhhhhh")}, newTransferrer(t)
	dir, c, served := mountAs(t, fs, over, func(o *fuse.MountOptions) fuseconn.Handler {
		h.Handler = fuse.NewProtocolServer(fs, o)
		return h
	})
	defer unmount(t, c, served, true)
	fd, err := unix.Open(filepath.Join(dir, "f"), unix.O_RDONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	var reads uint64
	start := func(kind int64, times int) chan byte {
		last := make(chan byte, 1)
		reads += uint64(times)
		go onFirstCPU(func() {
			var b [1]byte
			for range times {
				if n, err := unix.Pread(fd, b[:], kind); n != 1 {
					t.Errorf("read of kind %d: %d, %v", kind, n, err)
				}
			}
			last <- b[0]
		})
		return last
	}
	if over == fuseconn.DeviceTransport {
		if <-start(readPlain, 200) != 'h' {
			t.Error("a transfer over /dev/fuse")
		}
		return
	}
	streak := func() { testenv.Await(t, "reads are transfers", func() bool { return <-start(readPlain, 100) == 'd' }) }
	const blocked = 8
	var wg sync.WaitGroup
	for n := int32(0); n < blocked; {
		streak()
		got := start(readSlow+int64(n%2), 1)
		testenv.Await(t, "the read arrives", func() bool { return h.open.Load() > n || len(got) > 0 })
		if len(got) > 0 { // a token has ended the streak
			continue
		}
		n++
		wg.Go(func() {
			if b := <-got; b != 'd' {
				t.Errorf("a transfer that waited read %q", b)
			}
		})
	}
	for _, kind := range []int64{readRefused, readFails, readShort} {
		streak()
		if b := <-start(kind, 1); b != 'h' {
			t.Errorf("read of kind %d: %q is not from the handler", kind, b)
		}
	}
	close(h.finish)
	if _, err := unix.Write(h.pipe[1], []byte("dddd")); err != nil {
		t.Fatal(err)
	}
	wg.Wait()
	streak() // the mount ends with entries in the pipeline
	if n := h.open.Load(); n != 0 {
		t.Errorf("%d transfers have not ended", n)
	}
	if u := fs.stats.Operations()["read"]; u.Count() != reads || u.Read != reads {
		t.Errorf("%d reads of a byte count as %d with %d bytes", reads, u.Count(), u.Read)
	}
}
