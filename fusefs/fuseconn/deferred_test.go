// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn_test

import (
	"bytes"
	"fmt"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/fusefs/fuseconn"
	"scoutfs/tests/rig/testenv"
)

// lateFile is a file whose READs and WRITEs are deferred, each once.
type lateFile struct {
	oneFile
	mu    sync.Mutex
	waits map[uint64]*lateRequest // by request; guarded by mu
}

type lateRequest struct {
	f         *lateFile
	resume    func() // guarded by lateFile.mu
	over      bool   // the wait has ended; guarded by lateFile.mu
	cancelled bool
}

func (l *lateRequest) Then(resume func()) {
	l.f.mu.Lock()
	l.resume = resume
	over := l.over
	l.f.mu.Unlock()
	if over {
		resume()
	}
}

func (l *lateRequest) Interrupt() { l.end(true) }

func (l *lateRequest) end(cancelled bool) {
	l.f.mu.Lock()
	resume := l.resume
	if l.over {
		resume = nil
	}
	l.cancelled = l.cancelled || cancelled && !l.over
	l.over = true
	l.f.mu.Unlock()
	if resume != nil {
		resume()
	}
}

// late defers a request that is new, with EAGAIN, which no program may see.
func (f *lateFile) late(unique uint64) fuse.Status {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.waits[unique]
	if l == nil {
		f.waits[unique] = &lateRequest{f: f}
		return fuse.EAGAIN
	}
	delete(f.waits, unique)
	if l.cancelled {
		return fuse.EINTR
	}
	return fuse.OK
}

func (f *lateFile) Read(c <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	if status := f.late(in.Unique); status != fuse.OK {
		return nil, status
	}
	return f.oneFile.Read(c, in, buf)
}

func (f *lateFile) Write(c <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	if status := f.late(in.Unique); status != fuse.OK {
		return 0, status
	}
	return f.oneFile.Write(c, in, data)
}

func (f *lateFile) waiting() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.waits)
}

// endAll ends all waits that there are now.
func (f *lateFile) endAll() {
	f.mu.Lock()
	var all []*lateRequest
	for _, l := range f.waits {
		all = append(all, l)
	}
	f.mu.Unlock()
	for _, l := range all {
		l.end(false)
	}
}

// lateHandler is the handler of a lateFile.
type lateHandler struct {
	fuseconn.Handler
	f *lateFile
}

func (h lateHandler) Deferred(unique uint64) fuseconn.Wait {
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	if l := h.f.waits[unique]; l != nil {
		return l
	}
	return nil
}

func mountLate(t *testing.T, over fuseconn.Transport) (*lateFile, string, *fuseconn.Conn, chan error) {
	f := &lateFile{waits: map[uint64]*lateRequest{}}
	dir, c, served := mountAs(t, &f.oneFile, over, func(o *fuse.MountOptions) fuseconn.Handler {
		return lateHandler{fuse.NewProtocolServer(f, o), f}
	})
	return f, filepath.Join(dir, "f"), c, served
}

// TestDeferred: hundreds of deferred requests need no loops, hold nothing up, and are handled as
// they came.
func TestDeferred(t *testing.T) { overBoth(t, testDeferred) }

func testDeferred(t *testing.T, over fuseconn.Transport) {
	const programs, size = 200, 5000
	f, path, c, served := mountLate(t, over)
	record := func(i int) []byte { return bytes.Repeat([]byte(fmt.Sprintf("%04d.", i)), size/5) }
	for _, write := range []bool{true, false} {
		var wg sync.WaitGroup
		for i := range programs {
			wg.Go(func() {
				fd, err := unix.Open(path, unix.O_RDWR, 0)
				if err != nil {
					t.Error(err)
					return
				}
				defer unix.Close(fd)
				b, n := record(i), 0
				for err = unix.EINTR; err == unix.EINTR; { // Go's runtime sends signals to its threads
					if write {
						n, err = unix.Pwrite(fd, b, int64(i*size))
					} else {
						clear(b)
						n, err = unix.Pread(fd, b, int64(i*size))
					}
				}
				if n != size || err != nil || !bytes.Equal(b, record(i)) {
					t.Errorf("write %v, record %d: %d bytes, %v", write, i, n, err)
				}
			})
		}
		if !write {
			testenv.Await(t, "all requests wait", func() bool { return f.waiting() == programs })
			testenv.Await(t, "waiting requests need no loops", func() bool { return c.Loops() < 20 })
		}
		var st unix.Stat_t
		if err := unix.Stat(path, &st); err != nil {
			t.Error(err)
		}
		ended := make(chan struct{})
		go func() { wg.Wait(); close(ended) }()
		testenv.Await(t, "all requests end", func() bool { // the kernel sends one WRITE after the other
			f.endAll()
			select {
			case <-ended:
				return true
			default:
				return false
			}
		})
	}
	if all := f.stats.Operations(); all["offline"].Read != programs*size || all["offline"].Written != programs*size ||
		all["read"].Count() != 0 {
		t.Errorf("deferred requests must count once, as offline: %+v", all)
	}
	unmount(t, c, served, false)
}

// TestDeferredEnds: a program that waits for a deferred request can be killed, and an unmount by
// force ends all.
func TestDeferredEnds(t *testing.T) { overBoth(t, testDeferredEnds) }

func testDeferredEnds(t *testing.T, over fuseconn.Transport) {
	const programs = 20
	f, path, c, served := mountLate(t, over)
	var cmds []*exec.Cmd
	for range programs {
		cmd := exec.Command("head", "-c1", path)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		cmds = append(cmds, cmd)
	}
	testenv.Await(t, "all requests wait", func() bool { return f.waiting() == programs })
	kill := func(cmds []*exec.Cmd, signal func(*exec.Cmd) error) {
		ended := make(chan error, len(cmds))
		for _, cmd := range cmds {
			if err := signal(cmd); err != nil {
				t.Error(err)
			}
			go func() { ended <- cmd.Wait() }()
		}
		for range cmds {
			select {
			case err := <-ended:
				if err == nil {
					t.Error("the read succeeded")
				}
			case <-time.After(testenv.Patience):
				t.Fatal("a program does not end")
			}
		}
	}
	kill(cmds[:programs/2], func(cmd *exec.Cmd) error { return cmd.Process.Kill() })
	testenv.Await(t, "their requests end", func() bool { return f.waiting() == programs/2 })
	unmount(t, c, served, true)
	kill(cmds[programs/2:], func(*exec.Cmd) error { return nil })
}
