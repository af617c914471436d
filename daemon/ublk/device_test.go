// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package ublk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/base/syncs"
	"scoutfs/iouring"
	"scoutfs/volume"
)

// simDriver is a driver with one queue, and that queue's ring.
type simDriver struct {
	t        *testing.T
	features uint64
	busy     int // how often cmdStartRecovery fails
	commands []uint32
	params   params

	results  chan [2]int // for Wait: id and result
	fetched  chan int    // tags that the driver has
	requests [depth]request
	buffers  [depth][]byte
	replies  [depth]chan int32
}

func (s *simDriver) control(cmd, _ uint32, _ uint64, arg any) error {
	s.commands = append(s.commands, cmd)
	switch cmd {
	case cmdAdd:
		info := arg.(*deviceInfo)
		info.ID, info.Queues, info.Features = 3, 1, info.Features&s.features
	case cmdSetParams:
		s.params = *arg.(*params)
	case cmdStartRecovery:
		if s.busy--; s.busy >= 0 {
			return syscall.EBUSY
		}
	case cmdStart, cmdEndRecovery:
		for range depth {
			<-s.fetched
		}
	case cmdStop:
		for tag := range depth {
			s.results <- [2]int{tag, -int(syscall.ENODEV)}
		}
	}
	return nil
}

func (s *simDriver) open(*deviceInfo) ([]ring, error) { return []ring{s}, nil }
func (s *simDriver) request(tag int) request          { return s.requests[tag] }
func (s *simDriver) copy(int, []byte, bool) error     { return nil }
func (s *simDriver) transfer(int, int, *iouring.Op)   { s.t.Error("a transfer was not started") }
func (s *simDriver) listen()                          {}
func (s *simDriver) wake()                            { s.results <- [2]int{idWake, 8} }
func (s *simDriver) close()                           {}

func (s *simDriver) Wait() (uint64, int) {
	r := <-s.results
	return uint64(r[0]), r[1]
}

func (s *simDriver) fetch(cmd uint32, tag int, result int32, buf []byte) {
	if cmd == cmdCommit {
		s.replies[tag] <- result
		return
	}
	s.buffers[tag], s.replies[tag] = buf, make(chan int32, 1)
	s.fetched <- tag
}

func (s *simDriver) send(tag int, r request) <-chan int32 {
	s.requests[tag] = r
	s.results <- [2]int{tag, 0}
	return s.replies[tag]
}

// simFile notes its calls. Those of a test come one after the other, except for a Sync that waits.
type simFile struct {
	data  [8192]byte
	calls []string
	err   error
	gate  chan struct{} // Sync waits for it
}

func (f *simFile) note(call string) error {
	f.calls = append(f.calls, call)
	return f.err
}

func (f *simFile) Read(off int64, buf []byte) error {
	copy(buf, f.data[off:])
	return f.note("read")
}

func (f *simFile) Write(off int64, data []byte) error {
	copy(f.data[off:], data)
	return f.note("write")
}

func (f *simFile) Sync() error {
	if f.gate != nil {
		<-f.gate
	}
	return f.note("sync")
}

func (f *simFile) Zero(_, _ int64, keep bool) error               { return f.note(fmt.Sprint("zero ", keep)) }
func (*simFile) Start(*volume.Transfer, int64, []byte, bool) bool { return false }
func (*simFile) HasPages() bool                                   { return false }
func (*simFile) DropPages()                                       {}

func newDevice(t *testing.T, features uint64) (*device, *simDriver, *simFile) {
	s, f := &simDriver{
		t: t, features: features, results: make(chan [2]int, 2*depth), fetched: make(chan int, depth),
	}, &simFile{}
	d := &device{
		driver: s, file: f, log: slog.New(slog.DiscardHandler), stopping: make(chan struct{}),
		requests: new(syncs.Gate),
	}
	d.size.Store(int64(len(f.data)))
	ok(t, d.add(&Record{Number: -1, Queues: 4}))
	return d, s, f
}

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestLayout(t *testing.T) {
	if info, p := binary.Size(deviceInfo{}), binary.Size(params{}); info != 64 || p != 116 {
		t.Errorf("the structures have %d and %d bytes, the kernel's 64 and 116", info, p)
	}
}

func TestRequests(t *testing.T) {
	d, s, f := newDevice(t, 0)
	ok(t, d.start(4096))
	const eio, enospc = -int32(syscall.EIO), -int32(syscall.ENOSPC)
	copy(s.buffers[0], "data")
	for tag, c := range []struct {
		request
		err   error
		want  int32
		calls []string
	}{
		{request{opWrite, 0, 4096, 4096}, nil, 4096, []string{"write"}},
		{request{opRead, 0, 4096, 512}, nil, 512, []string{"read"}},
		{request{opWrite, flagFUA, 0, 4096}, nil, 4096, []string{"write", "sync"}},
		{request{opFlush, 0, -512, 0}, nil, 0, []string{"sync"}},
		{request{opDiscard, 0, 0, 8192}, nil, 0, []string{"zero false"}},
		{request{opZero, flagNoUnmap, 0, 8192}, nil, 0, []string{"zero true"}},
		{request{opWrite, flagFUA, 0, 4096}, syscall.EDQUOT, enospc, []string{"write"}},
		{request{opFlush, 0, 0, 0}, syscall.EIO, eio, []string{"sync"}},
		{request{opWrite, 0, 8192, 512}, nil, eio, nil},
		{request{99, 0, 0, 512}, nil, eio, nil},
	} {
		f.calls, f.err = nil, c.err
		if got := <-s.send(tag, c.request); got != c.want || !slices.Equal(f.calls, c.calls) {
			t.Errorf("%+v: result %d after %q, want %d after %q", c.request, got, f.calls, c.want, c.calls)
		}
	}
	if !bytes.HasPrefix(s.buffers[1], []byte("data")) {
		t.Errorf("read %q", s.buffers[1][:4])
	}
	f.err, f.gate = nil, make(chan struct{})
	flush := s.send(0, request{op: opFlush})
	<-s.send(1, request{op: opRead, n: 512}) // passes the flush
	close(f.gate)
	<-flush
	if err := d.grow(1 << 20); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("growth without the feature: %v", err)
	}
	ok(t, d.stop())
	if want := []uint32{
		cmdFeatures, cmdAdd, cmdSetParams, cmdStart, cmdStop, cmdDeleteAsync,
	}; !slices.Equal(s.commands, want) || s.params.Sectors != 16 {
		t.Errorf("commands %x and %d sectors, want %x and 16", s.commands, s.params.Sectors, want)
	}
}

func TestResume(t *testing.T) {
	d, s, f := newDevice(t, featureUpdateSize)
	d.readOnly, s.busy = true, 1
	ok(t, d.resume())
	if got := <-s.send(0, request{op: opDiscard, n: 4096}); got >= 0 {
		t.Errorf("discard of a read-only device: %d", got)
	}
	ok(t, d.grow(1<<20))
	ok(t, d.stop())
	want := []uint32{
		cmdFeatures, cmdAdd, cmdStartRecovery, cmdStartRecovery, cmdEndRecovery, cmdUpdateSize, cmdStop, cmdDeleteAsync,
	}
	if !slices.Equal(s.commands, want) || !slices.Equal(f.calls, []string{"sync"}) {
		t.Errorf("commands %x after %q, want %x after a sync", s.commands, f.calls, want)
	}
}

// A pause waits for requests that are being served. It keeps new ones, and those that were waiting
// for offline data.
func TestPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, s, f := newDevice(t, 0)
		ok(t, d.start(4096))
		f.gate, f.err = make(chan struct{}), volume.ErrRestart
		restarted := s.send(0, request{op: opFlush})
		synctest.Wait()
		if d.requests.Pause() {
			t.Error("the pause does not wait for a request")
		}
		close(f.gate)
		synctest.Wait()
		if !d.requests.Pause() || len(restarted) > 0 {
			t.Error("the pause waits for a request that was restarted, or that has an answer")
		}
		f.calls, f.err, f.gate = nil, nil, make(chan struct{})
		kept := s.send(1, request{op: opWrite, n: 512})
		synctest.Wait()
		if len(f.calls) > 0 || len(kept) > 0 {
			t.Errorf("a request was served during the pause: %q", f.calls)
		}
		d.requests.Resume()
		written := <-kept
		close(f.gate)
		if flushed := <-restarted; written != 512 || flushed != 0 || !d.requests.Pause() {
			t.Errorf("results %d and %d after the pause, want 512, 0 and no request left", written, flushed)
		}
		ok(t, d.stop())
	})
}

func TestRecords(t *testing.T) {
	dir, r := t.TempDir(), Record{Number: 2, File: "/f", Token: 7}
	f, err := r.lock(dir, os.O_CREATE)
	ok(t, err)
	ok(t, r.write(f))
	if err := r.Abandon(dir); !errors.Is(err, syscall.EBUSY) {
		t.Errorf("abandon a device that is served: %v", err)
	}
	for _, r.Served = range []bool{true, false} {
		if list, err := List(dir); err != nil || !slices.Equal(list, []Record{r}) {
			t.Errorf("list %+v, %v, want %+v", list, err, r)
		}
		f.Close()
	}
}
