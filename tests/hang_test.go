// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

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

// route is a host's path to the devices, which can hang: a FUSE file system that forwards all
// requests to the device files. Requests that hang are uninterruptible for the kernel, as with a
// lost disk.
type route struct {
	t   *testing.T
	dir string
	srv *fuse.Server

	mu   sync.Mutex
	hung chan struct{} // closed when the path works again; nil while it does
	off  bool          // the host was switched off: no request reaches the devices any more

	// losesCache makes the writes of file data leave deletedText, until the next flush after them
	// has failed.
	losesCache atomic.Bool
	hasLost    atomic.Bool
	fault      atomic.Pointer[routeFault] // nil: a hang hits all requests
}

const deletedText = "deleted"

// newRoute moves a node to a path of its own.
func newRoute(t *testing.T, v *volume) *route {
	t.Helper()
	p := &route{t: t, dir: openDir(t)}
	root := &fs.Inode{}
	files := map[string]string{"meta": v.meta, "data": v.data}
	srv, err := fs.Mount(p.dir, root, &fs.Options{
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
	v.meta, v.data = filepath.Join(p.dir, "meta"), filepath.Join(p.dir, "data")
	p.srv = srv
	return p
}

// mountOverRoute mounts a new volume of one node through a route.
func mountOverRoute(t *testing.T) (*volume, *route) {
	t.Helper()
	v := newVolume(t)
	meta, data := v.meta, v.data
	r := newRoute(t, v)
	t.Cleanup(func() {
		r.release()
		v.end()
		v.meta, v.data = meta, data
		r.unmount()
	})
	return v.mount(), r
}

// unmount ends the route, which nothing uses any more.
func (p *route) unmount() {
	var err error
	for range 100 {
		if err = p.srv.Unmount(); err == nil {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	p.t.Error("route: ", err)
}

// hang makes all later requests wait.
func (p *route) hang() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hung == nil {
		p.hung = make(chan struct{})
	}
}

func (p *route) release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hung != nil {
		close(p.hung)
		p.hung = nil
	}
}

// switchOff closes the path for good.
func (p *route) switchOff() {
	p.mu.Lock()
	p.off = true
	p.mu.Unlock()
	p.release()
}

// routeFault limits a hang to some requests, or makes them fail instead.
type routeFault struct {
	device string // meta or data
	kind   string // all, reads, writes or flushes
	fails  bool
}

// pass decides about a request of a kind.
func (f *routeFile) pass(kind string) syscall.Errno {
	p := f.p
	p.mu.Lock()
	hung := p.hung
	p.mu.Unlock()
	if fault := p.fault.Load(); fault != nil && hung != nil {
		if name, _ := f.Parent(); name != fault.device || fault.kind != "all" && fault.kind != kind {
			hung = nil
		} else if fault.fails {
			return syscall.EIO
		}
	}
	if hung != nil {
		<-hung
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.off {
		return syscall.EIO
	}
	return 0
}

// routeFile is a device at the end of a path.
type routeFile struct {
	fs.Inode
	p *route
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
	if isFileData && f.p.losesCache.Load() {
		b = []byte(strings.Repeat(deletedText+"\n", len(b))[:len(b)])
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
		f.p.losesCache.Store(false)
		return syscall.EIO
	}
	return fs.ToErrno(syscall.Fdatasync(int(f.f.Fd())))
}

// hangingHosts are hosts whose paths to the devices can hang. Their fence agent switches a host
// off.
type hangingHosts struct {
	*hosts
	routes map[*volume]*route
}

func newHangingHosts(t *testing.T, n int, options string) *hangingHosts {
	t.Helper()
	nodes := formatCluster(t, n, "127.0.0")
	meta, data := nodes[0].meta, nodes[0].data
	h := &hangingHosts{hosts: &hosts{t: t, dir: hostsDir(t), nodes: nodes}, routes: map[*volume]*route{}}
	for i, v := range nodes {
		h.move(v, fmt.Sprint("host", i))
		v.options = options
		h.routes[v] = newRoute(t, v)
	}
	h.fenced(`touch DIR/off.$SCOUTFS_FENCED_REQ_RID; until [ -e DIR/done.$SCOUTFS_FENCED_REQ_RID ]; do sleep 0.1; done`)
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() { h.switchLoop(stop) })
	t.Cleanup(func() { // runs before all other cleanups
		for _, r := range h.routes {
			r.release()
		}
		endAll(nodes)
		close(stop)
		wg.Wait()
		for v, r := range h.routes {
			v.meta, v.data = meta, data
			r.unmount()
		}
	})
	mountAll(nodes)
	return h
}

// switchLoop executes the requests of the agent.
func (h *hangingHosts) switchLoop(stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case <-time.After(100 * time.Millisecond):
		}
		asked, _ := filepath.Glob(filepath.Join(h.dir, "off.*"))
		for _, file := range asked {
			rid := strings.TrimPrefix(filepath.Ext(file), ".")
			for _, v := range h.nodes {
				entries, _ := filepath.Glob(filepath.Join(v.run, "*", rid))
				if pid := v.pid(); len(entries) > 0 && pid != 0 {
					h.t.Logf("switching off the host of slot %d", v.slot)
					h.routes[v].switchOff()
					_ = syscall.Kill(pid, syscall.SIGKILL)
					for syscall.Kill(pid, 0) == nil {
						time.Sleep(10 * time.Millisecond)
					}
				}
			}
			_ = os.Remove(file)
			_ = os.WriteFile(filepath.Join(h.dir, "done."+rid), nil, 0o644)
		}
	}
}

// quorumStatus is the output of the command on the host of a node. It must end soon.
func (v *volume) quorumStatus(path string) string {
	v.t.Helper()
	out, err := command(time.Minute, bin, "quorum-status", "--run-dir="+v.run, "-p", path)
	if errors.Is(err, context.DeadlineExceeded) || strings.Contains(fmt.Sprint(err), "no end within") {
		v.t.Errorf("quorum-status of slot %d: %v", v.slot, err)
	}
	return out
}

// The devices of a mount hang while another mount waits for its lock: the log and the status of
// the leader name the mount, and it is fenced. Its own host reports which device hangs.
func TestHungDevices(t *testing.T) {
	shortenTimeouts(t)
	h := newHangingHosts(t, 3, quickDeath+",lock_revoke_timeout_ms=20000")
	l := leader(t, h.nodes)
	rest := others(h.nodes, l)
	x, waits := rest[0], rest[1]
	x.sh("echo kept > f; sync .; echo lost > g")
	h.routes[x].hang()
	done := make(chan string, 1)
	go func() {
		out, err := waits.trySh("cat f; ls")
		done <- fmt.Sprint(out, err)
	}()
	testenv.Await(t, "the leader names the mount", func() bool {
		return strings.Contains(l.quorumStatus(l.mnt), "does not give back") && strings.Contains(l.log(),
			"does not give back a lock")
	})
	testenv.Await(t, "its host names the device", func() bool {
		return strings.Contains(x.quorumStatus(x.mnt), x.meta+" has completed no requests") ||
			strings.Contains(x.quorumStatus(x.mnt), x.data+" has completed no requests")
	})
	select {
	case out := <-done:
		if !strings.HasPrefix(out, "kept\nf\n") {
			t.Errorf("the waiting mount sees %q", out)
		}
	case <-time.After(fenceLimit):
		t.Errorf("another mount still waits for the lock; the leader says\n%s", l.quorumStatus(l.mnt))
	}
}

// The devices of the leader hang: another member leads, and fences it.
func TestHungLeader(t *testing.T) {
	shortenTimeouts(t)
	h := newHangingHosts(t, 3, quickDeath)
	l := leader(t, h.nodes)
	rest := others(h.nodes, l)
	rest[0].sh("echo kept > f; sync f")
	h.routes[l].hang()
	within(t, rest, fenceLimit, func() {
		rest[0].sh("echo more > g; sync g")
		rest[1].sh("cat f g")
	})
	if next := leader(t, rest); next == l {
		t.Error("the old leader leads")
	}
	if log := l.log(); !strings.Contains(log, "another member has to lead") {
		t.Errorf("the leader did not step down:\n%s", log)
	}
}

// A device hangs permanently: all commands end, with the reason. When it answers again the volume
// can be mounted.
func TestCommandsEndOnHungDevice(t *testing.T) {
	v, r := mountOverRoute(t)
	v.sh("echo kept > f; sync f; echo lost > g")
	r.hang()
	pid := v.pid()
	if out := v.quorumStatus(v.meta); !strings.Contains(out, v.meta+"' does not answer") {
		t.Errorf("quorum-status of the device: %q", out)
	}
	began := time.Now()
	out, err := command(time.Minute, bin, "umount", "-f", v.mnt)
	if err == nil || !strings.Contains(out, "does not answer") {
		t.Errorf("forced unmount: %v %s", err, out)
	}
	t.Logf("forced unmount took %v: %s", time.Since(began), out)
	if _, err := os.Stat(v.on("f")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the mount point after a forced unmount: %v", err)
	}
	r.release()
	for syscall.Kill(pid, 0) == nil {
		time.Sleep(10 * time.Millisecond)
	}
	v.mount()
	v.sh("[ $(cat f) = kept ]")
}
