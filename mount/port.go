// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"errors"
	"net"
	"sync"
	"time"
)

// port is the TCP port of a member's slot. While the volume has a cluster key, the member holds the
// port also when it does not lead, and closes all connections: otherwise any user of the host could
// take the port, and keep the member from ever serving.
type port struct {
	listen func() (net.Listener, error)
	wanted func() bool // whether to hold the port without a server

	mu     sync.Mutex
	socket net.Listener // nil while the port is not held; guarded by mu
	loan   *loan        // nil while no server runs; guarded by mu
	closed bool         // guarded by mu
	loops  sync.WaitGroup
}

// loan is the port as one server sees it.
type loan struct {
	p        *port
	addr     net.Addr
	accepted chan accepted
	returned chan struct{}
	once     sync.Once
}

type accepted struct {
	conn net.Conn
	err  error
}

// acceptPause is the wait after an error of a port that no server uses.
const acceptPause = 50 * time.Millisecond

// adjust takes or frees the port, depending on whether it is needed now.
func (p *port) adjust() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.holdLocked(!p.closed && (p.loan != nil || p.wanted()))
}

func (p *port) holdLocked(hold bool) error {
	switch {
	case hold && p.socket == nil:
		socket, err := p.listen()
		if err != nil {
			return err
		}
		p.socket = socket
		p.loops.Go(func() { p.acceptLoop(socket) })
	case !hold && p.socket != nil:
		_ = p.socket.Close()
		p.socket = nil
	}
	return nil
}

// lend returns the listener of a server.
func (p *port) lend() (net.Listener, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, net.ErrClosed
	}
	if err := p.holdLocked(true); err != nil {
		return nil, err
	}
	p.loan = &loan{p: p, addr: p.socket.Addr(), accepted: make(chan accepted), returned: make(chan struct{})}
	return p.loan, nil
}

// held returns the socket, or nil.
func (p *port) held() net.Listener {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.socket
}

// close frees the port for good.
func (p *port) close() {
	p.mu.Lock()
	p.closed = true
	_ = p.holdLocked(false) // only taking the port can fail
	p.mu.Unlock()
	p.loops.Wait()
}

func (p *port) acceptLoop(socket net.Listener) {
	for {
		conn, err := socket.Accept()
		broken := errors.Is(err, net.ErrClosed)
		p.mu.Lock()
		l, isCurrent := p.loan, p.socket == socket
		if broken && isCurrent {
			p.socket = nil
		}
		p.mu.Unlock()
		passed := isCurrent && l != nil && l.pass(accepted{conn, err})
		switch {
		case broken:
			return
		case passed:
		case err == nil:
			_ = conn.Close()
		case !isCurrent:
			return
		default:
			time.Sleep(acceptPause)
		}
	}
}

func (l *loan) pass(a accepted) bool {
	select {
	case l.accepted <- a:
		return true
	case <-l.returned:
		return false
	}
}

// Accept implements net.Listener.
func (l *loan) Accept() (net.Conn, error) {
	select {
	case a := <-l.accepted:
		return a.conn, a.err
	case <-l.returned:
		return nil, net.ErrClosed
	}
}

// Addr implements net.Listener.
func (l *loan) Addr() net.Addr { return l.addr }

// Close implements net.Listener.
func (l *loan) Close() error {
	l.once.Do(func() {
		close(l.returned)
		l.p.mu.Lock()
		defer l.p.mu.Unlock()
		l.p.loan = nil
		if !l.p.wanted() {
			_ = l.p.holdLocked(false) // only taking the port can fail
		}
	})
	return nil
}
