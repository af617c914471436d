// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package callers

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"scoutfs/host/process"
	"scoutfs/host/procfs"
)

const size = 128 << 10

// mapped returns memory that has not been touched, and a copy that writes into it.
func mapped(t *testing.T, fd, prot, flags int) ([]byte, Copy) {
	t.Helper()
	b, err := unix.Mmap(fd, 0, size, prot, flags)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Munmap(b) })
	data := bytes.Repeat([]byte("abc"), size/4)
	return b, Copy{Thread: int32(os.Getpid()), Addr: process.Address(b) + 7, Data: data, Write: true}
}

func TestEachKindOfMemory(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Truncate(size); err != nil {
		t.Fatal(err)
	}
	var c Copier
	for name, kind := range map[string]struct{ fd, flags int }{
		"private": {-1, unix.MAP_PRIVATE | unix.MAP_ANON},
		"shared":  {-1, unix.MAP_SHARED | unix.MAP_ANON},
		"file":    {int(f.Fd()), unix.MAP_PRIVATE},
	} {
		b, x := mapped(t, kind.fd, unix.PROT_READ|unix.PROT_WRITE, kind.flags)
		if procfs.IsResident(x.Thread, x.Addr, len(x.Data), true) {
			t.Errorf("%s: untouched memory is resident", name)
		}
		if err := c.Run(t.Context(), x); err != nil || !bytes.HasPrefix(b[7:], x.Data) {
			t.Errorf("%s: the write: %v", name, err)
		}
		back := Copy{Thread: x.Thread, Addr: x.Addr, Data: make([]byte, len(x.Data))}
		if err := c.Run(t.Context(), back); err != nil || !bytes.Equal(back.Data, x.Data) {
			t.Errorf("%s: the read: %v", name, err)
		}
	}
}

func TestBadAddresses(t *testing.T) {
	var c Copier
	_, readOnly := mapped(t, -1, unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_ANON)
	_, unreadable := mapped(t, -1, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON)
	unreadable.Write = false
	b, half := mapped(t, -1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err := unix.Mprotect(b[size/2:], unix.PROT_READ); err != nil {
		t.Fatal(err)
	}
	null, wraps, invisible := half, half, half
	null.Addr, wraps.Addr, invisible.Thread = 0, ^uint64(0)-100, 0
	for name, x := range map[string]Copy{
		"read-only": readOnly, "unreadable": unreadable, "half": half, "null": null, "wraps": wraps,
		"invisible": invisible,
	} {
		if err := c.Run(t.Context(), x); err != syscall.EFAULT {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestMayBeFuse(t *testing.T) {
	table := []procfs.Mount{{Dev: "8:1", Type: "ext4"}, {Dev: "7:9", Type: "fuseblk.scoutfs"},
		{Dev: "0:50", Type: "fuse.sshfs"}, {Dev: "0:51", Type: "overlay"}}
	for dev, want := range map[string]bool{"8:1": false, "7:9": true, "0:50": true, "0:51": true, "0:99": true} {
		if got := mayBeFuse(table, dev); got != want {
			t.Errorf("%s: %t", dev, got)
		}
	}
}

func TestSlotsOfUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c slots
		var releases []func()
		for _, user := range [userSlots + 1]uint32{0: 1} {
			release, err := c.acquire(t.Context(), user, userSlots)
			if err != nil {
				t.Fatal(err)
			}
			releases = append(releases, release)
		}
		ctx, kill := context.WithCancel(t.Context())
		go func() {
			synctest.Wait()
			kill()
		}()
		if _, err := c.acquire(ctx, 0, userSlots); err != syscall.EINTR {
			t.Errorf("a call beyond the user's slots: %v", err)
		}
		for _, release := range releases {
			release()
		}
		if len(c.users) != 0 {
			t.Errorf("%d users are left", len(c.users))
		}
	})
}
