// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// archivedPair mounts the stored volume twice. hsm/released and hsm/gone are archived, and of
// hsm/part the blocks 16 to 47 of 256.
func archivedPair(t *testing.T) (a, b *volume) {
	t.Helper()
	a = storedVolume(t)
	b = &volume{t: t, meta: a.meta, data: a.data, mnt: a.mnt + "1", slot: -1, run: a.run}
	if err := os.Mkdir(b.mnt, 0o755); err != nil {
		t.Fatal(err)
	}
	a.peers = []*volume{b}
	return a.mount(), b.mount()
}

// offlineWait starts a command on v that needs offline data, and returns when the command waits.
// The command is ended with the test.
func (v *volume) offlineWait(script string) (ended <-chan error) {
	v.t.Helper()
	c := exec.Command("sh", "-c", "exec "+script)
	c.Dir = v.mnt
	if err := c.Start(); err != nil {
		v.t.Fatal(err)
	}
	end, gone := make(chan error, 1), make(chan struct{})
	go func() {
		end <- c.Wait()
		close(gone)
	}()
	v.t.Cleanup(func() {
		_ = c.Process.Signal(syscall.SIGTERM)
		<-gone
	})
	select {
	case err := <-end:
		v.t.Fatalf("%s did not wait for offline data: %v", script, err)
	case <-time.After(300 * time.Millisecond):
	}
	return end
}

// TestOnlineParts reads the present parts of a partly archived file. The kernel's readahead
// reaches into the missing parts.
func TestOnlineParts(t *testing.T) {
	a, b := archivedPair(t)
	within(t, a.peers, 20*time.Second, func() {
		for _, v := range []*volume{a, b} {
			v.sh("dd if=hsm/part bs=512 count=128 of=/dev/null; dd if=hsm/part bs=4k skip=48 of=/dev/null")
		}
	})
}

// TestOfflineWaitersDelayNoOthers lets programs wait for offline data, and performs all other
// operations on the same files and on files of the same lock group, on both mounts. Only a change
// of a file waits for another waiting change of the same file on the same mount: the kernel
// serializes them.
func TestOfflineWaitersDelayNoOthers(t *testing.T) {
	a, b := archivedPair(t)
	a.offlineWait("cat hsm/released")
	a.offlineWait("dd if=hsm/part bs=4k skip=20 of=/dev/null")
	a.offlineWait("dd if=/dev/zero of=hsm/part bs=100 count=1 conv=notrunc")
	b.offlineWait("cat hsm/gone")
	b.offlineWait("truncate -s 5000 hsm/released")
	within(t, []*volume{a, b}, 20*time.Second, func() {
		for range 3 {
			a.sh("chmod 600 hsm/released; : >> hsm/released")
			b.sh("chmod 640 hsm/part hsm/gone; : >> hsm/part")
			for _, v := range []*volume{a, b} {
				v.sh("ls -l hsm; touch hsm/new; rm hsm/new; cat hsm/staged > /dev/null; " +
					"head -c 60000 hsm/part > /dev/null")
			}
		}
	})
	a.sh(": > hsm/released") // so that no data is left to wait for
}

// TestSignalEndsWait interrupts a thread that reads offline data with a signal that it handles.
func TestSignalEndsWait(t *testing.T) {
	a, _ := archivedPair(t)
	f, err := os.Open(a.on("hsm/released"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	thread, got := make(chan int), make(chan error)
	go func() {
		runtime.LockOSThread()
		thread <- unix.Gettid()
		_, err := unix.Read(int(f.Fd()), make([]byte, 1<<17))
		got <- err
	}()
	tid := <-thread
	within(t, []*volume{a}, 20*time.Second, func() {
		for {
			select {
			case err := <-got:
				if err != unix.EINTR {
					t.Errorf("read: %v", err)
				}
				return
			case <-time.After(300 * time.Millisecond):
				_ = unix.Tgkill(os.Getpid(), tid, unix.SIGURG) // the Go runtime handles it
			}
		}
	})
}

// TestOfflineWaitersAndUmount: an unmount fails while a program waits for offline data, and a
// forced unmount ends the wait.
func TestOfflineWaitersAndUmount(t *testing.T) {
	v := storedVolume(t).mount()
	ended := v.offlineWait("cat hsm/released")
	if out, err := v.scoutfs("umount", v.mnt); err == nil {
		t.Errorf("umount while a file is read: %s", out)
	}
	v.must("umount", "-f", v.mnt)
	select {
	case err := <-ended:
		if err == nil {
			t.Error("cat succeeded")
		}
	case <-time.After(30 * time.Second):
		t.Error("cat still waits after a forced unmount")
	}
}
