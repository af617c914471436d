// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"fmt"
	"maps"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/format"
	"scoutfs/volume"
)

const hiddenName = "scoutfs.hide.mark"

func TestHiddenXattrLeavesCtime(t *testing.T) {
	m := one(t)
	v, a := m.v(), m.create(t, "f", []byte("data"))
	ok(t, v.SetHiddenXattr(root, a.Ino, hiddenName, []byte{}, 0))
	ok(t, v.SetHiddenXattr(root, a.Ino, hiddenName, nil, 0))
	wantErr(t, "remove again", v.SetHiddenXattr(root, a.Ino, hiddenName, nil, 0), syscall.ENODATA)
	wantErr(t, "replace", v.SetHiddenXattr(root, a.Ino, hiddenName, []byte("x"), volume.XattrReplace), syscall.ENODATA)
	wantErr(t, "visible", v.SetHiddenXattr(root, a.Ino, "user.mark", []byte("x"), 0), syscall.EINVAL)
	wantErr(t, "a user", v.SetHiddenXattr(&volume.Caller{UID: 5}, a.Ino, hiddenName, []byte("x"), 0), syscall.EPERM)
	if b := must[volume.Attr](t)(v.Getattr(root, a.Ino)); b.Ctime != a.Ctime {
		t.Errorf("ctime has moved from %v to %v", a.Ctime, b.Ctime)
	}
}

// TestReadXattrsInPieces: a reader that takes few xattrs in each call gets each once.
func TestReadXattrsInPieces(t *testing.T) {
	m := one(t)
	v, ino := m.v(), m.create(t, "f", nil).Ino
	want := map[string]string{hiddenName: strings.Repeat("h", format.MaxXattrValue)}
	for i := range 200 {
		want[fmt.Sprint("user.", i)] = strings.Repeat("v", i*10)
		ok(t, v.Setxattr(root, ino, fmt.Sprint("trusted.", i), nil, 0))
	}
	for name, value := range want {
		ok(t, v.Setxattr(root, ino, name, []byte(value), 0))
	}
	for _, room := range []int{1, 64, 1000} {
		got, total := map[string]string{}, 0
		var hash uint32
		var id uint64
		for more := true; more; {
			var err error
			left := room
			hash, id, more, err = v.ReadXattrs(root, ino, hash, id, func(name string) bool {
				return !strings.HasPrefix(name, "trusted.")
			},
				func(name string, value []byte) bool {
					if left--; left >= 0 {
						got[name], total = string(value), total+1
					}
					return left >= 0
				})
			ok(t, err)
		}
		if !maps.Equal(got, want) || total != len(want) {
			t.Errorf("with room for %d: %d xattrs, %d different ones, want %d", room, total, len(got), len(want))
		}
	}
}

func TestReadOnlineAndStageHole(t *testing.T) {
	m := one(t)
	data := bytes.Repeat([]byte("x"), 2*blockSize)
	v, a, buf := m.v(), m.create(t, "f", data), make([]byte, 3*blockSize)
	read := func(version uint64) error { _, err := v.ReadOnline(root, a.Ino, version, 0, buf); return err }
	ok(t, read(a.DataVersion))
	ok(t, read(0))
	wantErr(t, "another version", read(a.DataVersion+1), syscall.ESTALE)
	ok(t, v.Release(root, a.Ino, blockSize, blockSize, a.DataVersion))
	wantErr(t, "offline", read(0), syscall.ESTALE)

	ok(t, v.SetAttrX(root, a.Ino, &format.IocAttrX{Mask: format.IocAttrBits, Bits: format.IocAttrRetention}))
	wantErr(t, "punch", v.PunchOffline(root, a.Ino, blockSize, blockSize, a.DataVersion), syscall.EPERM)
	wantErr(t, "online data", v.StageHole(root, a.Ino, 0, blockSize, a.DataVersion), syscall.EINVAL)
	ok(t, v.StageHole(root, a.Ino, blockSize, blockSize, a.DataVersion))
	clear(data[blockSize:])
	m.holds(t, "after the hole", a.Ino, data)
}

// TestNoChangeDuringDeletion: what a call by number adds to an inode must not outlive its deletion.
func TestNoChangeDuringDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		v, a := m.v(), m.create(t, "f", []byte("data"))
		ok(t, v.Release(root, a.Ino, 0, blockSize, a.DataVersion))
		ok(t, v.Unlink(root, rootIno, "f"))
		ok(t, v.SetHiddenXattr(root, a.Ino, hiddenName, []byte("x"), 0)) // it is still open
		v.PauseWork()
		defer v.ResumeWork()
		v.Forget(a.Ino, 1)
		wantErr(t, "xattr", v.SetHiddenXattr(root, a.Ino, hiddenName, []byte("y"), 0), syscall.ESTALE)
		wantErr(t, "hole", v.StageHole(root, a.Ino, 0, blockSize, a.DataVersion), syscall.ESTALE)
		_, err := v.Stage(root, a.Ino, a.DataVersion, 0, 4, from([]byte("data")))
		wantErr(t, "stage", err, syscall.ESTALE)
		wantErr(t, "release", v.Release(root, a.Ino, 0, blockSize, a.DataVersion), syscall.ESTALE)
	})
}
