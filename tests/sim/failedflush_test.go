// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/volume"
)

var secret, mine = bytes.Repeat([]byte("secret.\n"), 1<<17), bytes.Repeat([]byte("my own.\n"), 1<<17)

// usedVolume has a synced file, and the text of a deleted one in all free blocks.
type usedVolume struct {
	*cluster
	p      *process // the last host's, which does not lead if there are two
	m      *mount.Mount
	synced format.Ino

	mu  sync.Mutex
	log strings.Builder // guarded by mu
}

func (u *usedVolume) Write(b []byte) (int, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.log.Write(b)
}

func newUsedVolume(t *testing.T, clients int) *usedVolume {
	const size = 16 << 20
	u := &usedVolume{cluster: newClusterOf(t, 1, 1, clients, size)}
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	copy(buf, secret)
	for off := int64(format.FirstDataBlkno) << format.SmallShift; off < size; off += format.SmallSize {
		u.must(block.WriteFlushAt(u.disks[dataDisk].Disk, buf, off))
	}
	h := u.hosts[clients]
	h.adjust = func(o *mount.Options) { o.Log = slog.New(slog.NewTextHandler(u, nil)) }
	u.onFence = func() { t.Error("a host is to be fenced") }
	h.registry = u.hosts[0].addr.String() // so the leader has a proof
	u.m = u.mountAll()[clients]
	u.p = u.processOf(u.m)
	u.synced = u.put("synced", 0)
	u.must(u.m.Volume().Fsync(root, u.synced))
	time.Sleep(time.Minute + 333*time.Millisecond) // the mount's timers must not expire at the same time
	return u
}

func (u *usedVolume) put(name string, flags uint32) format.Ino {
	v := u.m.Volume()
	a, err := v.Create(root, format.RootIno, name, 0o644)
	u.must(err)
	_, _, err = v.Write(root, a.Ino, 0, mine, flags)
	u.must(err)
	return a.Ino
}

// read returns what a user sees of a file, which is nothing if it is missing.
func (u *usedVolume) read(name string) []byte {
	v := u.m.Volume()
	a, err := v.Lookup(root, format.RootIno, name)
	if errors.Is(err, syscall.ENOENT) {
		return nil
	}
	u.must(err)
	buf := make([]byte, a.Size)
	_, err = v.Read(root, a.Ino, 0, buf)
	u.must(err)
	return buf
}

// failOneFlush makes the disk under the file data lose its cache at the next flush of a device,
// which alone reports that. The metadata device may be a partition of the same disk.
func (u *usedVolume) failOneFlush(disk int) {
	var hasFailed atomic.Bool
	fault := func(op simdisk.FaultOp) error {
		if !op.Flush || hasFailed.Swap(true) {
			return nil
		}
		u.disks[dataDisk].Drop()
		u.disks[disk].Drop()
		return simdisk.ErrInjected
	}
	u.p.devs[disk].fault.Store(&fault)
}

// mountAgain replaces the mount, and checks what its users can read, and then the volume.
func (u *usedVolume) mountAgain() {
	u.m.Abort()
	var err error
	if u.m, err = u.p.h.boot().mount(); err != nil {
		u.t.Fatal(err)
	}
	if !bytes.Equal(u.read("synced"), mine) {
		u.t.Error("the synced file has changed")
	}
	if n := bytes.Count(u.read("new"), []byte("secret")); n > 0 {
		u.t.Errorf("the new file shows %d lines of a deleted one", n)
	}
	u.closeAll()
}

// Whichever part of the daemon meets a failed flush, the mount ends with one line in its log, and
// no file shows the data of a deleted one.
func TestFailedFlush(t *testing.T) {
	fsync := func(disk int) func(*usedVolume) error {
		return func(u *usedVolume) error {
			u.failOneFlush(disk)
			return u.m.Volume().Fsync(root, u.put("new", volume.WriteDirect))
		}
	}
	for name, c := range map[string]struct {
		clients int
		call    func(*usedVolume) error
	}{
		"joint commit":         {0, fsync(dataDisk)},
		"commit of a follower": {1, fsync(dataDisk)},
		"metadata, leader":     {0, fsync(metaDisk)},
		"metadata, follower":   {1, fsync(metaDisk)},
		"commit by time": {0, func(u *usedVolume) error {
			u.failOneFlush(dataDisk)
			ino := u.put("new", 0)
			time.Sleep(11 * time.Second)
			return u.m.Volume().Fsync(root, ino)
		}},
		"fdatasync": {0, func(u *usedVolume) error {
			u.failOneFlush(dataDisk)
			_, _, err := u.m.Volume().Write(root, u.synced, 0, mine[:format.SmallSize], volume.WriteDataSync)
			return err
		}},
		"stamp": {0, func(u *usedVolume) error {
			for _, name := range []string{"a", "b"} { // the stamp of the second commit waits for a second
				u.must(u.m.Volume().Fsync(root, u.put(name, 0)))
				time.Sleep(100 * time.Millisecond)
			}
			ino := u.put("new", volume.WriteDirect)
			u.failOneFlush(dataDisk)
			time.Sleep(2 * time.Second)
			if !u.m.IsShutOff() {
				u.t.Error("no stamp was flushed")
			}
			return u.m.Volume().Fsync(root, ino)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				u := newUsedVolume(t, c.clients)
				if err := c.call(u); !errors.Is(err, syscall.ENOLINK) {
					t.Errorf("the sync returns %v, want ENOLINK", err)
				}
				if !arrives(u.m.Fenced(), time.Minute) {
					t.Error("the mount goes on")
				}
				u.mountAgain()
				u.mu.Lock()
				defer u.mu.Unlock()
				if log := u.log.String(); strings.Count(log, "level=ERROR") != 1 ||
					!strings.Contains(log, "a device has failed a flush") {
					t.Errorf("want one error about the flush in the log:\n%s", log)
				}
			})
		})
	}
}

// A write that the device refuses loses nothing that was written before, so the mount goes on. Its
// blocks never become part of a file without their data.
func TestFailedDataWrite(t *testing.T) {
	for name, flags := range map[string]uint32{"buffered": 0, "direct": volume.WriteDirect} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				u := newUsedVolume(t, 0)
				v := u.m.Volume()
				a, err := v.Create(root, format.RootIno, "new", 0o644)
				u.must(err)
				u.must(v.Fallocate(root, a.Ino, 0, 0, int64(len(mine)/2)))
				until := time.Now().Add(20 * time.Second)
				fault := func(op simdisk.FaultOp) error {
					if time.Now().Before(until) {
						return simdisk.ErrInjected
					}
					return nil
				}
				u.p.devs[dataDisk].fault.Store(&fault)
				want := mine
				if _, _, err = v.Write(root, a.Ino, 0, mine, flags); err != nil {
					want = make([]byte, len(mine)/2)
				}
				if isDirect := flags != 0; isDirect != (err != nil) {
					t.Errorf("write: %v", err)
				}
				u.must(v.Fsync(root, a.Ino))
				time.Sleep(time.Until(until))
				if !bytes.Equal(u.read("new"), want) {
					t.Error("the file has other data than the calls have reported")
				}
				u.mountAgain()
			})
		})
	}
}

// A mount that meets a failed flush while it starts says so.
func TestFailedFlushWhileMounting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, 0)
		u := &usedVolume{cluster: c, p: c.hosts[0].boot()}
		u.failOneFlush(metaDisk)
		if _, err := u.p.mount(); !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), "failed a flush") {
			t.Errorf("mount: %v", err)
		}
		c.mountAll()
		c.closeAll()
	})
}
