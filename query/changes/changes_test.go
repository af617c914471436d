// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package changes

import (
	"context"
	"errors"
	"iter"
	"slices"
	"syscall"
	"testing"

	"scoutfs/client"
	"scoutfs/format"

	"github.com/google/go-cmp/cmp"
)

// volume has inodes whose size is their number.
type volume struct {
	stable   uint64
	index    [2][]format.IocWalkEntry
	statErr  map[format.Ino]error
	unlinked format.Ino // has no links
	unnamed  format.Ino // loses its name after the stat
	walks    int
	pathErr  map[format.Ino]error
}

func (v *volume) add(index client.Index, seq uint64, ino format.Ino) {
	v.index[index] = append(v.index[index], format.IocWalkEntry{Major: seq, Ino: ino})
}

func (v *volume) StatfsMore() (format.IocStatfsMoreResult, error) {
	return format.IocStatfsMoreResult{CommittedSeq: v.stable}, nil
}

func (v *volume) WalkInodes(index client.Index, first, last format.IocWalkEntry, buf []format.IocWalkEntry,
) ([]format.IocWalkEntry, error) {
	v.walks++
	list := buf[:0]
	for _, e := range v.index[index] {
		if !isBehind(first, e) && !isBehind(e, last) && len(list) < len(buf) {
			list = append(list, e)
		}
	}
	return list, nil
}

func (v *volume) StatInode(ino format.Ino) (client.Stat, error) {
	st := client.Stat{Mode: syscall.S_IFREG | 0o644, Nlink: 1, Size: int64(ino)}
	if ino == v.unlinked {
		st.Nlink = 0
	}
	return st, v.statErr[ino]
}

func (v *volume) Paths(ino format.Ino) iter.Seq2[client.Path, error] {
	return func(yield func(client.Path, error) bool) {
		if err := v.pathErr[ino]; err != nil {
			yield(client.Path{}, err)
		} else if ino != v.unnamed && yield(client.Path{Path: []byte("first")}, nil) {
			yield(client.Path{Path: []byte("second")}, nil)
		}
	}
}

func catchUp(t *testing.T, f *Feed) (list []Change, flushes int) {
	t.Helper()
	err := f.CatchUp(t.Context(), func(c Change) error { list = append(list, c); return nil },
		func() error { flushes++; return nil })
	if err != nil {
		t.Fatal(err)
	}
	return list, flushes
}

func file(seq uint64, ino format.Ino, data bool) Change {
	return Change{seq, ino, data, syscall.S_IFREG, int64(ino), "first", false}
}

func TestFeed(t *testing.T) {
	v := &volume{stable: 6, statErr: map[format.Ino]error{20: syscall.ESTALE}, unlinked: 21, unnamed: 22}
	for _, e := range [][2]uint64{{3, 9}, {5, 1}, {5, 10}, {6, 11}, {6, 20}, {6, 21}, {6, 22}, {7, 12}} {
		v.add(client.MetaSeq, e[0], format.Ino(e[1]))
	}
	v.add(client.DataSeq, 4, 11)
	v.add(client.DataSeq, 5, 10)
	f := NewFeed(v, 4)
	got, _ := catchUp(t, f)
	want := []Change{file(4, 11, true), {Seq: 5, Ino: 1, Type: syscall.S_IFDIR}, file(5, 10, true), file(6, 11, false)}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
	if got, _ := catchUp(t, f); got != nil || v.walks != 2 {
		t.Errorf("without a new commit: %v after %d reads of an index", got, v.walks)
	}
	v.stable = 7
	if got, _ := catchUp(t, f); !slices.Equal(got, []Change{file(7, 12, false)}) {
		t.Errorf("after a commit: %v", got)
	}
}

// The batches of the two indexes stop at different entries. No change is lost, repeated or of the
// wrong kind.
func TestBatches(t *testing.T) {
	v := &volume{stable: 2}
	var want []Change
	for ino := format.Ino(2); ino < 3*batch; ino++ {
		v.add(client.MetaSeq, 2, ino)
		if ino%2 == 0 {
			v.add(client.DataSeq, 2, ino)
		}
		want = append(want, file(2, ino, ino%2 == 0))
	}
	if got, flushes := catchUp(t, NewFeed(v, 0)); !slices.Equal(got, want) || flushes != 3 {
		t.Errorf("%d changes in %d batches, want %d in 3", len(got), flushes, len(want))
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	n := 0
	err := NewFeed(v, 0).CatchUp(ctx, func(Change) error { n++; cancel(); return nil }, func() error { return nil })
	if err != nil || n != batch {
		t.Errorf("interrupted after %d changes: %v", n, err)
	}
}

func TestInodeCannotBeOpened(t *testing.T) {
	v := &volume{stable: 2, statErr: map[format.Ino]error{7: syscall.EPERM}}
	v.add(client.MetaSeq, 2, 7)
	err := NewFeed(v, 0).CatchUp(t.Context(), nil, nil)
	if !errors.Is(err, syscall.EPERM) || err.Error() != "inode 7: operation not permitted" {
		t.Error(err)
	}
}

func TestFeedContinuesWithoutPath(t *testing.T) {
	v := &volume{stable: 1, pathErr: map[format.Ino]error{10: syscall.ENAMETOOLONG, 11: syscall.ELOOP}}
	for ino := range format.Ino(3) {
		v.add(client.MetaSeq, 1, 10+ino)
	}
	got, _ := catchUp(t, NewFeed(v, 0))
	want := []Change{file(1, 10, false), file(1, 11, false), file(1, 12, false)}
	want[0].Path, want[0].Deep, want[1].Path = "", true, ""
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}
