// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/objects"
	. "scoutfs/tests/harness"
)

// archiveDisk is a small disk with ext4, and a store of archived objects on it.
type archiveDisk struct {
	*testing.T
	image, mnt string
	objects.Store
}

func (d *archiveDisk) run(name string, args ...string) {
	d.Helper()
	if out, err := Command(Limit, name, args...); err != nil {
		d.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
}

func newArchiveDisk(t *testing.T) *archiveDisk {
	dir := t.TempDir()
	d := &archiveDisk{T: t, image: filepath.Join(dir, "image"), mnt: filepath.Join(dir, "mnt")}
	d.run("truncate", "-s", "64M", d.image)
	d.run("mkfs.ext4", "-q", d.image)
	d.run("mkdir", d.mnt)
	d.run("mount", "-o", "loop", d.image, d.mnt)
	t.Cleanup(func() { _, _ = Command(Limit, "umount", d.mnt) })
	var err error
	d.Store, err = objects.Open(t.Context(), d.mnt, objects.Options{})
	if err != nil {
		t.Fatal(err)
	}
	d.put(objects.Marker, 0)
	return d
}

func (d *archiveDisk) put(key string, size int) {
	d.Helper()
	if err := d.Put(d.Context(), key, bytes.NewReader(make([]byte, size)), int64(size), objects.Options{}); err != nil {
		d.Fatal(err)
	}
}

// has says if a whole object is there; no unfinished ones may be.
func (d *archiveDisk) has(key string, size int64) bool {
	d.Helper()
	if list, err := os.ReadDir(filepath.Join(d.mnt, ".tmp")); err != nil || len(list) != 0 {
		d.Errorf("unfinished objects: %v, %v", list, err)
	}
	info, err := d.Stat(d.Context(), key, objects.Options{})
	if err != nil && !errors.Is(err, syscall.ENOENT) {
		d.Error(err)
	}
	return err == nil && info.Size == size
}

// TestArchiveDiskFull: a full disk refuses an object before its body is read, if the size is known.
func TestArchiveDiskFull(t *testing.T) {
	d := newArchiveDisk(t)
	for _, size := range []int64{1 << 30, -1} {
		body := &io.LimitedReader{R: zeros{}, N: 1 << 30}
		err := d.Put(t.Context(), "a", body, size, objects.Options{})
		if !errors.Is(err, syscall.ENOSPC) || d.has("a", size) || size > 0 && body.N != 1<<30 {
			t.Errorf("size %d: %v after %d bytes", size, err, 1<<30-body.N)
		}
	}
	d.put("a", 1<<20)
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) { clear(b); return len(b), nil }

// TestArchiveDiskIsRead: a verification sees damage on the disk, although the kernel has the object
// from an earlier read.
func TestArchiveDiskIsRead(t *testing.T) {
	d := newArchiveDisk(t)
	const text, off = "the contents of a file", 1536
	NoError(t, "put", d.Put(t.Context(), "a", strings.NewReader(strings.Repeat(" ", off)+text), -1, objects.Options{}))
	read := func() string {
		r, err := d.Open(t.Context(), "a", off, int64(len(text)), objects.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		b, err := io.ReadAll(r)
		NoError(t, "read", err)
		return string(b)
	}
	before := read()
	d.run("sh", "-c", `printf THE | dd of=$0 bs=1 conv=notrunc seek=$(grep -abo "$1" $0 | cut -d: -f1)`, d.image, text)
	if after := read(); before != text || after != "THE"+text[3:] {
		t.Errorf("read %q, then %q", before, after)
	}
}

// TestArchiveDiskHangs: a disk that hangs does not block the archiver, and is usable again
// afterwards.
func TestArchiveDiskHangs(t *testing.T) {
	d := newArchiveDisk(t)
	d.run("fsfreeze", "-f", d.mnt)
	frozen := true
	thaw := func() {
		if frozen {
			d.run("fsfreeze", "-u", d.mnt)
			frozen = false
		}
	}
	t.Cleanup(thaw)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	began := time.Now()
	err := d.Put(ctx, "a", strings.NewReader("a"), 1, objects.Options{})
	if !errors.Is(err, context.DeadlineExceeded) || time.Since(began) > 30*time.Second {
		t.Errorf("%v after %v", err, time.Since(began))
	}
	thaw()
	d.put("b", 5)
	for end := time.Now().Add(Limit); ; time.Sleep(10 * time.Millisecond) { // the cleanup runs now
		if list, err := os.ReadDir(filepath.Join(d.mnt, ".tmp")); err == nil && len(list) == 0 ||
			time.Now().After(end) {
			break
		}
	}
	if d.has("a", 1) || !d.has("b", 5) {
		t.Error("the object of the hang is there, or that after it is not")
	}
}

// TestArchiveDiskUnmounted: between calls the disk can be unmounted; then nothing is written into
// its mount point.
func TestArchiveDiskUnmounted(t *testing.T) {
	d := newArchiveDisk(t)
	d.put("a", 5)
	d.run("umount", d.mnt)
	if err := d.Put(t.Context(), "b", strings.NewReader("b"), 1, objects.Options{}); !errors.Is(err,
		objects.ErrNoMarker) {
		t.Error(err)
	}
	if _, err := d.Stat(t.Context(), "a", objects.Options{}); !errors.Is(err, objects.ErrNoMarker) {
		t.Error(err)
	}
	if list, err := os.ReadDir(d.mnt); err != nil || len(list) != 0 {
		t.Errorf("in the mount point are %v, %v", list, err)
	}
	d.run("mount", "-o", "loop", d.image, d.mnt)
	if !d.has("a", 5) {
		t.Error("the object is gone")
	}
}

// TestArchiveDiskPowerCut: what Put stored is there after a power cut, and what Delete removed is
// not.
func TestArchiveDiskPowerCut(t *testing.T) {
	d := newArchiveDisk(t)
	d.put("objects/3f/old", 5)
	d.run("sync", "-f", d.mnt)
	if err := d.Delete(t.Context(), "objects/3f/old", objects.Options{}); err != nil {
		t.Fatal(err)
	}
	d.put("objects/4a/b/new", 3<<20)
	d.run("cp", "--sparse=always", d.image, d.image+".cut") // without what the kernel still has in memory
	d.run("umount", d.mnt)
	d.run("mount", "-o", "loop", d.image+".cut", d.mnt)
	if !d.has("objects/4a/b/new", 3<<20) || d.has("objects/3f/old", 5) {
		t.Error("the new object is gone, or the deleted one is back")
	}
}
