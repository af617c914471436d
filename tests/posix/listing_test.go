// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"fmt"
	"io"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// TestRenameWhileListing renames all files that a program finds in a directory while it lists the
// directory: the loop ends, no file is renamed twice, and after a rewind the program sees the new
// names. A second open directory continues from its position.
func TestRenameWhileListing(t *testing.T) {
	nodes := NewCluster(t, 2)
	const files = 2000
	for i := range files {
		Write(t, nodes[0].On(fmt.Sprint(i)), "")
	}
	dir, err := os.Open(nodes[0].Mnt)
	NoError(t, "open", err)
	defer dir.Close()
	beside, err := os.Open(nodes[0].Mnt)
	NoError(t, "open", err)
	defer beside.Close()
	first, err := beside.Readdirnames(100)
	NoError(t, "list", err)

	rounds := 0
	for ; rounds <= files; rounds++ {
		names, err := dir.Readdirnames(100)
		if err == io.EOF {
			break
		}
		if !NoError(t, "list", err) {
			return
		}
		for i, name := range names {
			by := nodes[i/50] // each mount its half: the lock changes hands twice a round
			if !NoError(t, "rename", os.Rename(by.On(name), by.On("x"+name))) {
				return
			}
		}
	}
	var want []string
	for i := range files {
		want = append(want, fmt.Sprint("x", i))
	}
	slices.Sort(want)
	_, err = dir.Seek(0, io.SeekStart)
	NoError(t, "rewind", err)
	got, err := dir.Readdirnames(-1)
	slices.Sort(got)
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("after %d rounds there are %d names, %v, want each of %d files renamed once", rounds,
			len(got), err, files)
	}
	rest, err := beside.Readdirnames(-1)
	if err != nil || len(first)+len(rest) > files {
		t.Errorf("the other listing has %d names, %v, of a directory that had %d", len(first)+len(rest), err, files)
	}
}

// TestSeekInDirectory: a position of telldir leads back to the same entries, also through another
// descriptor.
func TestSeekInDirectory(t *testing.T) {
	v := NewVolume(t).Mount()
	for i := range 300 {
		Write(t, v.On(fmt.Sprintf("%04d", i)), "")
	}
	open := func() int {
		fd, err := unix.Open(v.Mnt, unix.O_RDONLY|unix.O_DIRECTORY, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { unix.Close(fd) })
		return fd
	}
	read := func(fd int) (names []string) {
		buf := make([]byte, 2048)
		n, err := unix.ReadDirent(fd, buf)
		NoError(t, "read", err)
		_, _, names = unix.ParseDirent(buf[:n], -1, nil)
		return names
	}
	a, b := open(), open()
	read(a)
	at, err := unix.Seek(a, 0, io.SeekCurrent)
	NoError(t, "tell", err)
	want := read(a)
	read(a)
	for _, fd := range []int{a, b} {
		_, err := unix.Seek(fd, at, io.SeekStart)
		NoError(t, "seek", err)
		if got := read(fd); len(got) == 0 || !slices.Equal(got, want) {
			t.Errorf("after a seek: %v, want %v", got, want)
		}
	}
}
