// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"math"
	"testing"

	"scoutfs/format"
)

// TestReadXattrTotals gets two totals from each call; the last one has the last name.
func TestReadXattrTotals(t *testing.T) {
	const most = math.MaxUint64
	all := []format.IocXattrTotal{
		{Name: [3]uint64{1, 2, 3}, Total: 55, Count: 10},
		{Name: [3]uint64{1, 2, most}, Total: most, Count: 1},
		{Name: [3]uint64{1, 3, 0}, Total: 1 << 62, Count: 2},
		{Name: [3]uint64{most, most, most}, Total: 7, Count: most - 1},
	}
	var from [][3]uint64
	dir := fake(t, func(nr format.IoctlNr, arg []byte) (int, error) {
		a, _ := format.Load[format.IocReadXattrTotalsArgs](arg)
		if nr != format.IocReadXattrTotals || a.TotalsPtr%8 != 0 || a.TotalsBytes < 40*1000 {
			t.Errorf("ioctl %08x %+v", uint32(nr), a)
		}
		at := 2 * len(from)
		from = append(from, a.PosName)
		for i := range 2 {
			copy(memory(a.TotalsPtr+uint64(40*i), 40), format.Bytes(&all[at+i]))
		}
		return 2, nil
	})
	scoutfs("read-xattr-totals", "-p", dir).check(t,
		0, "1.2.3 = 55, 10\n1.2.18446744073709551615 = -1, 1\n1.3.0 = 4611686018427387904, 2\n"+
			"18446744073709551615.18446744073709551615.18446744073709551615 = 7, -2\n", "")
	if len(from) != 2 || from[0] != [3]uint64{} || from[1] != [3]uint64{1, 3, 0} {
		t.Errorf("calls from %v", from)
	}
	from = nil
	scoutfs("read-xattr-totals", "--json", "-p", dir).check(t, 0, `{"name":"1.2.3","total":55,"count":10}`+"\n"+
		`{"name":"1.2.18446744073709551615","total":-1,"count":1}`+"\n"+
		`{"name":"1.3.0","total":4611686018427387904,"count":2}`+"\n"+
		`{"name":"18446744073709551615.18446744073709551615.18446744073709551615","total":7,"count":-2}`+"\n", "")
}

func TestReadXattrIndex(t *testing.T) {
	all := []format.IocXattrIndexEntry{
		{Major: 0, Minor: 30, Ino: 11565}, {Major: 7, Minor: 42, Ino: 1281}, {Major: 7, Minor: 42, Ino: math.MaxUint64},
		{Major: 7, Minor: 43, Ino: 5}, {Major: 255, Minor: math.MaxUint64, Ino: math.MaxUint64},
	}
	calls := 0
	dir := fake(t, func(nr format.IoctlNr, arg []byte) (n int, _ error) {
		calls++
		a, _ := format.Load[format.IocReadXattrIndexArgs](arg)
		if nr != format.IocReadXattrIndex || a.EntriesNr < 1000 {
			t.Errorf("ioctl %08x %+v", uint32(nr), a)
		}
		for i := range all {
			if e := &all[i]; n < 3 && !e.Less(&a.First) && !a.Last.Less(e) {
				copy(memory(a.EntriesPtr+uint64(24*n), 24), format.Bytes(e))
				n++
			}
		}
		return n, nil
	})
	const end = "255.18446744073709551615 = 18446744073709551615\n"
	scoutfs("read-xattr-index", "-p", dir).check(t,
		0, "0.30 = 11565\n7.42 = 1281\n7.42 = 18446744073709551615\n7.43 = 5\n"+end, "")
	if calls != 2 {
		t.Errorf("%d calls", calls)
	}
	scoutfs("read-xattr-index", "-p", dir, "7.42.1282").check(t, 0, "7.42 = 18446744073709551615\n7.43 = 5\n"+end, "")
	scoutfs("read-xattr-index", "--json", "-p", dir, "--", "7.0.0", "0x7.-1.-1").check(t, 0,
		`{"major":7,"minor":42,"ino":1281}`+"\n"+
			`{"major":7,"minor":42,"ino":18446744073709551615}`+"\n"+`{"major":7,"minor":43,"ino":5}`+"\n", "")
	for _, v := range []struct{ first, last, want string }{
		{"1.2", "1.2.3", "place '1.2' in the index is not MAJOR.MINOR.INO"},
		{"256.2.3", "1.2.3", "place '256.2.3' in the index: major is above 255"},
		{"1.2.3", "1.x.3", "place in the index 'x' is not a number such as 12 or 0xc"},
		{"1.2.4", "1.2.3", "first place '1.2.4' is behind the last one '1.2.3'"},
	} {
		scoutfs("read-xattr-index", "-p", dir, v.first, v.last).check(t, 1, "",
			v.want+": invalid argument\nscoutfs: read-xattr-index failed: Invalid argument (22)\n")
	}
}
