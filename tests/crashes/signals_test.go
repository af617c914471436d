// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	. "scoutfs/tests/harness"
)

// While a commit takes long, a signal that a program handles does not end its system calls, and a
// killed program exits at once.
func TestSignalsWhileWaiting(t *testing.T) {
	v := NewVolume(t)
	v.Damaged = true // the files change below it
	r := newRecorder(t, [2]string{v.Meta, v.Data})
	v.Meta, v.Data = r.path(0), r.path(1)
	t.Cleanup(v.Cleanup) // runs before the recorder ends
	v.Mount()
	v.Sh("echo a > f; mkdir one two")
	r.stall.Lock()
	results := make(chan error, 2)
	go func() { results <- Fsync(filepath.Join(v.Mnt, "f")) }()
	time.Sleep(300 * time.Millisecond) // the commit has begun
	go func() { results <- unix.Mkdir(filepath.Join(v.Mnt, "one/d"), 0o755) }()
	killed := exec.Command("mkdir", filepath.Join(v.Mnt, "two/k"))
	if err := killed.Start(); err != nil {
		t.Fatal(err)
	}
	for range 500 {
		_ = unix.Kill(os.Getpid(), unix.SIGURG)
		time.Sleep(time.Millisecond)
	}
	_ = killed.Process.Signal(unix.SIGTERM)
	end := time.AfterFunc(time.Minute, func() {
		t.Error("a process that was killed still waits for a commit")
		r.stall.Unlock()
	})
	_ = killed.Wait()
	if end.Stop() {
		r.stall.Unlock()
	}
	for range 2 {
		if err := <-results; err != nil {
			t.Errorf("a call that was interrupted: %v", err)
		}
	}
	v.Umount()
}

// RESIZE_DEVICES waits for a commit of the server in the same way.
func TestSignalsWhileResizing(t *testing.T) {
	v := Unformatted(t)
	v.Must("mkfs", "-A", "-d", "8G", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.Port), v.Meta, v.Data)
	v.Damaged = true // the files change below it
	r := newRecorder(t, [2]string{v.Meta, v.Data})
	v.Meta, v.Data = r.path(0), r.path(1)
	t.Cleanup(v.Cleanup) // runs before the recorder ends
	v.Mount()
	dir, err := os.Open(v.Mnt)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	r.stall.Lock()
	result := make(chan error)
	go func() {
		_, err := Interrupted(func() (int, error) {
			return Ioctl(int(dir.Fd()), format.IocResizeDevices, &format.NetResize{DataBlocks: 9 << 18})
		})
		result <- err
	}()
	killed := exec.Command(Bin, "resize-devices", "-p", v.Mnt, "-d", "9G")
	if err := killed.Start(); err != nil {
		r.stall.Unlock()
		t.Fatal(err)
	}
	time.Sleep(500 * time.Millisecond * Slowness)
	_ = killed.Process.Kill()
	end := time.AfterFunc(10*time.Second*Slowness, func() {
		t.Error("a process that was killed still waits for the server")
		r.stall.Unlock()
	})
	_ = killed.Wait()
	if end.Stop() {
		r.stall.Unlock()
	}
	if err := <-result; err != nil {
		t.Errorf("a call that was interrupted: %v", err)
	}
	if got := v.Total("total_data_blocks"); got != fmt.Sprint(9<<18) {
		t.Errorf("the volume has %s data blocks", got)
	}
}
