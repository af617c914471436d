// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package paths

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/btree/view"
	"scoutfs/format"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestTableSpills(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	entry := func(i int) Entry {
		return Entry{format.Ino(3 * i), format.Ino(i), bytes.Repeat([]byte{byte(i)}, 1+i%255), uint64(i + 7)}
	}
	const n, memory = 1500, 2 * pageSize
	table := NewTable(Options{Memory: memory})
	defer table.Close()
	for i := 1; i <= n; i++ {
		must(t, table.Add(entry(i)))
	}
	if table.Add(entry(n)) == nil {
		t.Error("an inode was added twice")
	}
	if size := len(table.memory)*pageSize + 8*len(table.index); size > 2*memory || table.stride < 4 {
		t.Errorf("%d bytes in memory, and the stride is %d", size, table.stride)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 || !strings.HasPrefix(table.file.Name(), dir) {
		t.Errorf("the file is %s, and the directory has %v, %v", table.file.Name(), left, err)
	}
	equal := func(x, y Entry) bool {
		return x.Ino == y.Ino && x.Parent == y.Parent && x.Pos == y.Pos && bytes.Equal(x.Name, y.Name)
	}
	r := table.Reader()
	for ino := range 3*n + 3 {
		e, ok, err := r.Lookup(format.Ino(ino))
		must(t, err)
		if ok != (ino > 0 && ino%3 == 0) || ok && !equal(e, entry(ino/3)) {
			t.Fatalf("inode %d: %+v, %v", ino, e, ok)
		}
	}
}

func TestTempFileAvoidsTheVolume(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	f, err := (&Options{Avoid: func(d string) bool { return d == dir }}).TempFile()
	must(t, err)
	defer f.Close()
	if strings.HasPrefix(f.Name(), dir) {
		t.Errorf("the file is %s", f.Name())
	}
}

// withChain calls fn with a view of directories that are each in the one before.
func withChain(t *testing.T, n int, fn func(*view.View, []format.Ino)) {
	synctest.Test(t, func(t *testing.T) {
		disk, chain := testvolume.New(t, testvolume.Options{}), []format.Ino{format.RootIno}
		root := &volume.Caller{Capable: func(*volume.Caller, int) bool { return true }}
		must(t, disk.Mount().Use(func(v *volume.Volume) error {
			for i := range n {
				a, err := v.Mkdir(root, chain[i], fmt.Sprint(i), 0o755)
				must(t, err)
				v.Forget(a.Ino, 1)
				chain = append(chain, a.Ino)
			}
			return v.Commit(root)
		}))
		v, err := view.Newest(disk.Meta.Clone())
		must(t, err)
		fn(v, chain)
	})
}

func TestResolver(t *testing.T) {
	withChain(t, 6, func(v *view.View, chain []format.Ino) {
		for _, o := range []struct {
			leaves   uint64 // as if they had been read before
			hasTable bool
		}{{0, false}, {minLeaves + 1, true}} {
			p := New(context.Background(), Options{}, chain[2], chain[4])
			r := p.Resolver()
			r.use(v)
			r.state.leaves.Store(o.leaves)
			d, err := r.Dir(v, chain[5])
			must(t, err)
			paths := []string{string(d.AppendPath(nil, nil)), string(d.AppendPath([]byte("x/"), d.Top.Parent.Top))}
			if !slices.Equal(paths, []string{"0/1/2/3/4/", "x/2/3/4/"}) || d.Depth != 5 || d.Top.Ino != chain[4] {
				t.Errorf("%q of %+v", paths, d)
			}
			if d.Parent.Parent.Top.Ino != chain[2] {
				t.Error("a directory is below its subdirectory")
			}
			if (r.reader != nil) != o.hasTable || o.hasTable && r.cursor.Leaves() > 0 {
				t.Errorf("%+v: the reader is %p, and %d leaves were read", o, r.reader, r.cursor.Leaves())
			}
			if _, err := r.Dir(v, chain[6]+1); !errors.As(err, new(*NoPath)) || !errors.Is(err, syscall.EIO) {
				t.Errorf("a directory that does not exist: %v", err)
			}
			p.Close()
		}
	})
}

// withTable returns a resolver that takes the parents of directories from a function.
func withTable(t *testing.T, v *view.View, first, end format.Ino, parent func(format.Ino) format.Ino) *Resolver {
	p, table := New(context.Background(), Options{}), NewTable(Options{})
	t.Cleanup(p.Close)
	for ino := first; ino < end; ino++ {
		must(t, table.Add(Entry{Ino: ino, Parent: parent(ino), Name: []byte("d")}))
	}
	r := p.Resolver()
	r.use(v)
	r.state.table, r.reader = table, table.Reader()
	return r
}

func TestLoopsAndLongChains(t *testing.T) {
	withChain(t, 1, func(v *view.View, _ []format.Ino) {
		const first = 1 << 20
		for size := range format.Ino(9) {
			r := withTable(t, v, first, first+20, func(ino format.Ino) format.Ino {
				if ino == first {
					return first + size
				}
				return ino - 1
			})
			for _, ino := range []format.Ino{first + 12, first + 19, first} {
				if _, err := r.Dir(v, ino); err == nil || err.(*NoPath).Err != errLoop {
					t.Errorf("below a loop of %d: %v", size+1, err)
				}
			}
		}

		// The first fifth is a chain, and the rest is in the root.
		const deep = 2 * cachedDirs
		r := withTable(t, v, first, first+5*deep, func(ino format.Ino) format.Ino {
			if ino == first || ino >= first+deep {
				return format.RootIno
			}
			return ino - 1
		})
		climbed := 0
		for ino := format.Ino(first); ino < first+5*deep; ino++ {
			d, err := r.Dir(v, ino)
			must(t, err)
			if ino == first+deep-1 && string(d.AppendPath(nil, nil)) != strings.Repeat("d/", deep) {
				t.Error("the longest path is wrong")
			}
			climbed += len(r.chain)
		}
		if climbed > 2*5*deep || len(r.known) > cachedDirs+10 {
			t.Errorf("%d steps for %d directories, and %d are in memory", climbed, 5*deep, len(r.known))
		}
	})
}
