// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"errors"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

func testUnmarked(t *testing.T, s Store) {
	put(t, s, Marker, nil)
	put(t, s, "meta/a", []byte("1"))
	wantError(t, s.Delete(t.Context(), Marker, Options{}), nil)
	_, err := s.Stat(t.Context(), "meta/b", Options{})
	wantError(t, err, ErrNoMarker)
	ctx, opts := t.Context(), Options{IsUnmarked: true}
	opened := 0
	for o, err := range s.List(ctx, Readable, opts) {
		wantError(t, err, nil)
		r, err := s.Open(ctx, o.Key, 0, -1, opts)
		if err != nil {
			t.Fatal(err)
		}
		r.Close()
		opened++
	}
	if opened != 1 {
		t.Errorf("%d objects are listed", opened)
	}
}

func TestDirLeavesOutClosedFoldersOfNAS(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	wantError(t, errors.Join(root.Chmod(".", 0o755), root.Mkdir("@eaDir", 0), root.Mkdir("objects", 0)), nil)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	_ = unix.Setfsuid(65534) // root could read both
	list, err := readDir(root, ".", "", nil)
	_ = unix.Setfsuid(os.Geteuid())
	if err != nil || len(list) != 1 || list[0].Key != "objects/" {
		t.Errorf("the listing is %v, %v", list, err)
	}
}
