// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package messages

import (
	"context"
	"errors"
	"sync"
	"syscall"

	"scoutfs/format"
)

// takeTries is how often a pin may end while it is taken before the caller gets an error.
const takeTries = 5

// PinLink is the way to the server.
type PinLink interface {
	// Send sends a request. It calls reply at most once, perhaps before it returns.
	Send(request []byte, reply func(answer []byte, err error))
	// Withdraw drops all requests that have no answer.
	Withdraw()
}

// PinName is what an application calls a pin.
type PinName struct {
	Handle uint64 // the open directory
	ID     uint64 // chosen by the application
}

// connection is the time from one greeting to the next.
type connection struct {
	offered bool
	over    chan struct{} // closed at the next greeting
}

func newConnection(offered bool) *connection { return &connection{offered, make(chan struct{})} }

// held is a pin that the server was asked for.
type held struct {
	conn *connection
	nr   uint64
}

// PinClient has the pins of a mount's applications. Its methods are safe for concurrent use, and
// their errors are those of the ioctl: see doc/reference/ioctls.md#pin_view.
type PinClient struct {
	link PinLink

	// mu is held while a request is sent, so that none can follow a greeting that forbids it.
	mu   sync.Mutex
	conn *connection      // guarded by mu
	last uint64           // the number of the last pin; guarded by mu
	pins map[PinName]held // the pins that were taken over conn; guarded by mu
}

// NewPinClient returns a client that has not met a server yet.
func NewPinClient(link PinLink) *PinClient {
	// Requests wait for the first greeting, which withdraws them.
	return &PinClient{link: link, conn: newConnection(true), pins: make(map[PinName]held)}
}

func (c *PinClient) connection() *connection {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.conn
}

// Greeted ends all pins, as the server does. It must be called for each connection, before any
// request is sent over it. offered says whether the server has the command.
func (c *PinClient) Greeted(offered bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.link.Withdraw()
	close(c.conn.over)
	c.conn = newConnection(offered)
	clear(c.pins)
}

// Take pins the server's last super block, and returns it. It waits for a server.
func (c *PinClient) Take(ctx context.Context, name PinName) (super *format.Super, err error) {
	for range takeTries {
		var h held
		if h, err = c.add(name); err != nil {
			return nil, err
		}
		if super, err = c.take(ctx, h); err == nil {
			return super, nil
		}
		c.Drop(name)
		if !errors.Is(err, syscall.ESTALE) && !errors.Is(err, syscall.ENOSPC) {
			break
		}
	}
	return nil, err
}

func (c *PinClient) add(name PinName) (held, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.pins[name]; ok {
		return held{}, syscall.EEXIST
	}
	if !c.conn.offered {
		return held{}, syscall.EOPNOTSUPP
	}
	c.last++
	c.pins[name] = held{c.conn, c.last}
	return c.pins[name], nil
}

func (c *PinClient) take(ctx context.Context, h held) (*format.Super, error) {
	if _, err := c.call(ctx, h, PinRequest{Kind: PinTake}); err != nil {
		return nil, err
	}
	super := new(format.Super)
	for b, done := format.Bytes(super), 0; done < len(b); {
		piece, err := c.call(ctx, h, PinRequest{Kind: PinRead, Number: uint32(done)})
		if err != nil {
			return nil, err
		}
		if len(piece) == 0 {
			return nil, syscall.EIO
		}
		done += copy(b[done:], piece)
	}
	return super, nil
}

// Check asks the server whether a pin still holds.
func (c *PinClient) Check(ctx context.Context, name PinName) error {
	c.mu.Lock()
	h, ok := c.pins[name]
	c.mu.Unlock()
	if !ok {
		return syscall.ESTALE
	}
	_, err := c.call(ctx, h, PinRequest{Kind: PinCheck})
	return err
}

// call sends a request about a pin, and returns what follows the status in the answer.
func (c *PinClient) call(ctx context.Context, h held, r PinRequest) ([]byte, error) {
	type result struct {
		answer []byte
		err    error
	}
	done := make(chan result, 1)
	r.Nr = h.nr
	c.mu.Lock()
	if h.conn == c.conn {
		c.link.Send(r.Bytes(), func(answer []byte, err error) { done <- result{answer, err} })
	}
	c.mu.Unlock()
	select {
	case res := <-done:
		if res.err != nil || len(res.answer) == 0 {
			return nil, syscall.EIO
		}
		return res.answer[1:], PinStatus(res.answer[0]).err()
	case <-h.conn.over:
		return nil, syscall.ESTALE
	case <-ctx.Done():
		return nil, syscall.EINTR
	}
}

// Drop ends a pin, if there is one. It does not wait.
func (c *PinClient) Drop(name PinName) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropLocked(name)
}

// Released ends the pins of a directory that was closed. It does not wait.
func (c *PinClient) Released(handle uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name := range c.pins {
		if name.Handle == handle {
			c.dropLocked(name)
		}
	}
}

// The caller holds c.mu.
func (c *PinClient) dropLocked(name PinName) {
	if h, ok := c.pins[name]; ok {
		delete(c.pins, name)
		c.link.Send(PinRequest{Kind: PinDrop, Nr: h.nr}.Bytes(), func([]byte, error) {})
	}
}
