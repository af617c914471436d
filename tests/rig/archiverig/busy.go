// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archiverig

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"scoutfs/archive/env"
	"scoutfs/tests/rig/simtest"
)

// BusyFile is a file that a program changes before each read of the archiver.
type BusyFile struct {
	*Node
	Name   string
	States [][]byte // all contents that the file has had between the changes
	turn   env.Lock // guards States, and the file
}

// NewBusyFile writes a file.
func (h *Node) NewBusyFile(name string, size int) *BusyFile {
	f := &BusyFile{Node: h, Name: name, States: [][]byte{Contents(name, size)}, turn: env.NewLock(1)}
	h.Write(name, f.States[0])
	return f
}

// Data returns the present contents.
func (f *BusyFile) Data() []byte { return f.States[len(f.States)-1] }

// Transact writes the same number to both ends of the file, as a database moves money.
func (f *BusyFile) Transact() {
	data, number := slices.Clone(f.Data()), fmt.Appendf(nil, "%9d", len(f.States))
	for _, off := range []int{0, len(data) - len(number)} {
		copy(data[off:], number)
		f.WriteAt(f.Name, number, int64(off))
	}
	f.States = append(f.States, data)
}

// Log appends a line.
func (f *BusyFile) Log() {
	line := fmt.Appendf(nil, "line %d\n", len(f.States))
	f.Append(f.Name, line)
	f.States = append(f.States, slices.Concat(f.Data(), line))
}

// HasHad reports whether some contents are one of the states.
func (f *BusyFile) HasHad(data []byte) bool {
	return slices.ContainsFunc(f.States, func(state []byte) bool { return bytes.Equal(state, data) })
}

// Disturbed returns a process before whose reads of the file a change is made.
func (f *BusyFile) Disturbed(change func()) *simtest.Process {
	ino := f.Stat(f.Name).Ino
	return f.Hooked(func(c simtest.Call, do func() error) error {
		if c.Ino != ino || c.Op != "ReadOnline" {
			return do()
		}
		defer f.turn.Acquire()()
		change()
		return do()
	})
}

// BackUpDuring makes a backup, which must succeed although the file changes all the time.
func (f *BusyFile) BackUpDuring(change func()) {
	f.T.Helper()
	change()
	if err := FailureOf(RunIn(f.Disturbed(change), BackUpOnly)); err != nil {
		f.T.Fatal(err)
	}
}

// ExpectCopies compares the copies of a file, each of which is a destination and "exact" or
// "mixed". They are sorted, and commas separate them.
func (h *Node) ExpectCopies(name, want string) {
	h.T.Helper()
	var list []string
	for _, c := range h.Ls(name).Copies {
		list = append(list, c.Destination+map[bool]string{false: " exact", true: " mixed"}[c.IsMixed])
	}
	slices.Sort(list)
	if got := strings.Join(list, ", "); got != want {
		h.T.Fatalf("%s has the copies %q, want %q", name, got, want)
	}
}
