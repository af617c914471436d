// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package filelock

import (
	"errors"
	"slices"
	"sync"
	"testing"

	"scoutfs/format"
)

// world is a leader and some mounts. Messages move only when a test says so.
type world struct {
	t      *testing.T
	server *Server // nil: the leader has no file locks
	mounts []*testMount
}

// testMount is a client with its link.
type testMount struct {
	*Client
	w   *world
	rid format.Rid

	mu       sync.Mutex // timers send too
	up, down []func()   // messages to and from the server
	sent     int

	isCutOff  bool // its messages wait
	isOld     bool // it or the leader runs release 0.3, which neither sets nor reads the second byte
	lostLease bool
}

func newWorld(t *testing.T, mounts int) *world {
	w := &world{t: t, server: NewServer()}
	for i := range mounts {
		m := &testMount{w: w, rid: format.Rid(i + 1)}
		m.Client = NewClient(m)
		m.NewLeader(true)
		w.mounts = append(w.mounts, m)
	}
	return w
}

func (m *testMount) Send(request []byte, reply func([]byte)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sent++
	if m.isOld {
		request[1] = 0
		if verb(request[0]) > set {
			m.w.t.Errorf("release 0.3 does not know request %d", request[0])
		}
	}
	server := m.w.server
	m.up = append(m.up, func() {
		if server == nil {
			m.w.t.Fatal("a leader without file locks has got a request")
		}
		err := server.Handle(m.rid, request, func(answer []byte) {
			m.down = append(m.down, func() { reply(answer) })
		})
		if err != nil {
			m.w.t.Fatal(err)
		}
	})
}

func (m *testMount) HasLease() bool { return !m.lostLease }

func (m *testMount) Withdraw() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.up, m.down = nil, nil
}

// step delivers the first message of a queue, and reports whether there was one.
func (m *testMount) step(queue *[]func()) bool {
	m.mu.Lock()
	if len(*queue) == 0 || m.isCutOff {
		m.mu.Unlock()
		return false
	}
	deliver := (*queue)[0]
	*queue = (*queue)[1:]
	m.mu.Unlock()
	deliver()
	return true
}

// run delivers all messages.
func (w *world) run() {
	for slices.ContainsFunc(w.mounts, func(m *testMount) bool { return m.step(&m.up) || m.step(&m.down) }) {
	}
}

// elect starts a leader. Mounts have to join it.
func (w *world) elect(offers bool) {
	if w.server = nil; offers {
		w.server = NewServer()
		for _, m := range w.mounts {
			w.server.StartRecovery([]format.Rid{m.rid})
		}
	}
}

// join connects the mount to the leader. Its recovery ends behind its reports.
func (m *testMount) join() {
	server := m.w.server
	m.NewLeader(server != nil)
	if server != nil {
		m.up = append(m.up, func() { server.FinishRecovery(m.rid) })
	}
}

func (w *world) failOver(offers bool) {
	w.elect(offers)
	for _, m := range w.mounts {
		m.join()
	}
	w.run()
}

// record is a request of fcntl for the file 1. Owner n has the process id n and the handle n.
func record(owner uint64, m Mode, start, end uint64) Request {
	l := Lock{Ino: 1, Owner: Owner{ID: owner}, Range: Range{start, end}, Mode: m, PID: uint32(owner)}
	return Request{Lock: l, Handle: owner}
}

func whole(owner uint64, m Mode) Request { return record(owner, m, 0, WholeFile.End) }

func flock(owner uint64, m Mode) Request {
	r := whole(owner, m)
	r.Flock = true
	return r
}

func waiting(r Request) Request {
	r.Wait, r.Deadlock = true, !r.Flock
	return r
}

var errWaits = errors.New("the call waits")

func outcome(k *Call) error {
	select {
	case <-k.Done():
		_, err := k.Result()
		return err
	default:
		return errWaits
	}
}

// want delivers all messages and checks the outcome of a call.
func (w *world) want(k *Call, want error) *Call {
	w.t.Helper()
	w.run()
	if got := outcome(k); got != want {
		w.t.Fatalf("%+v: %v, want %v", k.req, got, want)
	}
	return k
}

// wantEmpty checks that neither side keeps anything when the delegations are returned.
func (w *world) wantEmpty() {
	w.t.Helper()
	for _, m := range w.mounts {
		m.Pause()
		defer m.Resume()
	}
	w.run()
	s := w.server
	for _, m := range w.mounts {
		if len(m.files)+len(m.calls)+len(m.used)+m.total != 0 || s.mounts[m.rid] != nil && s.mounts[m.rid].used != 0 {
			w.t.Fatalf("mount %d keeps %v %v %v, and the server %+v", m.rid, m.files, m.calls, m.used, s.mounts[m.rid])
		}
	}
	if len(s.files)+len(s.tickets)+len(s.blocked)+len(s.early) != 0 {
		w.t.Fatalf("the server keeps %+v", s)
	}
}

func anyCaller(uint32) bool { return true }
