// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package importer_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"scoutfs/archive"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

func expectReadable(w *World, want bool, names ...string) {
	w.T.Helper()
	for _, name := range names {
		if w.MayRead(7, name) != want {
			w.T.Errorf("a user may read %s: %v", name, !want)
		}
	}
}

func mkdirOpen(w *World, names ...string) {
	for _, name := range names {
		w.Mkdir(name)
		w.Chmod(name, 0o755)
	}
}

func TestImportWithoutModesIsPrivateUntilItsTopIsOpened(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.FillNAS(100, "f", "hr/salaries")
		w.Run(Importing(archive.ImportOptions{}, nil))
		expectReadable(w, false, "old/f", "old/hr/salaries")
		w.Chmod("old", 0o755)
		w.FillNAS(100, "later", "more/later")
		w.Run(Importing(archive.ImportOptions{}, nil))
		expectReadable(w, true, "old/f", "old/hr/salaries", "old/later", "old/more/later")
	})
}

func TestImportWithoutModesIntoOpenDirectory(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.FillNAS(100, "f", "hr/2020/salaries", "there/f")
		mkdirOpen(w, "old", "old/there")
		w.Run(Importing(archive.ImportOptions{}, nil))
		w.FillNAS(200, "f", "later")
		w.Run(Importing(archive.ImportOptions{}, nil))
		expectReadable(w, false, "old/f", "old/hr/2020/salaries", "old/there/f", "old/later")
		if mode := w.Stat("old").Mode & 0o777; mode != 0o755 {
			t.Errorf("the top has got the mode %o", mode)
		}
		w.Chmod("old/hr", 0o755)
		w.Run(Importing(archive.ImportOptions{}, nil))
		expectReadable(w, true, "old/hr/2020/salaries")
	})
}

func TestImportOfListKeepsItsModes(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.FillNAS(100, "open/known", "open/unknown", "implied/known")
		mkdirOpen(w, "old")
		w.Run(Importing(ListOf("path,size,mode\nopen/,0,0755\nopen/known,100,0644\nopen/unknown,100,\n"+
			"implied/known,100,0644\n"), nil))
		expectReadable(w, true, "old/open/known")
		expectReadable(w, false, "old/open/unknown", "old/implied/known")
	})
}

func TestImportOfTarWithoutDirectoriesIsPrivate(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		var b bytes.Buffer
		out := tar.NewWriter(&b)
		out.WriteHeader(&tar.Header{Name: "./", Mode: 0o755, Typeflag: tar.TypeDir})
		out.WriteHeader(&tar.Header{Name: "home/kim/letter", Mode: 0o644, Size: 1})
		out.Write([]byte("a"))
		out.Close()
		w.Site.Store(OldNAS).SetBytes("a.tar", b.Bytes())
		mkdirOpen(w, "open")
		for _, dir := range []string{"new", "open"} {
			w.Run(Importing(archive.ImportOptions{Tar: true, Dir: dir}, nil))
			expectReadable(w, false, dir+"/home/kim/letter")
		}
	})
}

func TestImportOfDirectoryKeepsItsProtection(t *testing.T) {
	for name, c := range map[string]struct {
		above, top os.FileMode
		isOpen     bool
	}{"closed above": {0o700, 0o755, false}, "closed": {0o755, 0o750, false}, "open": {0o755, 0o755, true}} {
		above, err := os.MkdirTemp("/tmp", "import") // the parents of t.TempDir are closed
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(above)
		top := filepath.Join(above, "nas"+simtest.HostSuffix)
		err = errors.Join(os.MkdirAll(top+"/d", 0o755), os.WriteFile(top+"/d/f", []byte(name), 0o644),
			os.WriteFile(top+"/g", []byte(name), 0o644), os.Link(top+"/d/f", top+"/link"),
			os.Chmod(top+"/d", 0o755), os.Chmod(top+"/d/f", 0o644), os.Chmod(top+"/g", 0o644),
			os.Chmod(top, c.top), os.Chmod(above, c.above))
		if err != nil {
			t.Fatal(err)
		}
		Simulate(t, func(t *testing.T, w *World) {
			mkdirOpen(w, "open")
			for _, dir := range []string{"new", "open", "new", "open"} {
				w.Run(Importing(archive.ImportOptions{Address: top, Dir: dir}, nil))
				expectReadable(w, c.isOpen, dir+"/d/f", dir+"/g", dir+"/link")
			}
		})
	}
}
