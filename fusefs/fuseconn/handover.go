// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/block/zerocopy"
	"scoutfs/host/mountpoint"
	"scoutfs/host/process"
	"scoutfs/iouring"
)

// State is a frozen connection. It is valid in the same process after an exec that keeps its
// descriptors open.
type State struct {
	Dir, Real, Dev string
	MountID        uint64
	FD             int
	Init           []byte     // the INIT request, with only the flags that its reply had
	Tokens         uint64     // how many tokens SyncPages has sent
	Syncfs         bool       // the kernel sends SYNCFS to the mount
	Bell           *BellState // nil unless the mount's loop device has one behind it
	HidesRoot      bool       // the top directory is [TopNode]

	Queues       int // 0 over /dev/fuse
	Marks        int // the descriptor that holds the anchor
	AnchorTokens uint64
	Pools        uint64 // the address of the pools, 0 without zero copy

	Requests []KeptRequest
}

// KeptRequest is a request without a reply, or the token of a parked entry.
type KeptRequest struct {
	Head, Data []byte // the pieces of the request; empty for a token

	FD int // the descriptor of the connection, or -1 for an entry

	// The kernel takes the reply from the addresses that the entry was registered with.
	CPU                     int
	HeaderAddr, PayloadAddr uint64
	Header                  []byte
	// HasRoom says that the addresses of a huge page belong to the payload. A program that does not
	// know the field leaves those behind the payload unused.
	HasRoom bool

	Ring int // the descriptor of the ring that has the pages of the request, 0 if it has none
}

// Descriptors returns the descriptors that have to stay open.
func (s *State) Descriptors() []int {
	fds := []int{s.FD}
	if s.Queues > 0 {
		fds = append(fds, s.Marks)
	}
	if s.Bell != nil {
		fds = append(fds, s.Bell.FD, s.Bell.Loop)
	}
	for i := range s.Requests {
		if fd := s.Requests[i].Ring; fd != 0 {
			fds = append(fds, fd)
		}
	}
	return fds
}

// keepInit keeps the INIT request. A later handler gets it too, and cannot choose flags that the
// kernel was not asked for.
func (c *Conn) keepInit(request, reply []byte) {
	c.initRequest = bytes.Clone(request)
	for _, at := range [...]struct{ in, out int }{{12, 12}, {16, 32}} { // flags, flags2
		if len(request) >= inHeaderSize+at.in+4 {
			in := c.initRequest[inHeaderSize+at.in:]
			binary.LittleEndian.PutUint32(in, binary.LittleEndian.Uint32(in)&binary.LittleEndian.Uint32(reply[at.out:]))
		}
	}
}

func (c *Conn) state() *State {
	s := &State{
		Dir: c.dir, Real: c.real, Dev: c.dev, MountID: c.id, FD: c.fd, Init: c.initRequest, Tokens: c.count.Load(),
	}
	s.Syncfs, s.HidesRoot = c.syncs.isDirect, c.top.hidesRoot.Load()
	if b := c.syncs.bell; c.HasBellBelow() {
		s.Bell = &BellState{FD: b.fd, Loop: b.loop, Ring: b.ring}
	}
	c.mu.Lock()
	for _, a := range c.waiting {
		s.Requests = append(s.Requests, a.kept())
	}
	c.mu.Unlock()
	if u := c.uring; u != nil {
		s.Queues, s.Marks, s.AnchorTokens = len(u.queues), u.anchor.marks, u.anchor.count.Load()
		if u.pools != nil {
			s.Pools = process.Address(u.pools.buffers)
		}
		for i := range u.queues {
			q := &u.queues[i]
			q.mu.Lock()
			for _, e := range q.parked {
				s.Requests = append(s.Requests, e.place())
			}
			q.mu.Unlock()
		}
	}
	return s
}

// place describes the entry without its request.
func (e *entry) place() KeptRequest {
	return KeptRequest{
		FD: -1, CPU: e.queue.cpu, HeaderAddr: process.Address(e.short), PayloadAddr: process.Address(e.payload.b),
		Header: e.short[:ringHeaderSize], HasRoom: e.payload.room != nil,
	}
}

func (e *entry) kept() KeptRequest {
	r := e.place()
	r.Head, r.Data = e.ins[0], e.ins[1]
	if e.ring != nil {
		r.Ring = e.ring.FD()
	}
	return r
}

// Adopt continues a connection that this process has frozen before an exec. It has to be called
// before anything else maps memory through process.MapFixed. It changes nothing in the kernel, so
// after an error another program can adopt the same state. Of o only MinIdle, Log, Syncs, Buffer,
// Free and ZeroCopy count.
func Adopt(s *State, o Options) (*Conn, error) {
	c := &Conn{dir: s.Dir, real: s.Real, dev: s.Dev, id: s.MountID, fd: s.FD, minIdle: int32(cmp.Or(o.MinIdle, 2)),
		log:    cmp.Or(o.Log, slog.Default()),
		memory: newArena(o.Buffer, o.Free), active: map[*activity]struct{}{}, waiting: map[uint64]*activity{},
		begun: make(chan struct{}), stopped: make(chan struct{}), initRequest: s.Init, adopted: s, lent: o.ZeroCopy}
	if slices.ContainsFunc(s.Requests, func(r KeptRequest) bool { return r.FD >= 0 && r.FD != s.FD }) {
		return nil, errors.New("fuse: a request from a release before 0.7 still waits: try again when it has ended")
	}
	c.count.Store(s.Tokens)
	c.top.hidesRoot.Store(s.HidesRoot)
	c.syncs.isWanted, c.syncs.isDirect = o.Syncs, s.Syncfs
	if err := mountpoint.KeepNamespace(); err != nil {
		return nil, err
	}
	c.setMinor(binary.LittleEndian.Uint32(s.Init[inHeaderSize+4:]))
	if s.Queues == 0 {
		return c, nil
	}
	u := c.newUring()
	if err := unix.SchedGetaffinity(0, &u.cpus); err != nil {
		return nil, fmt.Errorf("fuse: own CPUs: %w", err)
	}
	u.makeQueues(s.Queues)
	u.anchor.c, u.anchor.marks = c, s.Marks
	u.anchor.count.Store(s.AnchorTokens)
	u.anchor.held.Store(true)
	u.memory, c.memory, c.uring = c.memory, newArena(nil, nil), u
	if s.Pools != 0 {
		if err := u.adoptPools(s.Pools); err != nil {
			return nil, fmt.Errorf("fuse: pools of %s: %w", s.Dir, err)
		}
	}
	pages := map[uint64][]byte{}
	for i := range s.Requests {
		if r := &s.Requests[i]; r.FD < 0 {
			if err := u.adoptEntry(r, pages); err != nil {
				return nil, fmt.Errorf("fuse: entries of %s: %w", s.Dir, err)
			}
		}
	}
	return c, nil
}

// adoptEntry maps the memory of an entry again. pages has the pages of headers so far.
func (u *uring) adoptEntry(r *KeptRequest, pages map[uint64][]byte) (err error) {
	size := os.Getpagesize()
	at := r.HeaderAddr &^ uint64(size-1)
	if pages[at] == nil {
		if pages[at], err = process.MapFixedAt(at, size, 0); err != nil {
			return err
		}
	}
	q, short := &u.queues[r.CPU], pages[at][r.HeaderAddr-at:][:shortSize:shortSize]
	copy(short, r.Header)
	e, err := q.keptEntry(r, short)
	if err != nil {
		return err
	}
	if len(r.Head) == 0 {
		e.replyError(e.unique(), 0)
		q.mu.Lock()
		defer q.mu.Unlock()
		q.parked = append(q.parked, e)
		return nil
	}
	e.ins[0] = r.Head
	if len(r.Data) > 0 {
		e.ins[1] = e.payload.b[:copy(e.payload.b, r.Data)]
	}
	q.claimEntry()
	u.adopted = append(u.adopted, e)
	return nil
}

// keptEntry makes the entry of r, with its payload and its pages. short has the header.
func (q *queue) keptEntry(r *KeptRequest, short []byte) (e *entry, err error) {
	if q.u.pools == nil {
		payload, err := r.mapPayload()
		if err != nil {
			return nil, err
		}
		return entryAt(q, short, payload), nil
	}
	e = q.pooledEntry(short)
	if len(r.Head) > 0 {
		e.choosePayload(binary.LittleEndian.Uint32(r.Head[4:]))
	}
	if e.hasPages() {
		e.ring, err = iouring.AdoptCommands(r.Ring, zerocopy.MaxOps)
	}
	return e, err
}

func (r *KeptRequest) mapPayload() (memory, error) {
	if !r.HasRoom {
		b, err := process.MapFixedAt(r.PayloadAddr, MaxWrite, unix.MAP_NORESERVE)
		return memory{b: b}, err
	}
	room, err := process.MapFixedAt(r.PayloadAddr, process.HugePage, unix.MAP_NORESERVE)
	if err != nil {
		return memory{}, err
	}
	return growableIn(room), nil
}

// takeOver starts an adopted connection, and handles the requests again that the last program has
// kept.
func (c *Conn) takeOver(h Handler) {
	h.HandleRequest([][]byte{c.initRequest}, [][]byte{make([]byte, page)})
	c.pause.holding.Store(true)
	c.adoptSyncs(c.adopted)
	if u := c.uring; u != nil {
		u.setHandler(h)
		for _, e := range u.adopted {
			a := &activity{queue: e.queue}
			a.begin(e.ins[0])
			c.stats.begin(&e.span, e.ins[0]) // a reply may have overwritten the entry's header
			e.queue.inUse.Add(1)
			e.suspend(a, a.end(), c.pause.newHeld(e.ins[0]))
		}
		u.adopted = nil
	}
	for _, r := range c.adopted.Requests {
		if r.FD < 0 {
			continue
		}
		a := new(activity)
		a.begin(r.Head)
		c.suspendCopy([][]byte{r.Head}, h, a, a.end(), c.pause.newHeld(r.Head))
	}
	c.adopted = nil
	c.pause.release(true)
	c.uring.growAll()
}

// IsServed reports whether [Conn.Serve] has begun to handle requests, or the connection has ended.
func (c *Conn) IsServed() bool { return c.serving.Load() || c.ended.Load() }
