// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// unwrittenPages are those of a file of 1 MiB to which a running program has stored.
var unwrittenPages = []int{0, 100, 101, 255}

const unwrittenSize = 1 << 20

// unwrittenFile is a mapped file that had no data.
type unwrittenFile struct {
	mapped *SharedMap
	want   []byte
}

func newUnwrittenFile(t *testing.T, path string, allocate bool) *unwrittenFile {
	MustSucceed(t, "create", WithFile(path, creator, func(fd int) error {
		if allocate {
			return unix.Fallocate(fd, 0, 0, unwrittenSize)
		}
		return unix.Ftruncate(fd, unwrittenSize)
	}))
	return &unwrittenFile{MapShared(t, path, unix.O_RDWR, ReadWrite, unwrittenSize), make([]byte, unwrittenSize)}
}

func (f *unwrittenFile) store(t *testing.T, text string, pages ...int) {
	for _, page := range pages {
		copy(f.want[page*PageSize+7:], text)
		MustSucceed(t, "store", f.mapped.Store(page*PageSize+7, []byte(text)))
	}
}

// holeLookers ask whether the page at an offset has data. The descriptor is older than the store.
var holeLookers = map[string]func(path string, fd int, off int64, pages int) error{
	"SEEK_DATA": func(_ string, fd int, off int64, _ int) error {
		if at, err := unix.Seek(fd, off, unix.SEEK_DATA); at != off {
			return fmt.Errorf("the next data is at %d: %v", at, err)
		}
		return nil
	},
	"SEEK_HOLE": func(_ string, fd int, off int64, _ int) error {
		if at, err := unix.Seek(fd, off, unix.SEEK_HOLE); at < off+PageSize {
			return fmt.Errorf("the next hole is at %d: %v", at, err)
		}
		return nil
	},
	"fstat": func(_ string, fd int, _ int64, pages int) error {
		var st unix.Stat_t
		err := unix.Fstat(fd, &st)
		return errors.Join(err, hasBlocks(&st, pages))
	},
	"stat": func(path string, _ int, _ int64, pages int) error {
		var st unix.Stat_t
		err := unix.Stat(path, &st)
		return errors.Join(err, hasBlocks(&st, pages))
	},
}

func hasBlocks(st *unix.Stat_t, pages int) error {
	if st.Blocks*512 < int64(pages)*PageSize {
		return fmt.Errorf("st_blocks is %d after stores to %d pages", st.Blocks, pages)
	}
	return nil
}

// forUnwrittenFiles runs a test for a sparse and for an allocated file, with its path on each host.
func forUnwrittenFiles(t *testing.T, p hostPair, name string, test func(*testing.T, *unwrittenFile, string)) {
	for _, kind := range []string{"sparse", "allocated"} {
		for _, where := range []string{"here", "elsewhere"} {
			p.run(t, name+"-"+kind+"-"+where, func(t *testing.T, p hostPair) {
				dir := map[string]string{"here": p.here, "elsewhere": p.there}[where]
				test(t, newUnwrittenFile(t, p.here+"/f", kind == "allocated"), dir+"/f")
			})
		}
	}
}

// TestStoredPageIsNoHole asks for holes and blocks after each store, before the kernel writes it
// back.
func TestStoredPageIsNoHole(t *testing.T) {
	forHostPairs(t, func(t *testing.T, p hostPair) {
		for name, look := range holeLookers {
			forUnwrittenFiles(t, p, name, func(t *testing.T, f *unwrittenFile, path string) {
				fd := openFD(t, path, os.O_RDONLY)
				learn(fd)
				for i, page := range unwrittenPages {
					f.store(t, "stored", page)
					NoError(t, fmt.Sprint("page ", page), look(path, fd, int64(page)*PageSize, i+1))
				}
			})
		}
	}, "pagecache", "nopagecache", loneMount)
}

// TestCopyOfMappedFile: programs that skip holes copy what a running program has stored.
func TestCopyOfMappedFile(t *testing.T) {
	forHostPairs(t, func(t *testing.T, p hostPair) {
		for name, script := range map[string]string{
			"cp":          "cp f $copy",
			"cp-inside":   "cp f g; cat g >$copy",
			"tar":         "tar -cSf - f | tar -xOf - >$copy",
			"bsdtar":      "bsdtar -cf - f | bsdtar -xOf - >$copy",
			"scoutfs-cp":  "$scoutfs cp f $copy",
			"scoutfs-dir": "mkdir d; ln f d; $scoutfs cp -r d e; cat e/f >$copy",
			"scoutfs-tar": "$scoutfs tar -c f | tar -xOf - >$copy",
		} {
			forUnwrittenFiles(t, p, name, func(t *testing.T, f *unwrittenFile, path string) {
				f.store(t, "stored", unwrittenPages...)
				copied := t.TempDir() + "/copy"
				out, err := BashIn(filepath.Dir(path), fmt.Sprintf("scoutfs=%s copy=%s; %s", Bin, copied, script))
				MustSucceed(t, out, err)
				got, err := os.ReadFile(copied)
				NoError(t, "the copy", errors.Join(err, difference(got, f.want)))
			})
		}
	}, "pagecache")
}

// TestArchiveOfMappedFile: a backup has what a running program has stored, also to a file that it
// had copied before.
func TestArchiveOfMappedFile(t *testing.T) {
	nodes := NewCluster(t, 2)
	NewArchiver(nodes[0])
	keepCommitting(t, nodes)
	p := hostPair{nodes[0].Mnt, nodes[1].Mnt, nodes}
	forUnwrittenFiles(t, p, "run", func(t *testing.T, f *unwrittenFile, path string) {
		v := nodes[0]
		if filepath.Dir(filepath.Dir(path)) != v.Mnt {
			v = nodes[1]
		}
		name, _ := filepath.Rel(v.Mnt, path) // both are absolute
		for _, text := range []string{"first", "second"} {
			f.store(t, text, unwrittenPages...)
			got := Archiver{Volume: in(v, t)}.Do(fmt.Sprintf(
				"A run --now . >/dev/null 2>&1; tar --warning=none -xOf $(object copy1 %[1]s) %[1]s", name))
			NoError(t, "the "+text+" copy", difference([]byte(got), f.want))
		}
	})
}
