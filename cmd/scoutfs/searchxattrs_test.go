// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/binary"
	"math"
	"syscall"
	"testing"

	"scoutfs/format"
)

// TestSearchXattrs gets two inodes from each call. Either the flag ends the search or a
// call that finds none.
func TestSearchXattrs(t *testing.T) {
	for _, flag := range []uint64{format.IocSearchXattrsEnd, 0} {
		all := []format.Ino{5, 7, 8, 1 << 40}
		calls := 0
		dir := fake(t, func(nr format.IoctlNr, arg []byte) (n int, _ error) {
			calls++
			a, _ := format.Load[format.IocSearchXattrsArgs](arg)
			name := string(memory(a.NamePtr, int(a.NameBytes)))
			if nr != format.IocSearchXattrs || a.NrInodes != 1_000_000 || a.LastIno != math.MaxUint64 ||
				name != "scoutfs.srch.x" {
				t.Errorf("ioctl %08x %+v %q", uint32(nr), a, name)
			}
			for _, ino := range all {
				if ino >= a.NextIno && n < 2 {
					binary.LittleEndian.PutUint64(memory(a.InodesPtr+uint64(8*n), 8), uint64(ino))
					n++
				}
			}
			if calls == 2 {
				a.OutputFlags = flag
			}
			copy(arg, format.Bytes(&a))
			return n, nil
		})
		scoutfs("search-xattrs", "-p", dir, "scoutfs.srch.x").check(t, 0, "5\n7\n8\n1099511627776\n", "")
		if want := 3 - int(flag); calls != want {
			t.Errorf("%d calls, want %d", calls, want)
		}
		calls = 0
		scoutfs("search-xattrs", "--json", "-p", dir, "scoutfs.srch.x").check(t, 0,
			`{"ino":5}`+"\n"+`{"ino":7}`+"\n"+`{"ino":8}`+"\n"+`{"ino":1099511627776}`+"\n", "")
	}
}

func TestSearchWithoutTag(t *testing.T) {
	dir := fake(t, func(format.IoctlNr, []byte) (int, error) { return 0, syscall.EINVAL })
	scoutfs("search-xattrs", "-p", dir, "user.x").check(t, 1,
		"", "'user.x' is no name with the tag srch, such as scoutfs.srch.NAME: invalid argument\n"+
			"scoutfs: search-xattrs failed: Invalid argument (22)\n")
}

func TestListHidden(t *testing.T) {
	all := []string{"scoutfs.hide.a\x00scoutfs.hide.\x01\xff b\x00", "scoutfs.hide.c\x00"}
	dir := fake(t, func(nr format.IoctlNr, arg []byte) (n int, _ error) {
		a, _ := format.Load[format.IocListxattrHiddenArgs](arg)
		if nr != format.IocListxattrHidden || a.BufBytes < 256 {
			t.Errorf("ioctl %08x %+v", uint32(nr), a)
		}
		if int(a.IDPos) < len(all) {
			n = copy(memory(a.BufPtr, int(a.BufBytes)), all[a.IDPos])
			a.IDPos++
		}
		copy(arg, format.Bytes(&a))
		return n, nil
	})
	scoutfs("list-hidden-xattrs", dir).check(t, 0, "scoutfs.hide.a\nscoutfs.hide.?? b\nscoutfs.hide.c\n", "")
	all = []string{"scoutfs.hide.\xff\x00scoutfs.hide.\x01é b\x00"}
	scoutfs("list-hidden-xattrs", "--json", dir).check(t, 0,
		`{"name":"scoutfs.hide.�","name_base64":"c2NvdXRmcy5oaWRlLv8="}`+"\n"+
			`{"name":"scoutfs.hide.\u0001é b"}`+"\n", "")
}
