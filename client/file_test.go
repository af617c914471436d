// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"errors"
	"io"
	"iter"
	"slices"
	"syscall"
	"testing"

	"scoutfs/format"
)

// drain returns the errors that a list yields, and stops after the first element if asked to.
func drain[T any](list iter.Seq2[T, error], stop bool) (errs []error) {
	for _, err := range list {
		if errs = append(errs, err); stop {
			break
		}
	}
	return errs
}

// Each list yields the error of its ioctl once, and makes no further call.
func TestListsStopAtAnError(t *testing.T) {
	calls := 0
	f := File{Kernel: func(format.IoctlNr, []byte) (int, error) { calls++; return 0, syscall.EPERM }}
	for _, stop := range []bool{false, true} {
		calls = 0
		lists := [][]error{
			drain(f.Inodes(MetaSeq, format.IocWalkEntry{}, EndOfIndex), stop),
			drain(f.Extents(), stop),
			drain(f.DataWaiting(0, 0), stop),
			drain(f.XattrTotals(), stop),
			drain(f.XattrIndex(format.IocXattrIndexEntry{}, format.IocXattrIndexEntry{Major: 1}), stop),
			drain(f.HiddenXattrs(), stop),
			drain(f.SearchXattrs("scoutfs.srch.a", 8), stop),
			drain(f.Paths(7), stop),
			drain(f.ReferringEntries(7), stop),
		}
		for i, errs := range lists {
			if !slices.Equal(errs, []error{syscall.EPERM}) {
				t.Errorf("list %d: %v", i, errs)
			}
		}
		if calls != len(lists) {
			t.Errorf("%d calls for %d lists", calls, len(lists))
		}
	}
}

// A list reads no further page than its consumer needs.
func TestPagesAreReadOnDemand(t *testing.T) {
	calls := 0
	f := File{Kernel: func(format.IoctlNr, []byte) (int, error) { calls++; return walkPage, nil }}
	n := 0
	for range f.Inodes(DataSeq, format.IocWalkEntry{}, EndOfIndex) {
		if n++; n == 2*walkPage {
			break
		}
	}
	if calls != 2 {
		t.Errorf("%d calls for two pages", calls)
	}
}

func TestPathOfAnInodeWithoutName(t *testing.T) {
	m := &Mount{root: File{Kernel: func(format.IoctlNr, []byte) (int, error) { return 0, syscall.ENOENT }}}
	if path, err := m.Path(7); err != syscall.ENOENT {
		t.Errorf("%q, %v", path, err)
	}
}

func TestStageAll(t *testing.T) {
	const size, start = 2*stagePiece + 5, 4096
	data := make([]byte, size)
	var offsets, progress []uint64
	missing, refusal := 0, error(nil) // of the last piece
	f := File{Kernel: func(_ format.IoctlNr, arg []byte) (int, error) {
		a, _ := format.Load[format.IocStageArgs](arg)
		if offsets = append(offsets, a.Offset); a.Length == stagePiece {
			return stagePiece, nil
		}
		return int(a.Length) - missing, refusal
	}}
	stage := func(n uint64) error {
		return f.StageAll(bytes.NewReader(data), 3, start, n, func(done uint64) { progress = append(progress, done) })
	}
	if err := stage(size); err != nil || !slices.Equal(progress, []uint64{stagePiece, 2 * stagePiece, size}) ||
		!slices.Equal(offsets, []uint64{start, start + stagePiece, start + 2*stagePiece}) {
		t.Errorf("offsets %v, progress %v: %v", offsets, progress, err)
	}
	if err := stage(size + 1); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("a copy that is too short: %v", err)
	}
	for _, want := range []StageError{{start + 2*stagePiece, 4, 5, nil}, {start + 2*stagePiece, 0, 5, syscall.ESTALE}} {
		missing, refusal = want.Size-want.Staged, want.Err
		if got, ok := errors.AsType[*StageError](stage(size)); !ok || *got != want {
			t.Errorf("%v, want %v", got, &want)
		}
	}
}

func TestOpenOfAnotherFileSystem(t *testing.T) {
	_, err := Open("/proc/self")
	if !errors.Is(err, syscall.ENOTTY) || err.Error() != "'/proc/self' is not in a mount of a whole ScoutFS volume" {
		t.Error(err)
	}
}
