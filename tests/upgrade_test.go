// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

func (v *volume) upgrade(args ...string) (string, error) {
	return v.scoutfs(slices.Concat([]string{"upgrade", "--run-dir=" + v.run}, args, []string{v.mnt})...)
}

// upgradeLoad repeats steps that check their own results, and notes how long one took.
type upgradeLoad struct {
	t       *testing.T
	wg      sync.WaitGroup
	stop    atomic.Bool
	longest atomic.Int64 // of the steps on one mount, in nanoseconds
	steps   []*atomic.Int64
}

func (l *upgradeLoad) repeat(name string, timed bool, step func(n uint64) error) {
	count := new(atomic.Int64)
	l.steps = append(l.steps, count)
	l.wg.Go(func() {
		for n := uint64(1); !l.stop.Load(); n++ {
			began := time.Now()
			if err := step(n); err != nil {
				l.t.Errorf("%s, step %d: %v", name, n, err)
				l.stop.Store(true)
			}
			if took := int64(time.Since(began)); timed && took > l.longest.Load() {
				l.longest.Store(took)
			}
			count.Add(1)
			time.Sleep(time.Millisecond)
		}
	})
}

// advance waits until each step has run again.
func (l *upgradeLoad) advance() {
	for _, count := range l.steps {
		for was := count.Load(); count.Load() == was && !l.stop.Load(); {
			time.Sleep(time.Millisecond)
		}
	}
}

func (l *upgradeLoad) open(path string, flags int) *os.File {
	f, err := os.OpenFile(path, flags|os.O_CREATE, 0o600)
	noError(l.t, "open", err)
	l.t.Cleanup(func() { f.Close() })
	return f
}

func (l *upgradeLoad) mapping(fd, size, flags int) []byte {
	mem, err := unix.Mmap(fd, 0, size, unix.PROT_READ|unix.PROT_WRITE, flags)
	noError(l.t, "mmap", err)
	l.t.Cleanup(func() { _ = unix.Munmap(mem) })
	return mem
}

func stamped(n uint64, size int) []byte {
	return bytes.Repeat(binary.LittleEndian.AppendUint64(nil, n), size/8)
}

func hasAt(f *os.File, off int64, want []byte) error {
	got := make([]byte, len(want))
	if _, err := f.ReadAt(got, off); err != nil || bytes.Equal(got, want) {
		return err
	}
	return fmt.Errorf("%s has %x at %d, want %x", f.Name(), got[:8], off, want[:8])
}

// start writes through v and reads through peer, which may be the same mount. Files stay open.
func (l *upgradeLoad) start(v, peer *volume) {
	log, logPeer := l.open(v.on("log"), os.O_WRONLY|os.O_APPEND), l.open(peer.on("log"), os.O_RDONLY)
	l.repeat("append", true, func(n uint64) error {
		_, err := log.Write(stamped(n, 1000))
		if st, serr := log.Stat(); err == nil && (serr != nil || st.Size() != int64(n)*1000) {
			return fmt.Errorf("size after the append: %v, %w", st, serr)
		}
		return errors.Join(err, hasAt(logPeer, int64(n-1)*1000, stamped(n, 1000)))
	})
	file, filePeer := l.open(v.on("file"), os.O_RDWR), l.open(peer.on("file"), os.O_RDONLY)
	l.repeat("write", true, func(n uint64) error {
		_, err := file.WriteAt(stamped(n, 20000), int64(n%50)*10000)
		return errors.Join(err, hasAt(filePeer, int64(n%50)*10000, stamped(n, 20000)))
	})
	direct, buf := l.open(v.on("direct"), os.O_RDWR|unix.O_DIRECT), l.mapping(-1, 8192, unix.MAP_PRIVATE|unix.MAP_ANON)
	l.repeat("direct", true, func(n uint64) error {
		copy(buf, stamped(n, 4096))
		_, werr := direct.WriteAt(buf[:4096], 0)
		_, rerr := direct.ReadAt(buf[4096:], 0)
		if !bytes.Equal(buf[:4096], buf[4096:]) {
			return fmt.Errorf("read other data: %w", errors.Join(werr, rerr))
		}
		return errors.Join(werr, rerr)
	})
	mapped, mappedPeer := l.open(v.on("mapped"), os.O_RDWR), l.open(peer.on("mapped"), os.O_RDONLY)
	noError(l.t, "truncate", mapped.Truncate(64<<10))
	mem := l.mapping(int(mapped.Fd()), 64<<10, unix.MAP_SHARED)
	l.repeat("mapping", true, func(n uint64) error {
		copy(mem[n%16*4096:], stamped(n, 4096))
		if n%4 == 0 {
			if err := unix.Msync(mem, unix.MS_SYNC); err != nil {
				return err
			}
		}
		return hasAt(mappedPeer, int64(n%16*4096), stamped(n, 4096))
	})
	l.repeat("names", true, func(n uint64) error {
		name := fmt.Sprint("name", n)
		err := errors.Join(os.Mkdir(v.on("new"), 0o755), os.Rename(v.on("new"), v.on(name)), os.Remove(peer.on(name)))
		if _, gone := os.Stat(v.on(name)); !errors.Is(gone, os.ErrNotExist) {
			return fmt.Errorf("%s is still there: %w", name, err)
		}
		return err
	})
	rid, err := os.Open(v.status("rid"))
	noError(l.t, "status", err)
	l.t.Cleanup(func() { rid.Close() })
	want, err := os.ReadFile(rid.Name())
	noError(l.t, "status", err)
	l.repeat("status", true, func(uint64) error { return hasAt(rid, 0, want) })
	l.repeat("recall", false, func(n uint64) error { return recallOnce(v, n) })
}

// archived makes a file whose data is released, and returns the function that stages it.
func archived(path string, data []byte) (stage func() error, err error) {
	a := format.IocAttrX{Mask: format.IocAttrDataVersion}
	err = errors.Join(os.WriteFile(path, data, 0o600), withFile(path, unix.O_RDWR, func(fd int) error {
		_, err := ioctl(fd, format.IocGetAttrX, &a)
		if err == nil {
			_, err = ioctl(fd, format.IocRelease, &format.IocReleaseArgs{
				Length: uint64(len(data)), DataVersion: a.DataVersion,
			})
		}
		return err
	}))
	return func() error {
		buf, err := unix.Mmap(-1, 0, len(data), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
		if err != nil {
			return err
		}
		defer func() { _ = unix.Munmap(buf) }()
		args := format.IocStageArgs{
			DataVersion: a.DataVersion, BufPtr: uint64(uintptr(unsafe.Pointer(&buf[0]))),
			Length: int32(copy(buf, data)),
		}
		return withFile(path, unix.O_WRONLY, func(fd int) error {
			_, err := ioctl(fd, format.IocStage, &args)
			return err
		})
	}, err
}

// recallOnce reads a released file, which is staged a little later.
func recallOnce(v *volume, n uint64) error {
	path := v.on(fmt.Sprint("recalled", n))
	stage, err := archived(path, stamped(n, 8192))
	if err != nil {
		return err
	}
	staged := make(chan error, 1)
	time.AfterFunc(30*time.Millisecond, func() { staged <- stage() })
	got, err := os.ReadFile(path)
	if err == nil && !bytes.Equal(got, stamped(n, 8192)) {
		err = errors.New("read other data")
	}
	return errors.Join(err, <-staged, os.Remove(path))
}

// keptState opens what has to outlive all upgrades of v, and returns the function that checks it.
func keptState(l *upgradeLoad, v, peer *volume) (check func()) {
	t, data := l.t, stamped(7, 16384)
	unlinked := l.open(v.on("unlinked"), os.O_RDWR)
	_, err := unlinked.Write(data)
	noError(t, "unlink", errors.Join(err, os.Remove(peer.on("unlinked"))))
	locked := l.open(v.on("locked"), os.O_RDWR)
	noError(t, "flock", unix.Flock(int(locked.Fd()), unix.LOCK_EX))
	noError(t, "option", os.WriteFile(v.status("mount_options/orphan_scan_delay_ms"), []byte("123"), 0))
	noError(t, "data", os.WriteFile(v.on("want"), data, 0o600))
	scripts := map[string]string{ // their working directory is on the mount
		"read":     "cmp read want",
		"appended": "dd if=want of=appended bs=16384 oflag=append conv=notrunc status=none",
		"cut":      "truncate -s 5000 cut",
	}
	var finish []func()
	for name, script := range scripts {
		stage, err := archived(v.on(name), data)
		noError(t, "release", err)
		ended := v.offlineWait(script)
		finish = append(finish, func() {
			select {
			case err := <-ended:
				t.Errorf("%s ended before its data was staged: %v", script, err)
			default:
				if err := stage(); err != nil {
					t.Errorf("stage %s: %v", name, err)
				} else if err := <-ended; err != nil {
					t.Errorf("%s: %v", script, err)
				}
			}
		})
	}
	return func() {
		for _, fn := range finish {
			fn()
		}
		if out, err := peer.trySh("cat want want | cmp - appended; head -c 5000 want | cmp - cut; " +
			"refuses 'failed to get lock' flock --verbose -n " + locked.Name() + " true"); err != nil {
			t.Errorf("results of the waiting programs, and the lock: %v\n%s", err, out)
		}
		if err := hasAt(unlinked, 0, data); err != nil {
			t.Error(err)
		}
		if err := withFile(fmt.Sprint("/proc/self/fd/", unlinked.Fd()), unix.O_RDONLY|unix.O_DIRECT,
			func(fd int) error {
				buf := l.mapping(-1, len(data), unix.MAP_PRIVATE|unix.MAP_ANON)
				if _, err := unix.Read(fd, buf); err != nil || bytes.Equal(buf, data) {
					return err
				}
				return errors.New("other data")
			}); err != nil {
			t.Errorf("the unlinked file on the device: %v", err)
		}
		if got, err := os.ReadFile(v.status("mount_options/orphan_scan_delay_ms")); strings.TrimSpace(
			string(got)) != "123" {
			t.Errorf("the changed option is %q: %v", got, err)
		}
	}
}

// expectNoStalledAppend fails if a revocation or an append has waited until its time limit.
func expectNoStalledAppend(t *testing.T, v *volume) {
	const counter = "kernel_append_call_expired"
	if _, err := os.Stat(v.status("counters/" + counter)); errors.Is(err, os.ErrNotExist) && v.runsOtherProgram() {
		return // the last release does not count them
	}
	if n := v.counter(counter); n != 0 {
		t.Errorf("%s has waited %d times in vain for an append", filepath.Base(v.mnt), n)
	}
}

// runsOtherProgram reports whether the daemon is not the program under test.
func (v *volume) runsOtherProgram() bool {
	_, err := v.trySh(fmt.Sprintf("test /proc/%d/exe -ef %s", v.pid(), bin))
	return err != nil
}

// upgradeUnderLoad upgrades the mounts in turn, while programs work on the first two.
func upgradeUnderLoad(t *testing.T, nodes []*volume, times int) {
	v, peer := nodes[0], nodes[min(1, len(nodes)-1)]
	l := &upgradeLoad{t: t}
	pid, check := v.pid(), keptState(l, v, peer)
	l.start(v, peer)
	var pauses []time.Duration
	within(t, nodes, limit+time.Duration(times)*10*time.Second, func() {
		for i := 0; i < times && !t.Failed(); i++ {
			l.advance()
			l.longest.Store(0)
			expectNoStalledAppend(t, nodes[i%len(nodes)]) // the upgrade resets the counter
			if out, err := nodes[i%len(nodes)].upgrade(); err != nil {
				t.Errorf("upgrade %d: %v: %s", i, err, out)
			}
			l.advance()
			pauses = append(pauses, time.Duration(l.longest.Load()).Round(time.Millisecond))
		}
		l.stop.Store(true)
		l.wg.Wait()
		check()
	})
	slices.Sort(pauses)
	t.Logf("longest step of the load in each of %d upgrades: median %v, 9 of 10 within %v, most %v", len(pauses),
		pauses[len(pauses)/2], pauses[len(pauses)*9/10], pauses[len(pauses)-1])
	if v.pid() != pid {
		t.Errorf("the daemon was %d and is %d", pid, v.pid())
	}
	for _, x := range nodes {
		expectNoStalledAppend(t, x)
		for line := range strings.Lines(x.log()) {
			if strings.Contains(line, "level=ERROR") || strings.Contains(line, "fenc") {
				t.Errorf("%s logs an error or a fence: %s", filepath.Base(x.mnt), line)
			}
		}
	}
}

// TestUpgrade: programs notice nothing but a pause.
func TestUpgrade(t *testing.T) {
	for _, transport := range []string{"auto", "device"} {
		t.Run("alone/"+transport, func(t *testing.T) {
			v := newVolume(t)
			v.flags = []string{"--transport=" + transport}
			upgradeUnderLoad(t, []*volume{v.mount()}, rounds(t))
		})
	}
	t.Run("cluster", func(t *testing.T) { // three members, and a client that does the writing
		nodes := formatCluster(t, 3, "127.0.0")
		v := nodes[0]
		client := &volume{
			t: t, meta: v.meta, data: v.data, mnt: v.mnt + "client", slot: -1, run: runDir,
			options: "orphan_scan_delay_ms=100",
		}
		noError(t, "mkdir", os.Mkdir(client.mnt, 0o755))
		v.peers, v.options, v.flags = append(v.peers, client),
			"orphan_scan_delay_ms=100", []string{"--transport=device"}
		nodes = append([]*volume{client}, nodes...)
		mountAll(nodes)
		upgradeUnderLoad(t, nodes, max(rounds(t), len(nodes)))
	})
}

// TestUpgradeFails: the mount continues after a program that is unfit or gives up. If the new one
// is killed, nothing written is lost.
func TestUpgradeFails(t *testing.T) {
	v := newVolume(t).mount()
	f, err := os.Create(v.on("open"))
	noError(t, "create", err)
	defer f.Close()
	program := func(dir, text string) string {
		path := filepath.Join(dir, "program")
		// this process must not have it open for writing
		out, err := command(limit, "sh", "-c", `printf %s "$1" > "$0"; chmod +x "$0"`, path, text)
		noError(t, "write "+out, err)
		return path
	}
	checked := fmt.Sprintf("#!/bin/sh\n[ $1 = upgrade ] && exec %s \"$@\"\n", bin)
	for _, c := range []struct{ program, want string }{
		{"/bin/true", "cannot take a mount over"},
		{"/etc", "not an executable file"},
		{program(openDir(t), "garbage"), "exec format error"},
		{program(openDir(t), fmt.Sprintf("#!/bin/sh\nexec %s upgrade --check-state=99", bin)), "version 99"},
		{program(v.mnt, checked), "copy it elsewhere"},
		{program(openDir(t), checked+"exec "+bin+` "$@" --no-such-option`), "failed to take it over"},
	} {
		out, err := v.upgrade("--program=" + c.program)
		if err == nil || !strings.Contains(out, c.want) || strings.Count(out, "\n") != 1 {
			t.Errorf("%s: %v, want one line with %q: %s", c.program, err, c.want, out)
		}
		_, err = f.WriteString("x")
		noError(t, "write after a failed upgrade", err)
	}
	if out, err := v.upgrade("--program=" + program(openDir(t), checked+"kill -9 $$")); err == nil ||
		!strings.Contains(out, "mount again") {
		t.Errorf("a program that is killed: %v: %s", err, out)
	}
	f.Close()
	if got := v.mount().sh("cat open"); got != "xxxxxx" {
		t.Errorf("after the death of the new program the file has %q", got)
	}
	noError(t, "signal", errors.Join(exec.Command(bin, "upgrade", v.mnt).Run(), syscall.Kill(v.pid(), syscall.SIGTERM)))
	if out, err := v.upgrade(); err == nil {
		t.Errorf("upgraded a daemon that ends: %s", out)
	}
}

// TestUpgradeKeepsCoherence: what the kernel has cached before an upgrade follows changes of other
// mounts afterwards. A mount whose request cannot end refuses, and continues.
func TestUpgradeKeepsCoherence(t *testing.T) {
	nodes := newCluster(t, 3)
	rest := others(nodes, leader(t, nodes))
	v, peer := rest[0], rest[1]
	v.sh("mkdir d; echo old > d/f; echo name > d/name; head -c 4096 /dev/zero > d/grows; cat d/f d/name; " +
		"test ! -e d/new")
	f, err := os.Open(v.on("d/grows"))
	noError(t, "open", err)
	defer f.Close()
	mem, err := unix.Mmap(int(f.Fd()), 0, 8192, unix.PROT_READ, unix.MAP_SHARED)
	noError(t, "mmap", err)
	defer func() { _ = unix.Munmap(mem) }()
	v.must("upgrade", v.mnt)
	peer.sh("echo new > d/f; mv d/name d/new; echo more >> d/grows")
	// the kernel learns the size without a request: until then the page is a bad address
	within(t, nodes, limit, func() {
		for buf := make([]byte, 4); string(buf) != "more"; time.Sleep(10 * time.Millisecond) {
			remote := []unix.RemoteIovec{{Base: uintptr(unsafe.Pointer(&mem[4096])), Len: len(buf)}}
			local := []unix.Iovec{{Base: &buf[0]}}
			local[0].SetLen(len(buf))
			_, _ = unix.ProcessVMReadv(os.Getpid(), local, remote, 0)
		}
	})
	if got := v.sh("cat d/f d/new; test ! -e d/name"); got != "new\nname\n" {
		t.Errorf("after changes of another mount the files have %q", got)
	}

	peer.sh("mkdir own; touch own/f")
	noError(t, "stop", syscall.Kill(peer.pid(), syscall.SIGSTOP))
	ended := make(chan error, 1)
	go func() { ended <- unix.Access(v.on("own/f"), unix.F_OK) }() // it waits for a lock of the stopped mount
	time.Sleep(300 * time.Millisecond * slowness)
	out, err := v.upgrade()
	noError(t, "continue", syscall.Kill(peer.pid(), syscall.SIGCONT))
	if err == nil || !strings.Contains(out, "is not upgraded and continues") {
		t.Errorf("upgrade with a request that waits: %v: %s", err, out)
	}
	within(t, nodes, limit, func() { err = <-ended })
	noError(t, "the request that waited", err)
	v.must("upgrade", v.mnt)
}
