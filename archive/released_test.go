// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"math"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/env"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/released"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
)

// These tests open the data of all releases without root. Those in tests/ do more with it.

// expectContents compares each regular file of a manifest with the bytes that read returns.
// Under -short it takes every eighth of the small ones.
func expectContents(t *testing.T, manifest []string, read func(name string) []byte) {
	t.Helper()
	files, step, maxSize := 0, testenv.Size(1, 8), testenv.Size[int64](math.MaxInt64, 1<<20)
	for _, line := range manifest {
		fields := strings.Fields(line)
		if fields[1][0] != '-' {
			continue
		}
		if size, _ := strconv.ParseInt(fields[6], 10, 64); size > maxSize {
			continue
		}
		files++
		if (files-1)%step != 0 {
			continue
		}
		name, err := strconv.Unquote(`"` + strings.ReplaceAll(fields[0], `"`, `\"`) + `"`)
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		if got := fmt.Sprintf("%x", sha256.Sum256(read(name))); got != fields[8] {
			t.Errorf("%q has the SHA-256 %s, want %s", name, got, fields[8])
		}
	}
	if files == 0 {
		t.Error("the manifest has no files")
	}
}

// expectOnVolume mounts an unpacked volume, reads the files below top, and checks the volume.
func expectOnVolume(t *testing.T, dir, top string, manifest []string) {
	synctest.Test(t, func(t *testing.T) {
		vol := testvolume.Open(t, released.Disk(t, dir+"/meta"), released.Disk(t, dir+"/data"))
		h := NewNode(t, simtest.NewSite(t), "first", vol)
		expectContents(t, manifest, func(name string) []byte { return h.Read(top + name) })
	})
}

// TestReleasedData reads the files from each volume, and then from each destination alone, as a
// mounted archive does.
func TestReleasedData(t *testing.T) {
	released.Each(t, released.Volume, func(t *testing.T, s released.Set) {
		if !s.Has(released.Archive) {
			dir := s.Unpack(t, "volumes.tar.zst")
			expectOnVolume(t, dir+"/clean", "", s.Manifest(t)["clean"])
			testvolume.Check(t, released.Disk(t, dir+"/killed/meta"), released.Disk(t, dir+"/killed/data"))
			return
		}
		dir := s.Unpack(t, "volume.tar.zst")
		expectOnVolume(t, dir, "online/", s.Manifest(t)["online"])
		expectInDestination(t, s, dir+"/copies", "")
		if s.Has(released.Sealed) {
			expectInDestination(t, s, dir+"/sealed", dir+"/archive.key")
		}
	})
}

func expectInDestination(t *testing.T, s released.Set, address, keyFile string) {
	var err error
	e := env.New(nil, slog.New(slog.DiscardHandler))
	if e.Keys, err = ReadKeyFile(keyFile); err != nil {
		t.Fatal(err)
	}
	b := Browsing{T: t}
	b.Library, err = OpenPast(t.Context(), e, []string{address}, false)
	if err != nil {
		t.Fatal(err)
	}
	for tree, manifest := range s.Manifest(t) {
		expectContents(t, manifest, func(name string) []byte {
			data, err := b.Read(b.Find(time.Time{}, tree+"/"+name))
			if err != nil {
				t.Errorf("%s/%s in %s: %v", tree, name, address, err)
			}
			return data
		})
	}
}
