// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/client"
	"scoutfs/format"
	. "scoutfs/tests/harness"
)

// TestCallsByNumber takes a file offline and back by its number.
func TestCallsByNumber(t *testing.T) {
	v := NewVolume(t).Mount()
	m, err := client.Open(v.Mnt)
	if !NoError(t, "open the mount", err) {
		return
	}
	data := bytes.Repeat([]byte("data"), 3*1024)
	inoOf := func(name string) format.Ino {
		NoError(t, "write", os.WriteFile(v.On(name), data, 0o600))
		st, err := m.Lookup(format.RootIno, name)
		NoError(t, "look up", err)
		return st.Ino
	}
	ino, from := inoOf("file"), inoOf("from")
	recent, err := m.Unstable(format.IocWalkEntry{}, 100)
	if !slices.ContainsFunc(recent, func(e format.IocWalkEntry) bool { return e.Ino == from }) {
		t.Errorf("the index lacks the new inode %d: %v, %v", from, recent, err)
	}
	checkXattrsByNumber(t, m, ino)

	a, err := m.Attrs(ino)
	st, statErr := m.Stat(ino)
	if err != nil || statErr != nil || st != a.Stat || a.Size != 3*4096 || a.Online != a.Size || a.Version == 0 {
		t.Fatalf("attributes %+v and %+v: %v, %v", a, st, err, statErr)
	}
	got := make([]byte, 4*4096)
	read := func(version uint64) error { _, err := m.ReadOnline(ino, version, 0, got); return err }
	NoError(t, "read", read(a.Version))
	otherVersion := read(a.Version + 1)
	NoError(t, "release", m.Release(ino, a.Version, a.Size))
	extents, err := m.Extents(ino, 0)
	if offline := read(0); otherVersion != unix.ESTALE || offline != unix.ESTALE ||
		fmt.Sprint(extents, err) != "[{0 12288 0 true false}] <nil>" {
		t.Errorf("reads return %v and %v; extents %v, %v", otherVersion, offline, extents, err)
	}
	NoError(t, "stage", m.Stage(ino, a.Version, 0, data[:4096]))
	NoError(t, "stage a hole", m.StageHole(ino, a.Version, 4096, 4096))
	NoError(t, "stage from a file", m.StageFrom(ino, from, a.Version, 8192, 4096))
	clear(data[4096:8192])
	if n, err := m.ReadOnline(ino, a.Version, 0, got); err != nil || !bytes.Equal(got[:n], data) {
		t.Errorf("the staged file has %d other bytes: %v", n, err)
	}
	if _, err := m.Attrs(1 << 40); err != unix.ESTALE {
		t.Errorf("an inode that is not there: %v", err)
	}
	m.Close()
}

// checkXattrsByNumber uses more bytes than one call can return.
func checkXattrsByNumber(t *testing.T, m *client.Mount, ino format.Ino) {
	large := []byte(strings.Repeat("v", format.MaxXattrValue))
	want := []client.Xattr{{Name: "scoutfs.hide.kept", Value: []byte("1")}}
	for _, name := range []string{"trusted.a", "user.a", "user.b"} {
		want = append(want, client.Xattr{Name: name, Value: large})
		NoError(t, "set", m.SetXattr(ino, name, large))
	}
	NoError(t, "set", m.SetHidden(ino, "scoutfs.hide.kept", "1", unix.XATTR_CREATE))
	NoError(t, "set", m.SetHidden(ino, "scoutfs.hide.gone", "", 0))
	NoError(t, "remove", m.RemoveHidden(ino, "scoutfs.hide.gone"))
	if err := m.SetHidden(ino, "scoutfs.hide.gone", "", unix.XATTR_REPLACE); err != unix.ENODATA {
		t.Errorf("replace what is not there: %v", err)
	}
	for withUser, want := range map[bool][]client.Xattr{true: want, false: want[:2]} {
		var got []client.Xattr
		NoError(t, "list", m.Xattrs(ino, withUser, func(x client.Xattr) bool { got = append(got, x); return true }))
		slices.SortFunc(got, func(x, y client.Xattr) int { return cmp.Compare(x.Name, y.Name) })
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("with user.* %v: %d xattrs, want %d", withUser, len(got), len(want))
		}
	}
}

func TestInodeCallRefusals(t *testing.T) {
	v := NewVolume(t).Mount()
	m, err := client.Open(v.Mnt)
	if !NoError(t, "open the mount", err) {
		return
	}
	defer m.Close()
	for _, capability := range []int{unix.CAP_SYS_ADMIN, unix.CAP_DAC_OVERRIDE, unix.CAP_DAC_READ_SEARCH} {
		result := make(chan error)
		go func() {
			runtime.LockOSThread()
			head, caps := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
			NoError(t, "capget", unix.Capget(&head, &caps[0]))
			less := caps
			less[0].Effective &^= 1 << capability
			NoError(t, "capset", unix.Capset(&head, &less[0]))
			_, err := m.Stat(format.RootIno)
			if NoError(t, "capset", unix.Capset(&head, &caps[0])) {
				runtime.UnlockOSThread()
			}
			result <- err
		}()
		if err := <-result; err != unix.EPERM {
			t.Errorf("without the capability %d: %v", capability, err)
		}
	}
	NoError(t, "remount", unix.Mount("", v.Mnt, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, ""))
	if err := m.SetHidden(format.RootIno, "scoutfs.hide.mark", "", 0); err != unix.EROFS {
		t.Errorf("on a read-only mount: %v", err)
	}
}
