// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package users

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net"
	"sync"
	"time"
)

const (
	// MaxOfUser is how many connections a user may have.
	MaxOfUser = 32
	// maxOpen is how many connections stay open. A new one then replaces a silent one.
	maxOpen = 512
	// maxRequest is the length of the longest request, in bytes.
	maxRequest = 64 << 10
)

// Conn is the agent's end of a connection. Each message is a line of JSON.
type Conn struct {
	UID uint32

	conn  net.Conn
	lines *bufio.Scanner
	table *table
	heard time.Time // when the command connected or last sent a message; guarded by table.mu
}

// Receive waits for a request.
func (c *Conn) Receive(request any) error {
	if !c.lines.Scan() {
		return cmp.Or(c.lines.Err(), io.EOF)
	}
	c.table.mu.Lock()
	c.heard = time.Now()
	c.table.mu.Unlock()
	return json.Unmarshal(c.lines.Bytes(), request)
}

// Send waits until the command takes a reply.
func (c *Conn) Send(reply any) error { return json.NewEncoder(c.conn).Encode(reply) }

// table has the connections of an agent. They have no time limit, since a command may wait for its
// own output.
type table struct {
	mu     sync.Mutex
	open   map[*Conn]bool // guarded by mu
	served map[uint32]int // each user's connections, also closed ones that still have work; guarded by mu
	total  int            // the sum of served; guarded by mu
}

// add reports false if the user or the agent has too many connections.
func (t *table) add(c *Conn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.served[c.UID] >= MaxOfUser || t.total >= 2*maxOpen {
		return false
	}
	if len(t.open) >= maxOpen {
		var worst *Conn
		for o := range t.open {
			if worst == nil || cmp.Or(t.served[o.UID]-t.served[worst.UID], worst.heard.Compare(o.heard)) > 0 {
				worst = o
			}
		}
		delete(t.open, worst)
		worst.conn.Close()
	}
	t.open[c] = true
	t.served[c.UID]++
	t.total++
	return true
}

func (t *table) remove(c *Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.open, c)
	t.total--
	if t.served[c.UID]--; t.served[c.UID] == 0 {
		delete(t.served, c.UID)
	}
}

// Serve calls session for each connection, until ctx is done or l fails. A connection beyond the
// limits gets only the message busy. Serve closes l.
func Serve(ctx context.Context, l Listener, busy any, session func(context.Context, *Conn)) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer l.Close()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	context.AfterFunc(ctx, func() { l.Close() })
	t := &table{open: make(map[*Conn]bool), served: make(map[uint32]int)}
	for {
		conn, uid, err := l.Accept()
		if err != nil {
			return err
		}
		c := &Conn{UID: uid, conn: conn, lines: bufio.NewScanner(conn), table: t, heard: time.Now()}
		c.lines.Buffer(nil, maxRequest)
		if !t.add(c) {
			_ = c.Send(busy) // a new socket has room for it
			conn.Close()
			continue
		}
		wg.Go(func() {
			defer conn.Close()
			defer t.remove(c)
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			session(ctx, c)
		})
	}
}
