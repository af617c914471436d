// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archiverig

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"scoutfs/archive"
	"scoutfs/archive/past"
	"scoutfs/tests/rig/simtest"
)

// Browsing is a mounted archive without the kernel.
type Browsing struct {
	*past.Library
	T       testing.TB
	Cost    *Cost
	Process *simtest.Process
}

// BrowseIn opens the mounted archive in a given process.
func (h *Node) BrowseIn(p *simtest.Process, mayFetch bool, addresses ...string) Browsing {
	h.T.Helper()
	p.Env.Spill.Memory = 0
	b := Browsing{T: h.T, Cost: CostOf(p), Process: p}
	var err error
	b.Library, err = archive.OpenPast(p.Ctx, p.Env, addresses, mayFetch)
	if err != nil {
		h.T.Fatal(err)
	}
	return b
}

// Find looks up a path at a time.
func (b Browsing) Find(at time.Time, name string) *past.File {
	b.T.Helper()
	f, err := b.Root(at)
	for base := range strings.SplitSeq(name, "/") {
		if err == nil {
			f, err = b.Lookup(f, base)
		}
	}
	if err != nil {
		b.T.Fatalf("%s at %v: %v", name, at, err)
	}
	return f
}

// Read reads a whole file.
func (b Browsing) Read(f *past.File) (data []byte, _ error) {
	r, err := b.NewReader(f)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	data = make([]byte, 0, f.Size)
	for err == nil && int64(len(data)) < f.Size {
		var part []byte
		part, err = r.Read(int64(len(data)), 5000)
		data = append(data, part...)
	}
	return data, err
}

// Expect compares the result of reading a file.
func (b Browsing) Expect(f *past.File, want []byte, wantErr error) {
	b.T.Helper()
	if got, err := b.Read(f); !errors.Is(err, wantErr) || err == nil && !bytes.Equal(got, want) ||
		!bytes.HasPrefix(want, got) {
		b.T.Fatalf("%s has %d bytes %.20q and the error %v, want %d and %v", f.Path(), len(got), got, err, len(want),
			wantErr)
	}
}

// ExpectText compares the contents that a file had at a time.
func (b Browsing) ExpectText(at time.Time, name, want string) {
	b.T.Helper()
	b.Expect(b.Find(at, name), []byte(want), nil)
}

// ExpectLogged demands a line of the log about a path.
func (b Browsing) ExpectLogged(want string) {
	b.T.Helper()
	if log := b.Process.Log(); !strings.Contains(log, want) {
		b.T.Errorf("the log lacks %q:\n%s", want, log)
	}
}

// Visit returns the time of a name in the top directory.
func (b Browsing) Visit(name string) time.Time {
	b.T.Helper()
	at, err := b.TimeOf(name)
	if err != nil {
		b.T.Fatal(err)
	}
	return at
}
