// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/block"
	"scoutfs/format"
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

const (
	directThreads = 8
	directBlock   = 4096
)

// directLoad is threads that each write growing numbers to one block of the file f, and read them
// back, with O_DIRECT.
type directLoad struct {
	v       *Volume
	written [directThreads]atomic.Uint64 // the last number whose write has returned
	errs    [directThreads]error
	stopped atomic.Bool
	threads sync.WaitGroup
}

func startDirectLoad(v *Volume) *directLoad {
	if !strings.Contains(v.Log(), "requests come over io_uring") {
		v.T.Skip("this kernel has no FUSE over io_uring")
	}
	v.Sh(fmt.Sprintf("head -c %d /dev/zero > f; sync .", directThreads*directBlock))
	l := &directLoad{v: v}
	for i := range directThreads {
		l.threads.Go(func() { l.errs[i] = l.run(i) })
	}
	v.T.Cleanup(func() { l.stopped.Store(true) })
	l.awaitPipeline()
	return l
}

func (l *directLoad) run(i int) error {
	fd, err := unix.Open(l.v.On("f"), unix.O_RDWR|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	out, in := make([]byte, directBlock), make([]byte, directBlock)
	for n := uint64(1); !l.stopped.Load(); n++ {
		binary.LittleEndian.PutUint64(out, n)
		out[directBlock-1] = byte(i)
		if _, err := unix.Pwrite(fd, out, int64(i)*directBlock); err != nil {
			return err
		}
		l.written[i].Store(n)
		if _, err := unix.Pread(fd, in, int64(i)*directBlock); err != nil {
			return err
		}
		if !bytes.Equal(in, out) {
			return fmt.Errorf("block %d has %d after a write of %d", i, binary.LittleEndian.Uint64(in), n)
		}
	}
	return nil
}

// awaitPipeline waits until the load has gone through pipelines for a while.
func (l *directLoad) awaitPipeline() {
	l.v.T.Helper()
	goal := l.v.Counters("data_pipelined")[0] + 500
	testenv.Await(l.v.T, "requests go through a pipeline", func() bool {
		return l.v.Counters("data_pipelined")[0] > goal
	})
}

func (l *directLoad) stop() error {
	l.stopped.Store(true)
	l.threads.Wait()
	return errors.Join(l.errs[:]...)
}

// verify reads the file through the pages of a mount. It must have all writes that have returned.
func (l *directLoad) verify(v *Volume) {
	v.T.Helper()
	var want [directThreads]uint64
	for i := range want {
		want[i] = l.written[i].Load()
	}
	b, err := os.ReadFile(v.On("f"))
	if err != nil {
		v.T.Fatal(err)
	}
	for i := range want {
		if got := binary.LittleEndian.Uint64(b[i*directBlock:]); got < want[i] {
			v.T.Errorf("block %d has %d after a write of %d", i, got, want[i])
		}
	}
}

// Pages of the same mount and of another one show what a pipeline has written.
func TestPipelineIsCoherent(t *testing.T) {
	nodes := FormatCluster(t, 2, "127.0.0")
	meta, data := nodes[0].Meta, nodes[0].Data
	nodes[0].Attach() // not all file systems take operations without blocking
	nodes[1].Meta, nodes[1].Data = nodes[0].Meta, nodes[0].Data
	t.Cleanup(func() {
		EndAll(nodes)
		for _, v := range nodes {
			v.Meta, v.Data = meta, data
		}
	})
	MountAll(nodes)
	l := startDirectLoad(nodes[0])
	for round := range 6 {
		for range 5 {
			l.verify(nodes[round%2])
		}
		l.awaitPipeline()
	}
	NoError(t, "load", l.stop())
	l.verify(nodes[0])
	l.verify(nodes[1])
}

// routedData mounts a volume whose data device is a loop device over a route.
func routedData(t *testing.T, options ...string) (*Volume, *Route) {
	v := NewVolume(t)
	v.Options = strings.Join(options, ",")
	meta, data := v.Meta, v.Data
	r := NewRoute(t, v)
	t.Cleanup(func() {
		v.Meta, v.Data = meta, data
		r.Unmount()
	})
	v.Meta = meta
	v.Attach()
	t.Cleanup(func() {
		r.Release()
		v.End()
	})
	return v.Mount(), r
}

// hang makes the data device hang, and waits until it has a request of the load.
func (l *directLoad) hang(r *Route) {
	r.Hang()
	testenv.Await(l.v.T, "the device has requests", l.isInFlight)
}

func (l *directLoad) isInFlight() bool {
	b, err := os.ReadFile("/sys/block/" + strings.TrimPrefix(l.v.Data, "/dev/") + "/inflight")
	return err == nil && strings.Trim(string(b), " 0\n") != ""
}

// While the device hangs, other requests of all CPUs are served. When it fails, programs get EIO.
func TestPipelineDeviceHangsAndFails(t *testing.T) { deviceHangsAndFails(t) }

func deviceHangsAndFails(t *testing.T, options ...string) {
	v, r := routedData(t, options...)
	v.Sh("touch empty")
	l := startDirectLoad(v)
	l.hang(r)
	for cpu := range runtime.NumCPU() { // no child process: its close of f may wait for the writes
		var wg sync.WaitGroup
		wg.Go(func() {
			runtime.LockOSThread() // the thread ends with the goroutine
			var set unix.CPUSet
			set.Set(cpu)
			err := unix.SchedSetaffinity(0, &set)
			for i := 0; i < 20 && err == nil; i++ {
				_, err = os.ReadFile(v.On("empty"))
			}
			if err != nil {
				t.Error(err)
			}
		})
		Within(t, []*Volume{v}, Limit, wg.Wait)
	}
	r.Release()
	l.awaitPipeline()
	r.SwitchOff()
	l.threads.Wait()
	for i, err := range l.errs {
		if err != unix.EIO {
			t.Errorf("thread %d on a failed device: %v", i, err)
		}
	}
	v.Kill()
	r.Mu.Lock()
	r.Off = false
	r.Mu.Unlock()
	l.verify(v.Mount())
}

// A daemon is killed while the device hangs. Its lock, whose end proves its death, lasts as long as
// its writes can arrive.
func TestPipelineKilled(t *testing.T) {
	v, r := routedData(t)
	dev, err := block.Open(v.Data, block.OpenOptions{ReadOnly: true, NoRing: true})
	if err != nil {
		t.Fatal(err)
	}
	defer dev.Close()
	var rid format.Rid
	_, err = fmt.Sscanf(v.Sh("cat "+v.Status("rid")), "%x", &rid)
	NoError(t, "rid", err)
	isLocked := func() bool {
		held, err := dev.TestRid(rid)
		NoError(t, "test lock", err)
		return held
	}
	l := startDirectLoad(v)
	l.hang(r)
	time.Sleep(200 * time.Millisecond) // requests that had passed the route end, and the next ones hang
	pid := v.PID()
	NoError(t, "kill", unix.Kill(pid, unix.SIGKILL))
	time.Sleep(500 * time.Millisecond)
	if !isLocked() && l.isInFlight() {
		t.Error("the lock has ended while the device has requests")
	}
	r.Release()
	testenv.Await(t, "the daemon exits", func() bool { return !isLocked() && unix.Kill(pid, 0) != nil })
	l.threads.Wait()
	l.verify(v.Mount())
}
