// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	"scoutfs/format"
	"scoutfs/volume"
)

var lastPlace = format.IocXattrIndexEntry{Major: 255, Minor: format.MaxKeyU64, Ino: format.Ino(format.MaxKeyU64)}

// allTotals reads all totals that were committed, a few at a time.
func (m *mount) allTotals(t testing.TB) (list []format.IocXattrTotal) {
	t.Helper()
	m.v().DropWeak()
	var from [3]uint64
	for ok := true; ok; {
		ts, err := m.v().Totals(from, 3)
		if err != nil {
			t.Fatal(err)
		}
		if len(ts) == 0 {
			return list
		}
		list = append(list, ts...)
		from, ok = ts[len(ts)-1].Next()
	}
	return list
}

// allPlaces reads the xattr index in the same way.
func (m *mount) allPlaces(t testing.TB) (list []format.IocXattrIndexEntry) {
	t.Helper()
	m.v().DropWeak()
	var from format.IocXattrIndexEntry
	for ok := true; ok; {
		es, err := m.v().XattrIndex(&from, &lastPlace, 3)
		if err != nil {
			t.Fatal(err)
		}
		if len(es) == 0 {
			return list
		}
		list = append(list, es...)
		from, ok = es[len(es)-1].Next()
	}
	return list
}

// compareTagged compares totals and xattr index with the xattrs of the model, all
// changes being committed.
func (f *tester) compareTagged(m *mount) {
	f.t.Helper()
	totals := map[[3]uint64]format.IocXattrTotal{}
	var places []format.IocXattrIndexEntry
	for _, n := range f.m.All() {
		for name, val := range n.Xattrs {
			tags, _ := format.ParseTags(name)
			if tags&format.TagTotl != 0 {
				abc, _ := format.ParseTotlName(name)
				add, err := strconv.ParseUint(val, 10, 64)
				f.want(err, 0)
				t := totals[abc]
				totals[abc] = format.IocXattrTotal{Name: abc, Total: t.Total + add, Count: t.Count + 1}
			}
			if tags&format.TagIndx != 0 {
				major, minor, _ := format.ParseIndxName(name)
				places = append(places, format.IocXattrIndexEntry{Major: major, Minor: minor, Ino: n.Ino})
			}
		}
	}
	got := map[[3]uint64]format.IocXattrTotal{}
	for _, t := range m.allTotals(f.t) {
		got[t.Name] = t
	}
	if d := gocmp.Diff(totals, got); d != "" {
		f.fatal("totals: %s", d)
	}
	slices.SortFunc(places, func(a, b format.IocXattrIndexEntry) int {
		return cmp.Or(cmp.Compare(a.Major, b.Major), cmp.Compare(a.Minor, b.Minor), cmp.Compare(a.Ino, b.Ino))
	})
	if got := m.allPlaces(f.t); !slices.Equal(places, got) {
		f.fatal("xattr index has %v, want %v", got, places)
	}
}

// TestProperty56_DeletedFilesLeaveTotalsAndIndex changes what another mount has written, before and
// after that one has left.
func TestProperty56_DeletedFilesLeaveTotalsAndIndex(t *testing.T) {
	w := newWorld(t, 2)
	a, b := w.mount(mountOptions{}), w.mount(mountOptions{})
	want := func(total, count uint64, places int) {
		t.Helper()
		ok(t, b.v().Fsync(root, rootIno))
		list := b.allTotals(t)
		if total == 0 && len(list) == 0 {
			return
		}
		if len(list) != 1 || list[0].Total != total || list[0].Count != count || list[0].Name != [3]uint64{1, 2, 3} {
			t.Fatalf("totals %+v, want %d, %d", list, total, count)
		}
		if got := b.allPlaces(t); len(got) != places {
			t.Fatalf("xattr index %+v, want %d places", got, places)
		}
	}
	var inos []format.Ino
	for i := range 4 {
		f := must[volume.Attr](t)(a.v().Create(root, rootIno, fmt.Sprint("f", i), 0o600)).Ino
		ok(t, a.v().Setxattr(root, f, "scoutfs.totl.x.1.2.3", []byte("10"), 0))
		ok(t, a.v().Setxattr(root, f, "scoutfs.indx.x.5.6", nil, 0))
		ok(t, a.v().Setxattr(root, f, "scoutfs.indx.y.5.6", nil, 0)) // the same place
		inos = append(inos, f)
	}
	ok(t, a.v().Fsync(root, rootIno))
	want(40, 4, 4)
	ok(t, b.v().Setxattr(root, inos[0], "scoutfs.totl.x.1.2.3", []byte("3"), 0))
	ok(t, b.v().Removexattr(root, inos[1], "scoutfs.totl.x.1.2.3"))
	ok(t, b.v().Removexattr(root, inos[1], "scoutfs.indx.x.5.6"))
	want(23, 3, 4)
	ok(t, b.v().Removexattr(root, inos[1], "scoutfs.indx.y.5.6"))
	want(23, 3, 3)
	b.close()
	b = w.mount(mountOptions{})
	want(23, 3, 3)
	a.close()
	want(23, 3, 3)
	for i := range inos {
		ok(t, b.v().Unlink(root, rootIno, fmt.Sprint("f", i)))
	}
	b.close()
	b = w.mount(mountOptions{})
	want(0, 0, 0)
	if places := b.allPlaces(t); len(places) != 0 {
		t.Errorf("xattr index still has %+v", places)
	}
	b.close()
	w.check()
}
