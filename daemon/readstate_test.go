// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bytes"
	"encoding/gob"
	"slices"
	"testing"

	"scoutfs/daemon/ublk"
	"scoutfs/format"
	"scoutfs/fusefs"
	"scoutfs/fusefs/fuseconn"
	"scoutfs/fusefs/kernelcache"
	"scoutfs/mount"
)

func sampleState() *handoverState {
	conn := func(fd int) *fuseconn.State {
		head := make([]byte, fuseHeaderSize)
		return &fuseconn.State{
			Dir: "/mnt", FD: fd, Init: make([]byte, 104), Queues: 2, Marks: fd + 1,
			Requests: []fuseconn.KeptRequest{{FD: -1, CPU: 1}, {FD: -1, Head: head}, {FD: fd, Head: head}},
		}
	}
	return &handoverState{
		Reply: 3, Program: 4, Meta: "/dev/meta", Conn: conn(5),
		Kernel: kernelcache.State{Pinned: true, Invalidated: []uint64{7}},
		FS: fusefs.State{
			Listings: map[uint64]uint64{1: 2}, Asked: []uint64{8},
		},
		Status: []fusefs.StatusState{{Name: "sysfs", Conn: conn(7), Lock: 9}},
		Mount:  &mount.State{Rid: 1, Meta: 10, Data: 11, Locks: []format.NetLock{{}}},
		Blocks: []ublk.State{{Lock: 12}},
	}
}

func encodeState(t testing.TB, h *handoverState) []byte {
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(h); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestReadStateRefuses(t *testing.T) {
	if _, err := readState(bytes.NewReader(encodeState(t, sampleState()))); err != nil {
		t.Fatal(err)
	}
	for name, damage := range map[string]func(*handoverState){
		"no mount":             func(h *handoverState) { h.Mount = nil },
		"no connection":        func(h *handoverState) { h.Conn = nil },
		"no status connection": func(h *handoverState) { h.Status[0].Conn = nil },
		"short INIT":           func(h *handoverState) { h.Conn.Init = h.Conn.Init[:minInitSize-1] },
		"too many queues":      func(h *handoverState) { h.Conn.Queues = 1 << 40 },
		"unknown queue":        func(h *handoverState) { h.Conn.Requests[0].CPU = 2 },
		"short request":        func(h *handoverState) { h.Conn.Requests[2].Head = nil },
	} {
		h := sampleState()
		damage(h)
		if _, err := readState(bytes.NewReader(encodeState(t, h))); err == nil {
			t.Errorf("%s: the state is accepted", name)
		}
	}
}

// A state that is accepted can be restored, and handed on with the same descriptors.
func FuzzHandoverState(f *testing.F) {
	f.Add(encodeState(f, sampleState()))
	f.Add([]byte("\xfc\x7f\xff\xff\xff")) // a message of 2 GiB
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := readState(bytes.NewReader(b))
		if err != nil {
			return
		}
		fs := fusefs.New(nil, fusefs.Options{})
		fs.Restore(&h.FS)
		if got := fs.State().Listings; len(got) != len(h.FS.Listings) {
			t.Errorf("listings %v are restored as %v", h.FS.Listings, got)
		}
		next, err := readState(bytes.NewReader(encodeState(t, h)))
		if err != nil {
			t.Fatalf("the next program refuses the state: %v", err)
		}
		if !slices.Equal(next.descriptors(), h.descriptors()) {
			t.Errorf("descriptors %v become %v", h.descriptors(), next.descriptors())
		}
	})
}
