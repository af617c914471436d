// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc

import (
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/syncs"
	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
)

// DefaultKeepalive is how long a connection stays open without any packet of the peer.
// See doc/reference/protocol.md#keepalive.
const DefaultKeepalive = 24 * time.Second

// link is one socket.
type link struct {
	conn   net.Conn
	frames *frameReader
	addr   netip.AddrPort  // the peer's address; zero without TCP
	raw    syscall.RawConn // the same socket; nil without TCP

	stream   *clusterkey.Stream // set before the greeting; nil without a ring
	namedKey atomic.Bool        // the peer has begun a handshake with the name of a valid key

	buf    []byte // owned by the goroutine that has set busy
	sealed bool   // owned likewise; the batch is the rest of an earlier write
	busy   bool   // a goroutine writes; guarded by session.mu
	rest   []byte // unwritten part of buf, after Seal; guarded by session.mu
}

func newLink(conn net.Conn, keepalive time.Duration) (*link, error) {
	l := &link{conn: conn, frames: newFrameReader(conn), buf: make([]byte, 0, batchSize+headerSize+format.NetMaxData)}
	if a, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
		ap := a.AddrPort()
		l.addr = netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
	}
	if c, ok := conn.(*net.TCPConn); ok {
		err := setOptions(c, keepalive)
		if err == nil {
			l.raw, err = c.SyscallConn()
		}
		if err != nil {
			return nil, fmt.Errorf("rpc: set socket options: %w", err)
		}
	}
	return l, nil
}

// setOptions makes an unresponsive or unreachable peer an error after the timeout, on idle
// connections and on connections with unacknowledged data.
func setOptions(c *net.TCPConn, timeout time.Duration) error {
	const interval, probes = time.Second, 3
	const longestIdle = 32767 * time.Second // the maximum of sockets; the user timeout ends the connection
	if err := c.SetNoDelay(true); err != nil {
		return err
	}
	idle := (timeout - probes*interval).Truncate(time.Second)
	err := c.SetKeepAliveConfig(net.KeepAliveConfig{
		Enable: true, Idle: min(max(idle, time.Second), longestIdle), Interval: interval, Count: probes,
	})
	if err != nil {
		return err
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var opt error
	err = raw.Control(func(fd uintptr) {
		opt = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(timeout.Milliseconds()))
	})
	if err != nil {
		return err
	}
	return opt
}

// kill closes the socket and discards unsent data in the kernel.
func (l *link) kill() {
	if c, ok := l.conn.(*net.TCPConn); ok {
		_ = c.SetLinger(0)
	}
	_ = l.conn.Close()
}

// send writes one message outside of the session.
func (l *link) send(h *format.NetHeader, data []byte) error {
	h.DataLen = uint16(len(data))
	_, err := l.conn.Write(l.stream.Seal(appendFrame(nil, h, data)))
	return err
}

// writeLoop sends the queued messages that session.send has left: one write a batch. It ends
// when the session has another link or the write fails.
func (l *link) writeLoop(s *session) {
	for {
		b := s.batch(l)
		if b == nil {
			return
		}
		if !l.sealed {
			b = l.stream.Seal(b)
		}
		if _, err := l.conn.Write(b); err != nil {
			s.count.SendError.Add(1)
			_ = l.conn.Close()
			return
		}
		s.wrote(l, nil)
	}
}

// writeNow writes as much of b as the socket takes without waiting, and returns
// the rest. It ignores errors: the next write returns them.
func (l *link) writeNow(b []byte) (rest []byte) {
	_ = l.raw.Write(func(fd uintptr) bool {
		if n, err := syscall.Write(int(fd), b); err == nil {
			b = b[n:]
		}
		return true
	})
	return b
}

// readLoop hands messages to take until that or the socket fails.
func (l *link) readLoop(c *liveCounters, take func(h *format.NetHeader, data []byte) error) error {
	for {
		h, data, err := l.frames.next()
		if err != nil {
			c.RecvError.Add(1)
			return err
		}
		c.RecvMessages.Add(1)
		c.RecvBytes.Add(uint64(headerSize + len(data)))
		if err := take(&h, data); err != nil {
			c.RecvInvalidMessage.Add(1)
			return err
		}
	}
}

// runner runs functions on a bounded number of goroutines, which end when there
// is nothing to do. add never waits.
//
// add is only called while the WaitGroup has another member.
type runner struct {
	wg *sync.WaitGroup

	mu      sync.Mutex
	queue   []func() // guarded by mu
	running int      // guarded by mu
}

func (r *runner) add(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queue = append(r.queue, f)
	if r.running < maxRunning {
		r.running++
		r.wg.Go(r.runLoop)
	}
}

func (r *runner) runLoop() {
	syncs.GrowStack()
	for {
		r.mu.Lock()
		if len(r.queue) == 0 {
			r.running--
			r.mu.Unlock()
			return
		}
		f := r.queue[0]
		r.queue = r.queue[1:]
		r.mu.Unlock()
		f()
	}
}
