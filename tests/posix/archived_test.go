// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"os"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// archivedPair mounts the stored volume twice. hsm/released and hsm/gone are archived, and of
// hsm/part the blocks 16 to 47 of 256.
func archivedPair(t *testing.T) (a, b *Volume) {
	t.Helper()
	a = StoredVolume(t)
	b = &Volume{T: t, Meta: a.Meta, Data: a.Data, Mnt: a.Mnt + "1", Slot: -1, Run: a.Run}
	if err := os.Mkdir(b.Mnt, 0o755); err != nil {
		t.Fatal(err)
	}
	a.Peers = []*Volume{b}
	return a.Mount(), b.Mount()
}

// TestOnlineParts reads the present parts of a partly archived file. The kernel's readahead
// reaches into the missing parts.
func TestOnlineParts(t *testing.T) {
	a, b := archivedPair(t)
	Within(t, a.Peers, 20*time.Second, func() {
		for _, v := range []*Volume{a, b} {
			v.Sh("dd if=hsm/part bs=512 count=128 of=/dev/null; dd if=hsm/part bs=4k skip=48 of=/dev/null")
		}
	})
}

// TestOfflineWaitersDelayNoOthers lets programs wait for offline data, and performs all other
// operations on the same files and on files of the same lock group, on both mounts. Only a change
// of a file waits for another waiting change of the same file on the same mount: the kernel
// serializes them.
func TestOfflineWaitersDelayNoOthers(t *testing.T) {
	a, b := archivedPair(t)
	a.OfflineWait("cat hsm/released")
	a.OfflineWait("dd if=hsm/part bs=4k skip=20 of=/dev/null")
	a.OfflineWait("dd if=/dev/zero of=hsm/part bs=100 count=1 conv=notrunc")
	b.OfflineWait("cat hsm/gone")
	b.OfflineWait("truncate -s 5000 hsm/released")
	Within(t, []*Volume{a, b}, 20*time.Second, func() {
		for range 3 {
			a.Sh("chmod 600 hsm/released; : >> hsm/released")
			b.Sh("chmod 640 hsm/part hsm/gone; : >> hsm/part")
			for _, v := range []*Volume{a, b} {
				v.Sh("ls -l hsm; touch hsm/new; rm hsm/new; cat hsm/staged > /dev/null; " +
					"head -c 60000 hsm/part > /dev/null")
			}
		}
	})
	a.Sh(": > hsm/released") // so that no data is left to wait for
}

// TestSignalEndsWait interrupts a thread that reads offline data with a signal that it handles.
func TestSignalEndsWait(t *testing.T) {
	a, _ := archivedPair(t)
	f, err := os.Open(a.On("hsm/released"))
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
	Within(t, []*Volume{a}, 20*time.Second, func() {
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
	v := StoredVolume(t).Mount()
	ended := v.OfflineWait("cat hsm/released")
	if out, err := v.Scoutfs("umount", v.Mnt); err == nil {
		t.Errorf("umount while a file is read: %s", out)
	}
	v.Must("umount", "-f", v.Mnt)
	select {
	case err := <-ended:
		if err == nil {
			t.Error("cat succeeded")
		}
	case <-time.After(30 * time.Second):
		t.Error("cat still waits after a forced unmount")
	}
}
