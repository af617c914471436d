// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

// String names the fault in the name of a test.
func (f RouteFault) String() string {
	if f.Fails {
		return f.Device + "-" + f.Kind + "-fail"
	}
	return f.Device + "-" + f.Kind + "-hang"
}

// Loops makes the volume's devices loop devices over its files, until the test ends.
func (v *Volume) Loops() {
	v.T.Helper()
	v.Attach()
	v.T.Cleanup(v.Cleanup) // before the devices go
}

// Attach is loops for a mount that the caller ends itself.
func (v *Volume) Attach() {
	v.T.Helper()
	for _, p := range []*string{&v.Meta, &v.Data} {
		out, err := Command(Limit, "losetup", "--direct-io=on", "--show", "-f", *p)
		if err != nil {
			v.T.Fatalf("losetup: %v %s", err, out)
		}
		*p = strings.TrimSpace(out)
		dev := *p
		if out, err := Command(Limit, "blockdev", "--setrw", dev); err != nil { // the kernel keeps the previous state
			v.T.Fatalf("blockdev: %v %s", err, out)
		}
		v.T.Cleanup(func() {
			_, _ = Command(Limit, "losetup", "-d", dev)
			*p = "" // another test may get the device before the last cleanup of this volume
		})
	}
}

// LoopVolume is a formatted volume on loop devices.
func LoopVolume(t *testing.T) *Volume {
	t.Helper()
	v := Unformatted(t)
	v.Loops()
	v.Must("mkfs", "-A", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.Port), v.Meta, v.Data)
	return v
}

// Running reports whether a process exists and has not ended.
func Running(pid int) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return false
	}
	state := b[strings.LastIndexByte(string(b), ')')+2]
	return state != 'Z' && state != 'X'
}

// WaitGone waits until a daemon has exited. what names the cause.
func WaitGone(t *testing.T, pid int, what string) {
	t.Helper()
	testenv.Await(t, "the daemon exits after "+what, func() bool { return !Running(pid) })
}

// Route is a host's path to the devices, which can hang: a FUSE file system that forwards all
// requests to the device files. Requests that hang are uninterruptible for the kernel, as with a
// lost disk.
type Route struct {
	t   *testing.T
	Dir string
	srv *fuse.Server

	Mu   sync.Mutex
	hung chan struct{} // closed when the path works again; nil while it does
	Off  bool          // the host was switched off: no request reaches the devices any more

	// losesCache makes the writes of file data leave deletedText, until the next flush after them
	// has failed.
	LosesCache atomic.Bool
	hasLost    atomic.Bool
	Fault      atomic.Pointer[RouteFault] // nil: a hang hits all requests
}

const DeletedText = "deleted"

// NewRoute moves a node to a path of its own.
func NewRoute(t *testing.T, v *Volume) *Route {
	t.Helper()
	p := &Route{t: t, Dir: OpenDir(t)}
	root := &fs.Inode{}
	files := map[string]string{"meta": v.Meta, "data": v.Data}
	srv, err := fs.Mount(p.Dir, root, &fs.Options{
		MountOptions: fuse.MountOptions{AllowOther: true, DirectMount: true, MaxWrite: 1 << 20, Name: "path"},
		OnAdd: func(ctx context.Context) {
			for name, to := range files {
				f, err := os.OpenFile(to, os.O_RDWR, 0)
				if err != nil {
					t.Error(err)
					return
				}
				t.Cleanup(func() { f.Close() })
				root.AddChild(name, root.NewPersistentInode(ctx, &routeFile{p: p, f: f}, fs.StableAttr{}), true)
			}
		},
	})
	if err != nil {
		t.Fatal("route: ", err)
	}
	v.Meta, v.Data = filepath.Join(p.Dir, "meta"), filepath.Join(p.Dir, "data")
	p.srv = srv
	return p
}

// MountOverRoute mounts a new volume of one node through a route.
func MountOverRoute(t *testing.T) (*Volume, *Route) {
	t.Helper()
	v := NewVolume(t)
	meta, data := v.Meta, v.Data
	r := NewRoute(t, v)
	t.Cleanup(func() {
		r.Release()
		v.End()
		v.Meta, v.Data = meta, data
		r.Unmount()
	})
	return v.Mount(), r
}

// Unmount ends the route, which nothing uses any more.
func (p *Route) Unmount() {
	var err error
	for range 100 {
		if err = p.srv.Unmount(); err == nil {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	p.t.Error("route: ", err)
}

// Hang makes all later requests wait.
func (p *Route) Hang() {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	if p.hung == nil {
		p.hung = make(chan struct{})
	}
}

// Release lets the requests go on that hang.
func (p *Route) Release() {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	if p.hung != nil {
		close(p.hung)
		p.hung = nil
	}
}

// SwitchOff closes the path for good.
func (p *Route) SwitchOff() {
	p.Mu.Lock()
	p.Off = true
	p.Mu.Unlock()
	p.Release()
}

// RouteFault limits a hang to some requests, or makes them fail instead.
type RouteFault struct {
	Device string // meta or data
	Kind   string // all, reads, writes or flushes
	Fails  bool
}

// pass decides about a request of a kind.
func (f *routeFile) pass(kind string) syscall.Errno {
	p := f.p
	p.Mu.Lock()
	hung := p.hung
	p.Mu.Unlock()
	if fault := p.Fault.Load(); fault != nil && hung != nil {
		if name, _ := f.Parent(); name != fault.Device || fault.Kind != "all" && fault.Kind != kind {
			hung = nil
		} else if fault.Fails {
			return syscall.EIO
		}
	}
	if hung != nil {
		<-hung
	}
	p.Mu.Lock()
	defer p.Mu.Unlock()
	if p.Off {
		return syscall.EIO
	}
	return 0
}

// routeFile is a device at the end of a path.
type routeFile struct {
	fs.Inode
	p *Route
	f *os.File
}

func (f *routeFile) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	var st syscall.Stat_t
	err := syscall.Fstat(int(f.f.Fd()), &st)
	out.FromStat(&st)
	return fs.ToErrno(err)
}

func (f *routeFile) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO, 0
}

func (f *routeFile) Read(_ context.Context, _ fs.FileHandle, b []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	if e := f.pass("reads"); e != 0 {
		return nil, e
	}
	n, err := syscall.Pread(int(f.f.Fd()), b, off)
	return fuse.ReadResultData(b[:max(n, 0)]), fs.ToErrno(err)
}

func (f *routeFile) Write(_ context.Context, _ fs.FileHandle, b []byte, off int64) (uint32, syscall.Errno) {
	if e := f.pass("writes"); e != 0 {
		return 0, e
	}
	name, _ := f.Parent()
	isFileData := name == "data" && off >= int64(format.FirstDataBlkno)<<format.SmallShift
	if isFileData && f.p.LosesCache.Load() {
		b = []byte(strings.Repeat(DeletedText+"\n", len(b))[:len(b)])
		f.p.hasLost.Store(true)
	}
	n, err := syscall.Pwrite(int(f.f.Fd()), b, off)
	return uint32(max(n, 0)), fs.ToErrno(err)
}

func (f *routeFile) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	if e := f.pass("flushes"); e != 0 {
		return e
	}
	if name, _ := f.Parent(); name == "data" && f.p.hasLost.Swap(false) {
		f.p.LosesCache.Store(false)
		return syscall.EIO
	}
	return fs.ToErrno(syscall.Fdatasync(int(f.f.Fd())))
}

// HangingHosts are hosts whose paths to the devices can hang. Their fence agent switches a host
// off.
type HangingHosts struct {
	*Hosts
	Routes map[*Volume]*Route
}

// NewHangingHosts makes a cluster of n hosts, each with a route of its own.
func NewHangingHosts(t *testing.T, n int, options string) *HangingHosts {
	t.Helper()
	nodes := FormatCluster(t, n, "127.0.0")
	meta, data := nodes[0].Meta, nodes[0].Data
	h := &HangingHosts{Hosts: &Hosts{T: t, Dir: HostsDir(t), Nodes: nodes}, Routes: map[*Volume]*Route{}}
	for i, v := range nodes {
		h.Move(v, fmt.Sprint("host", i))
		v.Options = options
		h.Routes[v] = NewRoute(t, v)
	}
	h.Fenced(`touch DIR/off.$SCOUTFS_FENCED_REQ_RID; until [ -e DIR/done.$SCOUTFS_FENCED_REQ_RID ]; do sleep 0.1; done`)
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() { h.switchLoop(stop) })
	t.Cleanup(func() { // runs before all other cleanups
		for _, r := range h.Routes {
			r.Release()
		}
		EndAll(nodes)
		close(stop)
		wg.Wait()
		for v, r := range h.Routes {
			v.Meta, v.Data = meta, data
			r.Unmount()
		}
	})
	MountAll(nodes)
	return h
}

// switchLoop executes the requests of the agent.
func (h *HangingHosts) switchLoop(stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case <-time.After(100 * time.Millisecond):
		}
		asked, _ := filepath.Glob(filepath.Join(h.Dir, "off.*"))
		for _, file := range asked {
			rid := strings.TrimPrefix(filepath.Ext(file), ".")
			for _, v := range h.Nodes {
				entries, _ := filepath.Glob(filepath.Join(v.Run, "*", rid))
				if pid := v.PID(); len(entries) > 0 && pid != 0 {
					h.T.Logf("switching off the host of slot %d", v.Slot)
					h.Routes[v].SwitchOff()
					_ = syscall.Kill(pid, syscall.SIGKILL)
					for syscall.Kill(pid, 0) == nil {
						time.Sleep(10 * time.Millisecond)
					}
				}
			}
			_ = os.Remove(file)
			_ = os.WriteFile(filepath.Join(h.Dir, "done."+rid), nil, 0o644)
		}
	}
}

// QuorumStatus is the output of the command on the host of a node. It must end soon.
func (v *Volume) QuorumStatus(path string) string {
	v.T.Helper()
	out, err := Command(time.Minute, Bin, "quorum-status", "--run-dir="+v.Run, "-p", path)
	if errors.Is(err, context.DeadlineExceeded) || strings.Contains(fmt.Sprint(err), "no end within") {
		v.T.Errorf("quorum-status of slot %d: %v", v.Slot, err)
	}
	return out
}

// NeedZeroCopy skips a test if the mount has not got zero copy from the kernel.
func (v *Volume) NeedZeroCopy() *Volume {
	v.T.Helper()
	testenv.Await(v.T, "the log tells of zero copy", func() bool {
		return strings.Contains(v.Log(), "zero copy is on") || strings.Contains(v.Log(), "zerocopy has no effect")
	})
	if strings.Contains(v.Log(), "it needs Linux 7.3") {
		v.T.Skip("this kernel has no zero copy for FUSE")
	} else if strings.Contains(v.Log(), "zerocopy has no effect") {
		v.T.Fatal("the mount has no zero copy")
	}
	return v
}

// MountZeroCopy mounts a volume on loop devices, since not all files take operations without
// blocking.
func MountZeroCopy(nodes ...*Volume) *Volume {
	v := nodes[0]
	meta, data := v.Meta, v.Data
	v.Attach()
	v.T.Cleanup(func() {
		EndAll(nodes)
		for _, x := range nodes {
			x.Meta, x.Data = meta, data
		}
	})
	for _, x := range nodes {
		x.Meta, x.Data, x.Options = v.Meta, v.Data, "zerocopy,locks=cluster"
	}
	MountAll(nodes)
	return v.NeedZeroCopy()
}
