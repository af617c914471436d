// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

const cutSize = 3*blockSize + 50

func crowdedFile(t *testing.T) *versionFile {
	w := newWorld(t, 2)
	f := w.newVersionFile(t, w.quietMount(), "f")
	f.crowd()
	return f
}

// finish unmounts, and checks the volume and the last blocks of its files.
func (f *versionFile) finish() {
	f.t.Helper()
	f.m.close()
	f.w.check()
	ok(f.t, testvolume.FitsOriginal(f.w.meta, f.w.data))
}

// TestCutWithoutRelocation truncates a seen file whose last block has to stay in its place. The
// power fails, or the process is killed, at each flush.
func TestCutWithoutRelocation(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T) *versionFile{"full": fillUp, "crowded": crowdedFile} {
		for _, isOffline := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ",offline=", isOffline), func(t *testing.T) { testCut(t, prepare, isOffline) })
		}
	}
}

func testCut(t *testing.T, prepare func(*testing.T) *versionFile, isOffline bool) {
	var images []crashImage
	var ino format.Ino
	var version uint64
	rng, contents := testenv.Rand(t), pattern(versionFileSize, 1)
	synctest.Test(t, func(t *testing.T) {
		f := prepare(t)
		ino = f.ino
		version = f.see()
		if isOffline {
			ok(t, f.m.v().Release(root, ino, 10*blockSize, blockSize, version))
			f.m.create(t, "takes the block", []byte{1})
			f.sync()
		}
		var mu sync.Mutex
		crash := func(op simdisk.FaultOp) error {
			mu.Lock()
			defer mu.Unlock()
			if op.Flush {
				images = append(images,
					crashImage{meta: f.w.meta.Crash(rng, 0), data: f.w.data.Crash(rng, 100)},
					crashImage{meta: f.w.meta.Crash(rng, 100), data: f.w.data.Crash(rng, 0)})
			}
			return nil
		}
		f.w.meta.SetFault(crash)
		f.truncate(cutSize)
		f.sync()
		f.w.meta.SetFault(nil)
		f.m.holds(t, "cut", ino, contents[:cutSize])
		f.finish()
	})
	for i, img := range images {
		synctest.Test(t, func(t *testing.T) {
			w := openWorld(t, img.meta, img.data)
			defer w.confirmDeath()()
			f := &versionFile{t: t, w: w, m: w.quietMount(), ino: ino}
			defer f.finish()
			a := must[volume.Attr](t)(f.m.v().GetVersion(root, ino))
			kept := cutSize
			if a.DataVersion == version {
				kept = 10 * blockSize
			} else if a.OfflineBlocks > 0 && a.Size > 10*blockSize {
				t.Errorf("crash %d: the file is offline with version %d, which no archive has", i, a.DataVersion)
			}
			got := make([]byte, kept)
			must[int](t)(f.m.v().Read(root, ino, 0, got))
			if !bytes.Equal(got, contents[:kept]) {
				t.Errorf("crash %d: version %d after %d has wrong contents", i, a.DataVersion, version)
			}
		})
	}
}

// A truncation that cannot write its zeros fails, and can be repeated.
func TestCutOnFailingDevice(t *testing.T) { synctest.Test(t, testCutOnFailingDevice) }

func testCutOnFailingDevice(t *testing.T) {
	f := crowdedFile(t)
	f.w.data.SetFault(func(op simdisk.FaultOp) error {
		if op.Write {
			return syscall.EIO
		}
		return nil
	})
	_, err := f.m.v().Setattr(root, f.ino, &volume.SetAttr{Valid: volume.SetSize, Size: cutSize})
	wantErr(t, "truncate", err, syscall.EIO)
	f.w.data.SetFault(nil)
	f.m.holds(t, "after the failure", f.ino, pattern(versionFileSize, 1))
	f.truncate(cutSize)
	f.finish()
}

// A truncation to the present size removes what release 0.3 or a crash has left behind the end.
func TestTruncateToSameSize(t *testing.T) { synctest.Test(t, testTruncateToSameSize) }

func testTruncateToSameSize(t *testing.T) {
	f := crowdedFile(t)
	for _, size := range []uint64{versionFileSize - 50, 2 * blockSize} {
		f.m.edit(t, f.ino, func(in *format.Inode) { in.Size = size })
		f.sync()
		if testvolume.FitsOriginal(f.w.meta, f.w.data) == nil {
			t.Errorf("the data behind byte %d is not found", size)
		}
		version := f.see()
		f.truncate(size)
		if now := f.see(); now != version {
			t.Errorf("version %d after %d", now, version)
		}
		ok(t, testvolume.FitsOriginal(f.w.meta, f.w.data))
	}
	f.finish()
}
