// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package released opens the volumes, archives and cartridges that our releases have written. They
// lie in tests/testdata/releases, whose README.md describes them. It needs tar, but not root.
package released

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"

	"scoutfs/block"
	"scoutfs/tests/rig/simdisk"
)

// Feature is something that all sets from release 0.N on contain. Its value is that N.
type Feature int

// The features of the sets.
const (
	Volume    Feature = 1
	Archive   Feature = 2
	Sealed    Feature = 3 // also segments, two versions of a file, the cluster key and a project
	Imports   Feature = 4
	Tapes     Feature = 4
	Checksums Feature = 5
	Changes   Feature = 6 // checksums that outlast a change, undecided damage, the witness and streams
	AuditLog  Feature = 7 // also a timetable, and the limits of downloads
	Groups    Feature = 8 // a hold, a total limit and a rule's retention
)

// CartridgeRecords is the capacity of the stored cartridges.
const CartridgeRecords = 60

// Set is the directory with the data of one release. Its name is the release's number.
type Set string

// Has reports whether the set contains a feature.
func (s Set) Has(f Feature) bool {
	var minor Feature
	_, err := fmt.Sscanf(filepath.Base(string(s)), "0.%d", &minor)
	return err != nil || minor >= f
}

// Path returns the path of a file of the set.
func (s Set) Path(name string) string { return filepath.Join(string(s), name) }

// Numbered returns the set of a release, such as "0.1".
func Numbered(t testing.TB, number string) Set {
	t.Helper()
	dir, err := os.Getwd()
	must(t, err)
	for ; dir != "/"; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			break
		}
	}
	return Set(filepath.Join(dir, "tests/testdata/releases", number))
}

// Each runs a subtest for each set that has a feature.
func Each(t *testing.T, f Feature, test func(*testing.T, Set)) {
	t.Helper()
	entries, err := os.ReadDir(string(Numbered(t, "")))
	must(t, err)
	found := false
	for _, e := range entries {
		if s := Numbered(t, e.Name()); e.IsDir() && s.Has(f) {
			found = true
			t.Run(e.Name(), func(t *testing.T) { test(t, s) })
		}
	}
	if !found {
		t.Fatalf("there is no set of release 0.%d or later", f)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s Set) open(t testing.TB, name string) io.ReadCloser {
	t.Helper()
	packed, err := os.ReadFile(s.Path(name))
	must(t, err)
	r, err := zstd.NewReader(bytes.NewReader(packed), zstd.WithDecoderConcurrency(1))
	must(t, err)
	return r.IOReadCloser()
}

// Unpack extracts a tar file of the set, or some of its members, into a new directory.
func (s Set) Unpack(t testing.TB, name string, members ...string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	r := s.open(t, name)
	defer r.Close()
	c := exec.Command("tar", append([]string{"-xSf", "-", "-C", dir}, members...)...)
	c.Stdin = r
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("unpack %s: %v\n%s", s.Path(name), err, out)
	}
	return dir
}

// Manifest returns the rest of each line of the set's manifest, by the line's first word.
func (s Set) Manifest(t testing.TB) map[string][]string {
	t.Helper()
	r := s.open(t, "manifest.txt.zst")
	defer r.Close()
	text, err := io.ReadAll(r)
	must(t, err)
	m := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		first, rest, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		m[first] = append(m[first], rest)
	}
	return m
}

// Disk copies an unpacked device into memory, without reading its holes.
func Disk(t testing.TB, path string) *simdisk.Disk {
	t.Helper()
	f, err := os.Open(path)
	must(t, err)
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	must(t, err)
	d := simdisk.New(size, simdisk.Options{Name: filepath.Base(path)})
	buf := block.AlignedBuf(64 << 10)
	defer block.FreeBuf(buf)
	for off := int64(0); ; off += int64(len(buf)) {
		if off, err = unix.Seek(int(f.Fd()), off, unix.SEEK_DATA); err == unix.ENXIO {
			return d
		}
		must(t, err)
		off -= off % int64(len(buf))
		_, err = f.ReadAt(buf, off)
		must(t, err)
		must(t, block.WriteAt(d, buf, off))
	}
}
