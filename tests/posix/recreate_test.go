// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"fmt"
	"math"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/client"
	"scoutfs/format"
	. "scoutfs/tests/harness"
)

// TestRecreateTogether makes 100 inodes with one request, under names that the kernel has just
// found to be free. Another request gets their paths.
func TestRecreateTogether(t *testing.T) {
	v := NewVolume(t)
	v.Options = "metrics_addr=" + countedAt
	m := v.Mount().Client()
	AwaitText(t, func() string { return fmt.Sprint(requestsServed(t, "ioctl")) }, `^[1-9]`)
	v.Sh("mkdir d")
	dir, err := m.Lookup(format.RootIno, "d")
	NoError(t, "look up", err)
	for round := range 3 {
		in := fmt.Sprintf("cd %s/d; dir=%d-0 file=%[2]d-1; ", v.Mnt, round)
		v.Prints(fmt.Sprint(2+round), in+"[ ! -e $dir ]; [ ! -e $file ]; stat -c %h .")
		inos, before := make([]format.Ino, 100), requestsServed(t, "ioctl")
		m.Together(len(inos), func(m *client.Mount, i int) {
			w := format.WholeInode{Dir: dir.Ino, Name: fmt.Sprint(round, "-", i), MaxIno: math.MaxUint64}
			if w.Item.Mode = unix.S_IFDIR | 0o700; i > 0 {
				w.Item = format.Inode{Mode: unix.S_IFREG | 0o640, UID: 5, Size: 10, DataVersion: 3, OfflineBlocks: 1}
			}
			w.AddXattr("user.seq", []byte("is "+client.DataSeqHere), true)
			var err error
			inos[i], err = m.Recreate(&w)
			NoError(t, "recreate", err)
			if path, err := m.Path(inos[i]); path != "d/"+w.Name || err != nil {
				t.Errorf("%s has the path %q: %v", w.Name, path, err)
			}
		})
		if got := requestsServed(t, "ioctl") - before; got != 2 {
			t.Errorf("%d ioctls", got)
		}
		a, err := m.Attrs(inos[1])
		NoError(t, "read the attributes", err)
		v.Prints(fmt.Sprint(inos[1], " 640 5 10 is ", a.DataSeq),
			in+"[ -d $dir ]; echo $(stat -c '%i %a %u %s' $file) $(getfattr --only-values -n user.seq $file)")
	}
}

// TestRecreateNeedsItsGuard removes the guard while it is open, so that its inode stays.
func TestRecreateNeedsItsGuard(t *testing.T) {
	v := NewVolume(t).Mount()
	m := v.Client()
	f, err := os.Create(v.On("guard"))
	NoError(t, "create", err)
	defer f.Close()
	guard, err := m.Lookup(format.RootIno, "guard")
	NoError(t, "look up", err)
	for i, want := range []error{nil, unix.ESTALE} {
		w := format.WholeInode{Dir: format.RootIno, Name: fmt.Sprint(i), MaxIno: math.MaxUint64}
		w.Item.Mode = unix.S_IFREG | 0o640
		w.Guard = guard.Ino
		if _, err := m.Recreate(&w); err != want {
			t.Errorf("got %v, want %v", err, want)
		}
		v.Prints("0 81a0", "cd "+v.Mnt+"; rm -f guard; stat -c '%n %f' *")
	}
}
