// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package releases

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// advance waits until each step has run again.
func advance(l *UpgradeLoad) {
	for _, count := range l.Steps {
		for was := count.Load(); count.Load() == was && !l.Stop.Load(); {
			time.Sleep(time.Millisecond)
		}
	}
}

func hasAt(f *os.File, off int64, want []byte) error {
	got := make([]byte, len(want))
	if _, err := f.ReadAt(got, off); err != nil || bytes.Equal(got, want) {
		return err
	}
	return fmt.Errorf("%s has %x at %d, want %x", f.Name(), got[:8], off, want[:8])
}

// start writes through v and reads through peer, which may be the same mount. Files stay open.
func start(l *UpgradeLoad, v, peer *Volume) {
	log, logPeer := l.Open(v.On("log"), os.O_WRONLY|os.O_APPEND), l.Open(peer.On("log"), os.O_RDONLY)
	l.Repeat("append", true, func(n uint64) error {
		_, err := log.Write(Stamped(n, 1000))
		if st, serr := log.Stat(); err == nil && (serr != nil || st.Size() != int64(n)*1000) {
			return fmt.Errorf("size after the append: %v, %w", st, serr)
		}
		return errors.Join(err, hasAt(logPeer, int64(n-1)*1000, Stamped(n, 1000)))
	})
	file, filePeer := l.Open(v.On("file"), os.O_RDWR), l.Open(peer.On("file"), os.O_RDONLY)
	l.Repeat("write", true, func(n uint64) error {
		_, err := file.WriteAt(Stamped(n, 20000), int64(n%50)*10000)
		return errors.Join(err, hasAt(filePeer, int64(n%50)*10000, Stamped(n, 20000)))
	})
	direct, buf := l.Open(v.On("direct"), os.O_RDWR|unix.O_DIRECT), l.Mapping(-1, 8192, unix.MAP_PRIVATE|unix.MAP_ANON)
	l.Repeat("direct", true, func(n uint64) error {
		copy(buf, Stamped(n, 4096))
		_, werr := direct.WriteAt(buf[:4096], 0)
		_, rerr := direct.ReadAt(buf[4096:], 0)
		if !bytes.Equal(buf[:4096], buf[4096:]) {
			return fmt.Errorf("read other data: %w", errors.Join(werr, rerr))
		}
		return errors.Join(werr, rerr)
	})
	mapped, mappedPeer := l.Open(v.On("mapped"), os.O_RDWR), l.Open(peer.On("mapped"), os.O_RDONLY)
	NoError(l.T, "truncate", mapped.Truncate(64<<10))
	mem := l.Mapping(int(mapped.Fd()), 64<<10, unix.MAP_SHARED)
	l.Repeat("mapping", true, func(n uint64) error {
		copy(mem[n%16*4096:], Stamped(n, 4096))
		if n%4 == 0 {
			if err := unix.Msync(mem, unix.MS_SYNC); err != nil {
				return err
			}
		}
		return hasAt(mappedPeer, int64(n%16*4096), Stamped(n, 4096))
	})
	l.Repeat("names", true, func(n uint64) error {
		name := fmt.Sprint("name", n)
		err := errors.Join(os.Mkdir(v.On("new"), 0o755), os.Rename(v.On("new"), v.On(name)), os.Remove(peer.On(name)))
		if _, gone := os.Stat(v.On(name)); !errors.Is(gone, os.ErrNotExist) {
			return fmt.Errorf("%s is still there: %w", name, err)
		}
		return err
	})
	rid, err := os.Open(v.Status("rid"))
	NoError(l.T, "status", err)
	l.T.Cleanup(func() { rid.Close() })
	want, err := os.ReadFile(rid.Name())
	NoError(l.T, "status", err)
	l.Repeat("status", true, func(uint64) error { return hasAt(rid, 0, want) })
	l.Repeat("recall", false, func(n uint64) error { return recallOnce(v, n) })
}

// recallOnce reads a released file, which is staged a little later.
func recallOnce(v *Volume, n uint64) error {
	path := v.On(fmt.Sprint("recalled", n))
	stage, err := Archived(path, Stamped(n, 8192))
	if err != nil {
		return err
	}
	staged := make(chan error, 1)
	time.AfterFunc(30*time.Millisecond, func() { staged <- stage() })
	got, err := os.ReadFile(path)
	if err == nil && !bytes.Equal(got, Stamped(n, 8192)) {
		err = errors.New("read other data")
	}
	return errors.Join(err, <-staged, os.Remove(path))
}

// keptState opens what has to outlive all upgrades of v, and returns the function that checks it.
func keptState(l *UpgradeLoad, v, peer *Volume) (check func()) {
	t, data := l.T, Stamped(7, 16384)
	unlinked := l.Open(v.On("unlinked"), os.O_RDWR)
	_, err := unlinked.Write(data)
	NoError(t, "unlink", errors.Join(err, os.Remove(peer.On("unlinked"))))
	locked := l.Open(v.On("locked"), os.O_RDWR)
	NoError(t, "flock", unix.Flock(int(locked.Fd()), unix.LOCK_EX))
	NoError(t, "option", os.WriteFile(v.Status("mount_options/orphan_scan_delay_ms"), []byte("123"), 0))
	NoError(t, "data", os.WriteFile(v.On("want"), data, 0o600))
	scripts := map[string]string{ // their working directory is on the mount
		"read":     "cmp read want",
		"appended": "dd if=want of=appended bs=16384 oflag=append conv=notrunc status=none",
		"cut":      "truncate -s 5000 cut",
	}
	var finish []func()
	for name, script := range scripts {
		stage, err := Archived(v.On(name), data)
		NoError(t, "release", err)
		ended := v.OfflineWait(script)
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
		if out, err := peer.TrySh("cat want want | cmp - appended; head -c 5000 want | cmp - cut; " +
			"refuses 'failed to get lock' flock --verbose -n " + locked.Name() + " true"); err != nil {
			t.Errorf("results of the waiting programs, and the lock: %v\n%s", err, out)
		}
		if err := hasAt(unlinked, 0, data); err != nil {
			t.Error(err)
		}
		if err := WithFile(fmt.Sprint("/proc/self/fd/", unlinked.Fd()), unix.O_RDONLY|unix.O_DIRECT,
			func(fd int) error {
				buf := l.Mapping(-1, len(data), unix.MAP_PRIVATE|unix.MAP_ANON)
				if _, err := unix.Read(fd, buf); err != nil || bytes.Equal(buf, data) {
					return err
				}
				return errors.New("other data")
			}); err != nil {
			t.Errorf("the unlinked file on the device: %v", err)
		}
		if got, err := os.ReadFile(v.Status("mount_options/orphan_scan_delay_ms")); strings.TrimSpace(
			string(got)) != "123" {
			t.Errorf("the changed option is %q: %v", got, err)
		}
	}
}

// upgradeUnderLoad upgrades the mounts in turn, while programs work on the first two.
func upgradeUnderLoad(t *testing.T, nodes []*Volume, times int) {
	v, peer := nodes[0], nodes[min(1, len(nodes)-1)]
	l := &UpgradeLoad{T: t}
	pid, check := v.PID(), keptState(l, v, peer)
	start(l, v, peer)
	var pauses []time.Duration
	Within(t, nodes, Limit+time.Duration(times)*10*time.Second, func() {
		for i := 0; i < times && !t.Failed(); i++ {
			advance(l)
			l.Longest.Store(0)
			ExpectNoStalledAppend(t, nodes[i%len(nodes)]) // the upgrade resets the counter
			if out, err := nodes[i%len(nodes)].Upgrade(); err != nil {
				t.Errorf("upgrade %d: %v: %s", i, err, out)
			}
			advance(l)
			pauses = append(pauses, time.Duration(l.Longest.Load()).Round(time.Millisecond))
		}
		l.Stop.Store(true)
		l.Running.Wait()
		check()
	})
	slices.Sort(pauses)
	t.Logf("longest step of the load in each of %d upgrades: median %v, 9 of 10 within %v, most %v", len(pauses),
		pauses[len(pauses)/2], pauses[len(pauses)*9/10], pauses[len(pauses)-1])
	if v.PID() != pid {
		t.Errorf("the daemon was %d and is %d", pid, v.PID())
	}
	for _, x := range nodes {
		ExpectNoStalledAppend(t, x)
		for line := range strings.Lines(x.Log()) {
			if strings.Contains(line, "level=ERROR") || strings.Contains(line, "fenc") {
				t.Errorf("%s logs an error or a fence: %s", filepath.Base(x.Mnt), line)
			}
		}
	}
}

// TestUpgrade: programs notice nothing but a pause.
func TestUpgrade(t *testing.T) {
	for _, transport := range []string{"auto", "device"} {
		t.Run("alone/"+transport, func(t *testing.T) {
			v := NewVolume(t)
			v.Flags = []string{"--transport=" + transport}
			upgradeUnderLoad(t, []*Volume{v.Mount()}, Rounds(t))
		})
	}
	t.Run("cluster", func(t *testing.T) { // three members, and a client that does the writing
		nodes := FormatCluster(t, 3, "127.0.0")
		v := nodes[0]
		client := &Volume{
			T: t, Meta: v.Meta, Data: v.Data, Mnt: v.Mnt + "client", Slot: -1, Run: RunDir,
			Options: "orphan_scan_delay_ms=100",
		}
		NoError(t, "mkdir", os.Mkdir(client.Mnt, 0o755))
		v.Peers, v.Options, v.Flags = append(v.Peers, client),
			"orphan_scan_delay_ms=100", []string{"--transport=device"}
		nodes = append([]*Volume{client}, nodes...)
		MountAll(nodes)
		upgradeUnderLoad(t, nodes, max(Rounds(t), len(nodes)))
	})
}

// TestUpgradeFails: the mount continues after a program that is unfit or gives up. If the new one
// is killed, nothing written is lost.
func TestUpgradeFails(t *testing.T) {
	v := NewVolume(t).Mount()
	f, err := os.Create(v.On("open"))
	NoError(t, "create", err)
	defer f.Close()
	program := func(dir, text string) string {
		path := filepath.Join(dir, "program")
		// this process must not have it open for writing
		out, err := Command(Limit, "sh", "-c", `printf %s "$1" > "$0"; chmod +x "$0"`, path, text)
		NoError(t, "write "+out, err)
		return path
	}
	checked := fmt.Sprintf("#!/bin/sh\n[ $1 = upgrade ] && exec %s \"$@\"\n", Bin)
	for _, c := range []struct{ program, want string }{
		{"/bin/true", "cannot take a mount over"},
		{"/etc", "not an executable file"},
		{program(OpenDir(t), "garbage"), "exec format error"},
		{program(OpenDir(t), fmt.Sprintf("#!/bin/sh\nexec %s upgrade --check-state=99", Bin)), "version 99"},
		{program(v.Mnt, checked), "copy it elsewhere"},
		{program(OpenDir(t), checked+"exec "+Bin+` "$@" --no-such-option`), "failed to take it over"},
	} {
		out, err := v.Upgrade("--program=" + c.program)
		if err == nil || !strings.Contains(out, c.want) || strings.Count(out, "\n") != 1 {
			t.Errorf("%s: %v, want one line with %q: %s", c.program, err, c.want, out)
		}
		_, err = f.WriteString("x")
		NoError(t, "write after a failed upgrade", err)
	}
	if out, err := v.Upgrade("--program=" + program(OpenDir(t), checked+"kill -9 $$")); err == nil ||
		!strings.Contains(out, "mount again") {
		t.Errorf("a program that is killed: %v: %s", err, out)
	}
	f.Close()
	if got := v.Mount().Sh("cat open"); got != "xxxxxx" {
		t.Errorf("after the death of the new program the file has %q", got)
	}
	NoError(t, "signal", errors.Join(exec.Command(Bin, "upgrade", v.Mnt).Run(), syscall.Kill(v.PID(), syscall.SIGTERM)))
	if out, err := v.Upgrade(); err == nil {
		t.Errorf("upgraded a daemon that ends: %s", out)
	}
}

// TestUpgradeKeepsCoherence: what the kernel has cached before an upgrade follows changes of other
// mounts afterwards. A mount whose request cannot end refuses, and continues.
func TestUpgradeKeepsCoherence(t *testing.T) {
	nodes := NewCluster(t, 3)
	rest := Others(nodes, Leader(t, nodes))
	v, peer := rest[0], rest[1]
	v.Sh("mkdir d; echo old > d/f; echo name > d/name; head -c 4096 /dev/zero > d/grows; cat d/f d/name; " +
		"test ! -e d/new")
	f, err := os.Open(v.On("d/grows"))
	NoError(t, "open", err)
	defer f.Close()
	mem, err := unix.Mmap(int(f.Fd()), 0, 8192, unix.PROT_READ, unix.MAP_SHARED)
	NoError(t, "mmap", err)
	defer func() { _ = unix.Munmap(mem) }()
	v.Must("upgrade", v.Mnt)
	peer.Sh("echo new > d/f; mv d/name d/new; echo more >> d/grows")
	// the kernel learns the size without a request: until then the page is a bad address
	Within(t, nodes, Limit, func() {
		for buf := make([]byte, 4); string(buf) != "more"; time.Sleep(10 * time.Millisecond) {
			remote := []unix.RemoteIovec{{Base: uintptr(unsafe.Pointer(&mem[4096])), Len: len(buf)}}
			local := []unix.Iovec{{Base: &buf[0]}}
			local[0].SetLen(len(buf))
			_, _ = unix.ProcessVMReadv(os.Getpid(), local, remote, 0)
		}
	})
	if got := v.Sh("cat d/f d/new; test ! -e d/name"); got != "new\nname\n" {
		t.Errorf("after changes of another mount the files have %q", got)
	}

	peer.Sh("mkdir own; touch own/f")
	NoError(t, "stop", syscall.Kill(peer.PID(), syscall.SIGSTOP))
	ended := make(chan error, 1)
	go func() { ended <- unix.Access(v.On("own/f"), unix.F_OK) }() // it waits for a lock of the stopped mount
	time.Sleep(300 * time.Millisecond * Slowness)
	out, err := v.Upgrade()
	NoError(t, "continue", syscall.Kill(peer.PID(), syscall.SIGCONT))
	if err == nil || !strings.Contains(out, "is not upgraded and continues") {
		t.Errorf("upgrade with a request that waits: %v: %s", err, out)
	}
	Within(t, nodes, Limit, func() { err = <-ended })
	NoError(t, "the request that waited", err)
	v.Must("upgrade", v.Mnt)
}
