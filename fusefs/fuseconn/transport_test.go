// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/fusefs/fuseconn"
	"scoutfs/tests/rig/testenv"
)

// Ioctl answers with its input backwards.
func (o *oneFile) Ioctl(_ <-chan struct{}, _ *fuse.IoctlIn, in []byte, out *fuse.IoctlOut, reply []byte) fuse.Status {
	for i := range reply {
		reply[i] = in[len(in)-1-i]
	}
	return fuse.OK
}

func (o *oneFile) SetXAttr(_ <-chan struct{}, _ *fuse.SetXAttrIn, _ string, value []byte) fuse.Status {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.data = bytes.Clone(value)
	return fuse.OK
}

// firstCPU is the set of the first CPU on which this process may run.
var firstCPU = func() (one unix.CPUSet) {
	var all unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil {
		panic(err)
	}
	cpu := 0
	for !all.IsSet(cpu) {
		cpu++
	}
	one.Set(cpu)
	return one
}()

// onFirstCPU runs fn on a thread of its own on that CPU.
func onFirstCPU(fn func()) {
	runtime.LockOSThread() // the thread ends with its goroutine
	if err := unix.SchedSetaffinity(0, &firstCPU); err != nil {
		panic(err)
	}
	fn()
}

func unmount(t *testing.T, c *fuseconn.Conn, served chan error, force bool) {
	t.Helper()
	if err := c.Unmount(force, force); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-served:
		if err != nil {
			t.Errorf("Serve: %v", err)
		}
	case <-time.After(testenv.Patience):
		t.Fatal("Serve does not end")
	}
}

// The kernel queues the requests of one CPU: however many of them block at
// once, those behind them are served. Afterwards most of what that took is given back.
func TestBlockedRequestsOfOneCPU(t *testing.T) { overBoth(t, testBlockedRequestsOfOneCPU) }

func testBlockedRequestsOfOneCPU(t *testing.T, over fuseconn.Transport) {
	for _, threads := range testenv.Size([]int32{1000, 3}, []int32{3}) {
		defer fuseconn.SetMaxThreads(fuseconn.SetMaxThreads(threads))
		const readers = 150
		fs := &oneFile{block: make(chan struct{}), waiting: make(chan struct{}, readers), deaf: true}
		dir, c, served := mount(t, fs, over)
		path := filepath.Join(dir, "f")
		for range testenv.Size(2, 1) {
			var wg sync.WaitGroup
			for range readers {
				wg.Go(func() {
					onFirstCPU(func() {
						if err := readSome(path); err != nil {
							t.Error(err)
						}
					})
				})
			}
			for range readers {
				<-fs.waiting
			}
			wg.Go(func() {
				onFirstCPU(func() {
					if _, err := os.Stat(path); err != nil {
						t.Errorf("stat while %d reads wait: %v", readers, err)
					}
				})
			})
			fs.mu.Lock()
			close(fs.block)
			fs.block = make(chan struct{})
			fs.mu.Unlock()
			wg.Wait()
			testenv.Await(t, "idle loops end", func() bool { return c.Loops() < 20 })
		}
		unmount(t, c, served, false)
	}
}

// Readers whose number is constant need no new workers, although that of their requests under way
// changes all the time.
func TestSteadyLoadStartsNoWorkers(t *testing.T) {
	overBoth(t, func(t *testing.T, over fuseconn.Transport) {
		const readers = 16
		rounds := testenv.Size(500, 100)
		fs := &oneFile{data: make([]byte, 4096), pause: 100 * time.Microsecond}
		dir, c, served := mount(t, fs, over)
		var wg sync.WaitGroup
		for range readers {
			wg.Go(func() {
				// os.Open would have the runtime poll our own mount
				fd, err := unix.Open(filepath.Join(dir, "f"), unix.O_RDONLY, 0)
				if err != nil {
					t.Error(err)
					return
				}
				defer unix.Close(fd)
				buf := make([]byte, 4096)
				for range rounds {
					if _, err := unix.Pread(fd, buf, 0); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		wg.Wait()
		// A queue has a worker for each request and an idle one; the first one is replaced. The
		// scheduler may move the readers to other CPUs.
		if n, most := c.Started(), uint64(2*runtime.NumCPU()*(readers+2)); n > most {
			t.Errorf("%d reads started %d workers, expected at most %d", readers*rounds, n, most)
		}
		unmount(t, c, served, false)
	})
}

// A process whose request waits for ever ends when it is killed, at whatever
// moment, and so does the request.
func TestKilledProcess(t *testing.T) { overBoth(t, testKilledProcess) }

func testKilledProcess(t *testing.T, over fuseconn.Transport) {
	fs := &oneFile{block: make(chan struct{}), waiting: make(chan struct{}, 1000)}
	dir, c, served := mount(t, fs, over)
	rng := testenv.Rand(t)
	for i := range testenv.Size(100, 12) {
		cmd := exec.Command("head", "-c1", filepath.Join(dir, "f"))
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		if i%2 == 0 {
			<-fs.waiting
		} else {
			time.Sleep(time.Duration(rng.IntN(2000)) * time.Microsecond)
		}
		sig := []os.Signal{unix.SIGKILL, unix.SIGTERM}[i/2%2]
		if err := cmd.Process.Signal(sig); err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() { ended <- cmd.Wait() }()
		select {
		case err := <-ended:
			if err == nil {
				t.Error("the read succeeded")
			}
		case <-time.After(testenv.Patience):
			t.Fatalf("process %d outlives signal %v", i, sig)
		}
	}
	testenv.Await(t, "all requests end", func() bool { return c.Busy() == 0 })
	unmount(t, c, served, false)
}

// A forced unmount ends with any number of requests that wait for ever.
func TestForcedUnmountOfMany(t *testing.T) { overBoth(t, testForcedUnmountOfMany) }

func testForcedUnmountOfMany(t *testing.T, over fuseconn.Transport) {
	const readers = 50
	fs := &oneFile{block: make(chan struct{}), waiting: make(chan struct{}, 2*readers)}
	dir, c, served := mount(t, fs, over)
	var wg sync.WaitGroup
	for range readers {
		wg.Go(func() {
			if err := readSome(filepath.Join(dir, "f")); err == nil {
				t.Error("a read survived a forced unmount")
			}
		})
	}
	for range readers {
		<-fs.waiting
	}
	unmount(t, c, served, true)
	wg.Wait()
}

// Input and output of a request do not share memory, whatever the transport does.
func TestInputAndOutput(t *testing.T) { overBoth(t, testInputAndOutput) }

func testInputAndOutput(t *testing.T, over fuseconn.Transport) {
	fs := &oneFile{}
	dir, c, served := mount(t, fs, over)
	path := filepath.Join(dir, "f")
	fd, err := unix.Open(path, unix.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	const size = 16000
	buf, want := make([]byte, size), make([]byte, size)
	for i := range buf {
		buf[i] = byte(i * 7 >> 3)
		want[size-1-i] = buf[i]
	}
	const readWrite = 3 << 30
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), readWrite|size<<16|'s'<<8|1,
		uintptr(unsafe.Pointer(&buf[0]))); errno != 0 {
		t.Fatal(errno)
	}
	if !bytes.Equal(buf, want) {
		t.Error("ioctl: the output is not the input backwards")
	}
	value := bytes.Repeat([]byte("value..."), 8192) // the longest
	if err := unix.Setxattr(path, "user.x", value, 0); err != nil {
		t.Fatal(err)
	}
	fs.mu.Lock()
	same := bytes.Equal(fs.data, value)
	fs.mu.Unlock()
	if !same {
		t.Error("setxattr: another value arrived")
	}
	unix.Close(fd)
	unmount(t, c, served, false)
}

// No thread keeps waiting for a server that was killed.
func TestKilledServer(t *testing.T) { overBoth(t, testKilledServer) }

func testKilledServer(t *testing.T, over fuseconn.Transport) {
	dir := t.TempDir()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), serverEnv+"="+dir, fmt.Sprintf("%s_TRANSPORT=%s", serverEnv, &over))
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer cmd.Wait() // otherwise its SIGCHLD could interrupt a call of the next test
	defer unix.Unmount(dir, unix.MNT_FORCE|unix.MNT_DETACH)
	defer cmd.Process.Kill()
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	read := make(chan error, 10)
	for range cap(read) {
		go func() { read <- readSome(filepath.Join(dir, "f")) }()
	}
	for range cap(read) { // each says that it waits
		if _, err := out.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
	}
	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	for range cap(read) {
		select {
		case err := <-read:
			if err == nil {
				t.Error("a read succeeded without server")
			}
		case <-time.After(testenv.Patience):
			t.Fatal("a read outlives the server")
		}
	}
	if err := unix.Stat(filepath.Join(dir, "f"), new(unix.Stat_t)); !errors.Is(err, unix.ENOTCONN) {
		t.Errorf("stat without server: %v", err)
	}
}

const serverEnv = "FUSECONN_TEST_SERVER"

// serveUntilKilled is the server of TestKilledServer. It writes a byte to standard output when it
// is ready, and when a READ starts to wait.
func serveUntilKilled(dir string) error {
	var over fuseconn.Transport
	if err := over.Set(os.Getenv(serverEnv + "_TRANSPORT")); err != nil {
		return err
	}
	fs := &oneFile{
		RawFileSystem: fuse.NewDefaultRawFileSystem(), block: make(chan struct{}),
		waiting: make(chan struct{}), deaf: true,
	}
	c, err := fuseconn.Mount(dir, fuseconn.Options{Transport: over})
	if err != nil {
		return err
	}
	go func() {
		for {
			fmt.Print("r")
			<-fs.waiting
		}
	}()
	return c.Serve(fuse.NewProtocolServer(fs, &fuse.MountOptions{MaxWrite: fuseconn.MaxWrite}))
}
