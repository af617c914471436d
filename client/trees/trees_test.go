// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/tests/rig/testenv"
)

// recorder is an observer that keeps the failures.
type recorder struct {
	Observer
	mu       sync.Mutex
	failures []error
	warnings []error
}

func (r *recorder) Done(string, string, bool) {}
func (r *recorder) Progress(int, int64)       {}

func (r *recorder) Failed(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures = append(r.failures, err)
}

func (r *recorder) Warn(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.warnings = append(r.warnings, err)
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func streamOf(t *testing.T, members ...tar.Header) *bytes.Buffer {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range members {
		h.Mode = 0o751
		must(t, w.WriteHeader(&h))
		_, err := w.Write(bytes.Repeat([]byte{'x'}, int(h.Size)))
		must(t, err)
	}
	must(t, w.Close())
	return &b
}

func into(dir string) TarOptions {
	return TarOptions{Dir: dir, Keep: KeepMode | KeepTimes}
}

// TestUnpackStaysInside extracts random members whose names and links point at a neighbouring
// directory.
func TestUnpackStaysInside(t *testing.T) {
	rng := rand.New(rand.NewPCG(testenv.Seed(t), 0))
	top := t.TempDir()
	must(t, os.Mkdir(top+"/out", 0o700), os.WriteFile(top+"/out/a", nil, 0o600))
	state := func() (st [2]unix.Stat_t) {
		must(t, unix.Lstat(top+"/out", &st[0]), unix.Lstat(top+"/out/a", &st[1]))
		return st
	}
	want := state()
	names := []string{"a", "b", "a", "b", "a/a", "a/b", "b/a", "a/out/a", ".", "..", "../out", "../out/a", top + "/out"}
	types := []byte{tar.TypeReg, tar.TypeDir, tar.TypeSymlink, tar.TypeSymlink, tar.TypeLink, tar.TypeFifo}
	var r recorder
	for i := range testenv.Bulk(200) {
		members := make([]tar.Header, 12)
		for i := range members {
			members[i] = tar.Header{
				Typeflag: types[rng.IntN(len(types))],
				Name:     names[rng.IntN(len(names))], Linkname: names[rng.IntN(len(names))],
			}
		}
		dir := fmt.Sprint(top, "/", i)
		must(t, os.Mkdir(dir, 0o700), Unpack(streamOf(t, members...), nil, into(dir), &r))
		if state() != want {
			t.Fatalf("these members have changed the neighbour: %+v", members)
		}
	}
	if !strings.Contains(fmt.Sprint(r.failures), "a symbolic link in its path") {
		t.Error("no member has tried to pass a link")
	}
}

func TestCutStreamLeavesWholeFiles(t *testing.T) {
	for _, size := range []int64{5000, 3 << 20} {
		dir := t.TempDir()
		b := streamOf(t, tar.Header{Name: "a", Size: size}, tar.Header{Name: "b", Size: size})
		b.Truncate(b.Len() - 3000)
		err := Unpack(b, nil, into(dir), new(recorder))
		data, _ := os.ReadFile(dir + "/a")
		if names, _ := os.ReadDir(dir); err == nil || len(names) != 1 || int64(len(data)) != size {
			t.Errorf("size %d: %v, names %v, %d bytes", size, err, names, len(data))
		}
	}
}

func TestOnlyWholeMemberReplacesDirectory(t *testing.T) {
	cut := streamOf(t, tar.Header{Name: "a", Size: 3 << 20})
	cut.Truncate(cut.Len() - 3000)
	for name, c := range map[string]struct {
		stream  *bytes.Buffer
		isWhole bool
	}{
		"file":               {streamOf(t, tar.Header{Name: "a", Size: 3 << 20}), true},
		"pipe":               {streamOf(t, tar.Header{Name: "a", Typeflag: tar.TypeFifo}), true},
		"cut file":           {cut, false},
		"link without first": {streamOf(t, tar.Header{Name: "a", Typeflag: tar.TypeLink, Linkname: "b"}), false},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			must(t, os.Mkdir(dir+"/a", 0o700))
			var r recorder
			err := errors.Join(Unpack(c.stream, nil, into(dir), &r), errors.Join(r.failures...))
			if (err == nil) != c.isWhole {
				t.Errorf("the errors are: %v", err)
			}
			names, err := os.ReadDir(dir)
			must(t, err)
			if len(names) != 1 || names[0].IsDir() == c.isWhole {
				t.Errorf("the target has %v", names)
			}
		})
	}
}

// TestLargeTree passes the limits of paths, of batches, of drafts and of waiting directories.
func TestLargeTree(t *testing.T) {
	var members []tar.Header
	add := func(dir string) {
		members = append(members, tar.Header{Name: dir + "/", Typeflag: tar.TypeDir})
		if len(members)%5 != 0 {
			members = append(members, tar.Header{Name: dir + "/f", Size: 3})
		}
	}
	for i := range 25 {
		add("t" + strings.Repeat("/"+strings.Repeat("n", 200), i))
	}
	for i := range testenv.Size(maxOpenDirs+2*batchEntries, batchEntries) {
		add(fmt.Sprint("t/", i))
	}
	a, b := t.TempDir(), t.TempDir()
	var r recorder
	var packed bytes.Buffer
	must(t, Unpack(streamOf(t, members...), nil, into(a), &r),
		Copy([]string{a + "/t"}, b, CopyOptions{Keep: KeepAll, Recursive: true}, &r),
		Pack(&packed, []string{"t"}, into(b), &r))
	Remove([]string{a + "/t", b + "/t"}, RemoveOptions{Recursive: true}, &r)
	must(t, errors.Join(r.failures...), os.Remove(a), os.Remove(b))
	in := tar.NewReader(&packed)
	sizes := map[string]int64{}
	for h, err := in.Next(); err == nil && h.Mode == 0o751 && h.ModTime.Unix() == 0; h, err = in.Next() {
		sizes[h.Name] = h.Size
	}
	for _, h := range members {
		if size, ok := sizes[h.Name]; !ok || size != h.Size {
			t.Fatalf("%s is missing or differs", h.Name)
		}
	}
}

func TestEndlessCopiesAreRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.MkdirAll("a/b", 0o700), os.Symlink(".", "a/loop"))
	var r recorder
	must(t, Copy([]string{"a"}, "a/b/c", CopyOptions{Recursive: true, FollowAll: true}, &r))
	if len(r.failures) != 2 || !errors.Is(errors.Join(r.failures...), unix.ELOOP) {
		t.Error(r.failures)
	}
}
