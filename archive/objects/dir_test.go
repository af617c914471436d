// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/archive/container"
	"scoutfs/tests/rig/testenv"
)

func openTemp(t *testing.T) (string, Store) {
	name := t.TempDir()
	s, err := Open(t.Context(), name, Options{})
	if err != nil {
		t.Fatal(err)
	}
	return name, s
}

func TestDir(t *testing.T) {
	testStore(t, func(t *testing.T) Store {
		_, s := openTemp(t)
		return s
	})
}

func unfinished(t *testing.T, dir string) (names []string) {
	t.Helper()
	list, err := os.ReadDir(filepath.Join(dir, tmpDir))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range list {
		names = append(names, e.Name())
	}
	return names
}

// TestDirKilledWriter: what a killed writer leaves is no object, and the next writer removes it.
func TestDirKilledWriter(t *testing.T) {
	if dir := os.Getenv("OBJECTS_TEST_WRITE"); dir != "" {
		s, err := Open(t.Context(), dir, Options{})
		if err != nil {
			t.Fatal(err)
		}
		wait := container.ReaderFunc(func([]byte) (int, error) { os.Stdout.WriteString("written\n"); select {} })
		t.Fatal(s.Put(t.Context(), "a", io.MultiReader(bytes.NewReader(content(1, 3*chunkSize)), wait), -1, Options{}))
	}
	dir, s := openTemp(t)
	put(t, s, Marker, nil)
	c := exec.Command(os.Args[0], "-test.run=^TestDirKilledWriter$")
	c.Env = append(os.Environ(), "OBJECTS_TEST_WRITE="+dir)
	out, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(out, make([]byte, len("written\n"))); err != nil {
		t.Fatal(err)
	}
	put(t, &directory{path: dir}, "b", nil) // it has not looked for leftovers yet
	if n := len(unfinished(t, dir)); n != 1 {
		t.Errorf("%d unfinished objects, want that of the running writer", n)
	}
	c.Process.Kill()
	c.Wait()
	if got := listed(t, s, "a"); len(got) != 0 {
		t.Errorf("%q are there", got)
	}
	put(t, &directory{path: dir}, "a", []byte("whole"))
	if names := unfinished(t, dir); len(names) != 0 || string(get(t, s, "a", 0, -1)) != "whole" {
		t.Errorf("%q are left", names)
	}
}

// TestDirLeftovers: those of other hosts are removed when they are old.
func TestDirLeftovers(t *testing.T) {
	dir, s := openTemp(t)
	if err := os.Mkdir(filepath.Join(dir, tmpDir), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, age := range map[string]time.Duration{"other.new": 0, "other.old": 2 * sweepTime, bootID() + ".new": 0} {
		name = filepath.Join(dir, tmpDir, name)
		if err := os.WriteFile(name, []byte("half"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(name, time.Time{}, time.Now().Add(-age)); err != nil {
			t.Fatal(err)
		}
	}
	put(t, s, Marker, nil)
	if names := unfinished(t, dir); len(names) != 1 || names[0] != "other.new" {
		t.Errorf("%q are left", names)
	}
}

// TestDirVanished: a disk that is not mounted any longer is no archive without objects, and nothing
// is written into its mount point.
func TestDirVanished(t *testing.T) {
	dir, s := openTemp(t)
	put(t, s, Marker, nil)
	put(t, s, "a", nil)
	for _, empty := range []bool{true, false} {
		if err := os.Rename(dir, dir+".away"); err != nil {
			t.Fatal(err)
		}
		if empty {
			if err := os.Mkdir(dir, 0o700); err != nil {
				t.Fatal(err)
			}
		}
		_, err := s.Stat(t.Context(), "a", Options{})
		wantError(t, err, ErrNoMarker)
		wantError(t, s.Put(t.Context(), "b", strings.NewReader("b"), 1, Options{}), ErrNoMarker)
		if list, err := os.ReadDir(dir); len(list) != 0 {
			t.Errorf("%v is there, %v", list, err)
		}
		os.Remove(dir)
		if err := os.Rename(dir+".away", dir); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Stat(t.Context(), "a", Options{}); err != nil {
			t.Error(err)
		}
	}
}

func TestDirLinkNew(t *testing.T) {
	dir, s := openTemp(t)
	put(t, s, Marker, []byte("old"))
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	for to, want := range map[string]error{Marker: syscall.EEXIST, "new": nil} {
		if err := root.WriteFile("from", nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := linkNew(root, "from", to); !errors.Is(err, want) {
			t.Errorf("%s: %v", to, err)
		}
		if _, err := root.Stat("from"); errors.Is(err, os.ErrNotExist) != (want == nil) {
			t.Errorf("%s: the old name: %v", to, err)
		}
	}
}

// TestSessionHangs: a disk that hangs stops neither the caller nor, when it responds again, the
// cleanup.
func TestSessionHangs(t *testing.T) { synctest.Test(t, testSessionHangs) }

func testSessionHangs(t *testing.T) {
	for _, want := range []error{syscall.ETIMEDOUT, context.Canceled} {
		ctx, cancel := context.WithCancel(t.Context())
		hang, cleaned := make(chan struct{}), make(chan struct{})
		s := newSession()
		write := func([]byte) error {
			if want == context.Canceled {
				cancel()
			}
			<-hang
			return nil
		}
		wantError(t, copyChunks(ctx, s, write, bytes.NewReader(make([]byte, 3*chunkSize))), want)
		wantError(t, s.do(ctx, func() error { t.Error("an operation was started after the hang"); return nil }), want)
		s.end(func() { close(cleaned) })
		select {
		case <-cleaned:
			t.Error("cleaned up while an operation was running")
		case <-time.After(10 * time.Millisecond):
		}
		close(hang)
		<-cleaned
		cancel()
	}
}

// A sweep can remove a new file before its writer has locked it. The writer then takes another one.
func TestDirSweptBeforeLock(t *testing.T) {
	dir, s := openTemp(t)
	put(t, s, Marker, nil)
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	stop, stopped := make(chan struct{}), make(chan struct{})
	defer func() { close(stop); <-stopped }()
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			default:
				sweep(root, time.Now())
			}
		}
	}()
	for range testenv.Size(3000, 300) {
		u := &upload{dir: s.(*directory), key: "a"}
		err := u.create(0)
		if err == nil {
			_, err = root.Lstat(u.tmp)
		}
		u.close()
		if err != nil {
			t.Fatal(err)
		}
	}
}
