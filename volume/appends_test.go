// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"syscall"
	"testing"

	"scoutfs/format"
	"scoutfs/volume"
)

func TestAppendLeavesDamageHealable(t *testing.T) {
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		for name, grow := range map[string]func(f *versionFile) error{
			"a long append": func(f *versionFile) error {
				_, _, err := f.m.v().Write(root, f.ino, 0, pattern(3<<20, 2), volume.WriteAppend)
				return err
			},
			"a move to the end": partChanges["move in"].do,
		} {
			f := newFile()
			f.markDamaged()
			ok(t, grow(f))
			if d := format.ParseDamage(f.damage()); d.Version == 0 || d.NeedsDecision {
				t.Errorf("after %s the damage is %q", name, f.damage())
			}
		}
	})
}

func (f *versionFile) watchAppends() {
	ok(f.t, f.m.v().SetHiddenXattr(root, f.ino, format.AppendsName, []byte{}, 0))
}

// hasOnlyGrown reports whether the watch of appends covers all changes since a version.
func (f *versionFile) hasOnlyGrown(since uint64) bool {
	now, buf := f.see(), make([]byte, format.MaxChangesSize)
	n, err := f.m.v().Getxattr(root, f.ino, format.AppendsName, buf)
	if err == syscall.ENODATA {
		return false
	}
	ok(f.t, err)
	w := format.Changes(buf[:n])
	return w.Reaches(now) && w.IsEmpty() && w.Base() <= since
}

func TestWatchOfAppends(t *testing.T) {
	changes := map[string]func(f *versionFile) error{
		"the last byte": func(f *versionFile) error {
			return f.tryWrite(root, int64(len(f.m.read(t, f.ino))-1), 7, 0)
		},
	}
	for name, c := range partChanges {
		changes[name] = c.do
	}
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		for name, change := range changes {
			f := newFile()
			f.watchAppends()
			version, old := f.see(), f.m.read(t, f.ino)
			ok(t, change(f))
			ok(t, f.tryWrite(root, 0, 7, volume.WriteAppend))
			f.watchAppends() // another copy begins
			if want := bytes.HasPrefix(f.m.read(t, f.ino), old); f.hasOnlyGrown(version) != want {
				t.Errorf("after %s the watch is wrong: the old bytes are kept: %t", name, want)
			}
		}
	})
}

func TestWatchOfAppendsInOneChunk(t *testing.T) {
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		for name, spoil := range map[string]func(f *versionFile){
			"an overwrite": func(f *versionFile) { ok(t, f.tryWrite(root, 0, blockSize, volume.WriteDirect)) },
			"an older mount": func(f *versionFile) {
				f.m.changeAsOlder(t, f.ino)
			},
		} {
			f := newFile()
			f.truncate(2 * blockSize)
			f.watchAppends()
			version := f.see()
			ok(t, f.tryWrite(root, 0, 7, volume.WriteAppend))
			if !f.hasOnlyGrown(version) {
				t.Error("an append ends the watch")
			}
			ok(t, f.tryWrite(root, 0, 7, volume.WriteAppend))
			f.sync() // no program has seen this version, so an overwrite could stay in place
			spoil(f)
			if f.hasOnlyGrown(version) {
				t.Errorf("the watch outlasts %s", name)
			}
		}
	})
}

func TestWatchOfAppendsCannotBeForged(t *testing.T) {
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		f, forged := newFile(), format.AppendChanges(nil, 1)
		wantErr(t, "a forged watch", f.m.v().SetHiddenXattr(root, f.ino, format.AppendsName, forged, 0), syscall.EINVAL)
	})
}
