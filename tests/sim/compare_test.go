// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"

	"github.com/google/go-cmp/cmp"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/tests/rig/fsmodel"
	"scoutfs/volume"
)

// readState reads everything about an inode.
func readState(v *volume.Volume, ino format.Ino) (*fsmodel.State, error) {
	a, err := v.Getattr(root, ino)
	if err != nil {
		return nil, fmt.Errorf("attributes of %d: %w", ino, err)
	}
	s := &fsmodel.State{Attr: a}
	if s.Xattrs, err = readXattrs(v, ino); err != nil {
		return nil, fmt.Errorf("xattrs of %d: %w", ino, err)
	}
	switch s.Kind() {
	case syscall.S_IFDIR:
		s.Entries = map[string]format.Ino{}
		err = v.ReadDir(root, ino, 2, func(e *volume.DirEntry) bool {
			s.Entries[string(e.Name)] = e.Ino
			return true
		})
		if a.Nlink == 0 && err == syscall.ENOENT { // removed, and still in use
			err = nil
		}
	case syscall.S_IFLNK:
		s.Target, err = v.Readlink(root, ino)
	case syscall.S_IFREG:
		s.Data, err = readData(v, ino, int(a.Size))
	}
	if err != nil {
		return nil, fmt.Errorf("contents of %d: %w", ino, err)
	}
	return s, nil
}

func readData(v *volume.Volume, ino format.Ino, size int) ([]byte, error) {
	buf := block.AlignedBuf(1 << 18)
	defer block.FreeBuf(buf)
	var data []byte
	for len(data) < size {
		n, err := v.Read(root, ino, int64(len(data)), buf)
		if err != nil {
			return nil, err
		}
		if n == 0 {
			return nil, fmt.Errorf("ends at %d of %d", len(data), size)
		}
		data = append(data, buf[:n]...)
	}
	return data, nil
}

func readXattrs(v *volume.Volume, ino format.Ino) (map[string]string, error) {
	buf := make([]byte, 1<<16)
	n, err := v.Listxattr(root, ino, buf)
	if err != nil {
		return nil, err
	}
	names := strings.Split(string(buf[:n]), "\x00")
	n, _, _, err = v.ListHidden(root, ino, 0, 0, buf)
	if err != nil {
		return nil, err
	}
	var xattrs map[string]string
	for _, name := range append(names, strings.Split(string(buf[:n]), "\x00")...) {
		if name == "" {
			continue
		}
		n, err := v.Getxattr(root, ino, name, buf)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		if xattrs == nil {
			xattrs = map[string]string{}
		}
		xattrs[name] = string(buf[:n])
	}
	return xattrs, nil
}

// readVolume reads all that can be reached from the root.
func readVolume(v *volume.Volume) (fsmodel.Snapshot, error) {
	snap := fsmodel.Snapshot{}
	queue := []format.Ino{format.RootIno}
	for len(queue) > 0 {
		ino := queue[0]
		queue = queue[1:]
		if snap[ino] != nil {
			continue
		}
		s, err := readState(v, ino)
		if err != nil {
			return nil, err
		}
		snap[ino] = s
		for _, name := range slices.Sorted(maps.Keys(s.Entries)) {
			a, err := v.Lookup(root, ino, name)
			if err != nil || a.Ino != s.Entries[name] {
				return nil, fmt.Errorf("lookup of %q in %d gives %d, the list says %d: %w", name, ino,
					a.Ino, s.Entries[name], err)
			}
			v.Forget(a.Ino, 1)
			queue = append(queue, a.Ino)
		}
	}
	return snap, nil
}

// differ describes the first difference between an inode and the expected one, or returns "".
// It does not compare data: see wrongData.
func differ(got, want *fsmodel.State) string {
	switch {
	case got == nil && want == nil:
		return ""
	case got == nil:
		return "is missing"
	case want == nil:
		return "should not be there"
	}
	if got.Attr != want.Attr {
		return "attributes: " + cmp.Diff(want.Attr, got.Attr)
	}
	if !maps.Equal(got.Entries, want.Entries) {
		return "entries: " + cmp.Diff(want.Entries, got.Entries)
	}
	if !maps.Equal(got.Xattrs, want.Xattrs) {
		return fmt.Sprintf("xattrs %v, want %v", slices.Sorted(maps.Keys(got.Xattrs)),
			slices.Sorted(maps.Keys(want.Xattrs)))
	}
	if got.Target != want.Target {
		return "target"
	}
	return ""
}

// compare returns the first difference of a volume to history[k]. File data may also
// be as in a later state up to history[last], in pieces of tornSize, where
// history[k] has data already: that is overwritten in place.
func compare(got fsmodel.Snapshot, history []fsmodel.Snapshot, k, last int) string {
	want := history[k].Named()
	for _, inos := range [][]format.Ino{slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(got))} {
		for _, ino := range inos {
			if d := differ(got[ino], want[ino]); d != "" {
				return fmt.Sprintf("inode %d: %s", ino, d)
			}
		}
	}
	for ino, s := range want {
		if at := wrongData(got[ino].Data, s, ino, history[k+1:last+1]); at >= 0 {
			return fmt.Sprintf("inode %d of %d bytes: wrong data at %d", ino, len(s.Data), at)
		}
	}
	return ""
}

// wrongData returns the offset of the first piece that is neither as it should
// be nor as it was in a later state; -1 if there is none.
func wrongData(got []byte, want *fsmodel.State, ino format.Ino, later []fsmodel.Snapshot) int {
	if bytes.Equal(got, want.Data) {
		return -1
	}
	for at := 0; at < len(want.Data); at += tornSize {
		end := min(at+tornSize, len(want.Data))
		if bytes.Equal(got[at:end], want.Data[at:end]) {
			continue
		}
		if b := at / sectorSize; b >= len(want.Mapped) || !want.Mapped[b] || !isOneOf(got[at:end], ino, at, later) {
			return at
		}
	}
	return -1
}

// isOneOf reports whether a piece of a file is as in one of the states, where a file
// that is shorter goes on with zeros.
func isOneOf(got []byte, ino format.Ino, at int, states []fsmodel.Snapshot) bool {
	for _, snap := range states {
		s := snap[ino]
		if s == nil {
			continue
		}
		piece := make([]byte, len(got))
		if at < len(s.Data) {
			copy(piece, s.Data[at:])
		}
		if bytes.Equal(got, piece) {
			return true
		}
	}
	return false
}

// isIO reports whether an error is an injected one, or one that follows from it.
func isIO(err error) bool { return errors.Is(err, syscall.EIO) }
