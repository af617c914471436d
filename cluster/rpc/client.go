// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package rpc connects every mount with the elected server. It sends framed messages over
// TCP, and sends them again after a connection or the server was replaced, so that each
// request gets one response.
//
//	stream:  | header 32 bytes | data 0..1100 bytes | header | ...
//	client                           server
//	GREETING{fsid, vers, term, rid} ->
//	                                 <- GREETING{.., its term}
//	requests and responses in both directions, numbered by each side
//
// Units: times are time.Duration, sizes bytes. Requests and responses are
// copied when they are queued; a handler or callback owns its arguments.
//
// The goroutine that queues a message also writes it if the socket takes it at once. In
// addition a [Client] has one goroutine that connects and reads, one that writes the rest,
// and a bounded number that run handlers. A [Server] has the same for each connection.
//
// Lock order: Server.mu or Client.mu, then session.mu. None of them is held while
// a handler or callback runs.
//
// See doc/reference/protocol.md#connections.
package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"scoutfs/base/stats"
	"scoutfs/base/syncs"
	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
)

const (
	connectDelay   = 100 * time.Millisecond
	connectTimeout = time.Second
	// maxRunning bounds the handlers that run at once for one peer. Further requests wait
	// in a queue without blocking the connection.
	maxRunning = 256
)

// Handler handles a request of the server. id is unique among all requests of
// all servers: reply, or [Client.Respond] with the id, sends the response. Only the first
// response counts, and one to a server that was replaced meanwhile is dropped.
// The handler owns req. Handlers of LOCK and LOCK_RECOVER run in receive
// order on the receiving goroutine, as do the callbacks of [Client.Send], and
// must not block; all other handlers run concurrently.
type Handler func(id uint64, req []byte, reply func(resp []byte, err error))

// ClientOptions have the identity of a client and the way to the server.
type ClientOptions struct {
	Fsid, FmtVers uint64
	Rid           format.Rid
	// Quorum is true if the mount is a quorum member.
	Quorum bool
	// Reopen is true if the mount notices, after a COMMIT_LOG_TREES that failed, that the
	// commit was made and the next transaction is open.
	Reopen bool
	// Dial finds the server and connects, see [DialTCP]. It is called again
	// after 100 ms if it fails.
	Dial func(ctx context.Context) (net.Conn, error)
	// KeepaliveTimeout is how long the server may be silent. Default 24 s; more
	// than 3 s.
	KeepaliveTimeout time.Duration
	// Handle has the handlers of the server's requests. Any other request closes the
	// connection. It must not change.
	Handle map[format.NetCmd]Handler
	// OnNewServer, if set, is called when another server has accepted the greeting,
	// before any other message is exchanged with it.
	OnNewServer func(term uint64)
	// OnFileLocks, if set, makes the client ask for FILE_LOCK. It is called like OnNewServer, and
	// learns whether the server has that command. See [Client.Withdraw].
	OnFileLocks func(offered bool)
	// OnPins, if set, makes the client ask for PIN. It is called for each connection, before any
	// other message is exchanged, and learns whether the server has that command.
	OnPins func(offered bool)
	// Trim makes the client ask for TRIM and CHANGE_SLOTS. Those calls fail with EOPNOTSUPP if the
	// server lacks the command.
	Trim bool
	// Intents says that the mount can replay intent records, and makes the client ask for INTENTS.
	Intents bool
	// Session, if set, is continued. The client connects after [Client.Resume].
	Session *Session
	// Keys, if set, decides whether a connection has TLS, and closes it when the key changes.
	Keys *clusterkey.Ring
	// Log defaults to discarding.
	Log *slog.Logger
}

func (o ClientOptions) withDefaults() ClientOptions {
	if o.KeepaliveTimeout <= 0 {
		o.KeepaliveTimeout = DefaultKeepalive
	}
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	return o
}

// Client is a mount's side of the conversation. Its methods may be called from
// any goroutine.
type Client struct {
	o      ClientOptions
	s      session
	count  liveCounters
	run    runner
	ctx    context.Context // done when the client is closed
	cancel context.CancelFunc
	wg     sync.WaitGroup
	kick   chan struct{}
	rare   *stats.RateLog
	work   syncs.Gate // pauses the making of connections

	mu      sync.Mutex
	term    uint64        // the term of the server that last accepted a greeting; guarded by mu
	greeted bool          // a greeting was sent; guarded by mu
	link    *link         // the socket, from before its greeting; guarded by mu
	gone    func() bool   // non-nil while a farewell waits; guarded by mu
	leaving bool          // Farewell was called; guarded by mu
	left    chan struct{} // closed when the farewell is over
	leave   sync.Once
	abort   sync.Once
	aborted chan struct{} // closed when all callbacks have been called

	hasWithdrawn bool // see [Client.WithdrawIntents]; guarded by mu
}

// NewClient returns a client that starts to connect at once. Close ends it.
func NewClient(o ClientOptions) *Client {
	c := newClient(o)
	c.wg.Go(c.connectLoop)
	return c
}

func newClient(o ClientOptions) *Client {
	c := &Client{
		o: o.withDefaults(), kick: make(chan struct{}, 1), left: make(chan struct{}), aborted: make(chan struct{}),
	}
	c.rare = stats.NewRateLog(c.o.Log)
	c.s.init(&c.count, defaultBacklog)
	c.run.wg = &c.wg
	c.ctx, c.cancel = context.WithCancel(context.Background())
	if o.Session != nil {
		c.continueSession(o.Session)
	}
	return c
}

// DialTCP connects to a server within the second that the protocol allows.
func DialTCP(ctx context.Context, addr netip.AddrPort) (net.Conn, error) {
	d := net.Dialer{Timeout: connectTimeout}
	return d.DialContext(ctx, "tcp", addr.String())
}

// Call sends a request and waits for its response, also over several connections and
// servers. Errors: that of the response; EINTR when ctx is done, then the request may or
// may not have been processed; ECONNABORTED when the client is closed; EMSGSIZE for a
// request above format.NetMaxData.
func (c *Client) Call(ctx context.Context, cmd format.NetCmd, req []byte) ([]byte, error) {
	type result struct {
		resp []byte
		err  error
	}
	ch := make(chan result, 1)
	m, err := c.s.request(cmd, req, func(resp []byte, err error) { ch <- result{resp, err} })
	if err != nil {
		return nil, callError(cmd, err)
	}
	select {
	case r := <-ch:
		return r.resp, r.err
	case <-ctx.Done():
	}
	if !c.s.cancel(m) {
		r := <-ch
		return r.resp, r.err
	}
	return nil, fmt.Errorf("rpc: %s: %w: %w", cmd, context.Cause(ctx), syscall.EINTR)
}

func callError(cmd format.NetCmd, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("rpc: %s: %w", cmd, err)
}

// Send sends a request; requests are sent in the order of calls of Send and
// Call. cb is called once with the response or ECONNABORTED, and must not block.
// If the client is closed already that happens before Send returns. cb may be
// nil.
func (c *Client) Send(cmd format.NetCmd, req []byte, cb func(resp []byte, err error)) {
	if cb == nil {
		cb = func([]byte, error) {}
	}
	if _, err := c.s.request(cmd, req, cb); err != nil {
		cb(nil, callError(cmd, err))
	}
}

// Withdraw drops all requests with the command that have no response. Their callbacks are not
// called. A server closes the connection if it gets a command that it lacks.
func (c *Client) Withdraw(cmd format.NetCmd) {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	for k, m := range c.s.pending {
		if k.cmd == cmd {
			delete(c.s.pending, k)
			m.unlink()
		}
	}
}

// token packs a call of the server into the id that handlers see; idBits are
// left for the server's id.
const idBits = 43

func (k call) token() uint64 { return uint64(k.era)<<48 | uint64(k.cmd)<<idBits | k.id }

func fromToken(t uint64) call {
	return call{era: uint16(t >> 48), cmd: format.NetCmd(t >> idBits & 31), id: t & (1<<idBits - 1)}
}

// Respond sends the response to the request that a handler got with the id. It copies
// resp. It drops a second response, and one to an earlier server.
func (c *Client) Respond(id uint64, resp []byte, err error) {
	if errors.Is(err, ErrClose) {
		c.HangUp()
		return
	}
	code, known := toWire(err)
	if !known {
		logUnknown(c.rare, err)
	}
	c.s.respond(fromToken(id), resp, code)
}

// logUnknown logs an error that the wire has no code for.
func logUnknown(log *stats.RateLog, err error) {
	if _, isStale := errors.AsType[*format.StaleError](err); isStale {
		log.Warn("stale", "rpc: a request has met a damaged block, and fails with EINVAL: run scoutfs check",
			"err", err)
		return
	}
	var errno syscall.Errno
	errors.As(err, &errno)
	log.Warn(errno.Error(), "rpc: error has no code on the wire and is sent as EINVAL: report this as a bug",
		"err", err)
}

// Term is the term of the last server that accepted a greeting, 0 if none has.
func (c *Client) Term() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.term
}

// SetQuorum changes [ClientOptions].Quorum for the next greetings.
func (c *Client) SetQuorum(isMember bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.o.Quorum = isMember
}

// Connected reports whether there is a greeted connection now.
func (c *Client) Connected() bool {
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	return c.s.link != nil
}

// Kick ends the wait of a client before its next attempt to connect.
func (c *Client) Kick() {
	syncs.Wake(c.kick)
}

// Metrics returns a snapshot.
func (c *Client) Metrics() Metrics { return c.count.snapshot() }

// DumpConnections writes one line about the connection.
func (c *Client) DumpConnections(w io.Writer) error {
	c.mu.Lock()
	addr := "none"
	if c.link != nil {
		addr = c.link.addr.String()
	}
	c.mu.Unlock()
	return c.s.dumpConnection(w, c.o.Rid, addr)
}

// DumpMessages writes one line for each message that is kept.
func (c *Client) DumpMessages(w io.Writer) error { return c.s.dumpMessages(w, c.o.Rid) }

// Farewell reports to the server that the mount leaves, and waits for the response. It calls
// gone while there is no connection. gone returns true if the mount has no mounted_clients
// item on disk any more: then a server has processed the farewell. The client is closed when
// Farewell returns nil. Farewell returns at once if the client never sent a greeting or has
// said farewell before.
//
// Errors: EINTR when ctx is done; ECONNABORTED after Abort.
// See doc/reference/protocol.md#farewell.
func (c *Client) Farewell(ctx context.Context, gone func() bool) error {
	c.mu.Lock()
	if !c.greeted {
		c.mu.Unlock()
		return nil
	}
	c.leaving, c.gone = true, gone
	c.mu.Unlock()
	for {
		select {
		case <-c.left:
			return nil
		default:
		}
		answer := make(chan error, 1)
		c.Send(format.CmdFarewell, nil, func(_ []byte, err error) { answer <- err })
		select {
		case <-c.left:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("rpc: FAREWELL: %w: %w", context.Cause(ctx), syscall.EINTR)
		case err := <-answer:
			if err == nil {
				c.depart()
			} else if c.ctx.Err() != nil {
				return c.departed(err)
			} else {
				c.pause(ctx, connectDelay) // the server failed: try again
			}
		}
	}
}

// depart ends the client after its farewell.
func (c *Client) depart() {
	c.leave.Do(func() { close(c.left) })
	c.Abort()
}

// departed is nil if the client ended by its farewell.
func (c *Client) departed(err error) error {
	select {
	case <-c.left:
		return nil
	default:
		return err
	}
}

// Abort ends the client without any message more: requests fail with
// ECONNABORTED, responses are dropped, and what the kernel has not sent yet is
// not sent. It does not wait.
func (c *Client) Abort() {
	c.abort.Do(func() {
		c.cancel()
		waiting := c.s.fail(syscall.ECONNABORTED)
		go func() {
			defer close(c.aborted)
			fail(waiting, syscall.ECONNABORTED)
		}()
	})
	c.HangUp()
}

// fail ends the wait for responses with an error.
func fail(waiting []*message, err error) {
	for _, m := range waiting {
		m.done(nil, callError(m.hdr.Cmd, err))
	}
}

// Close aborts and waits until all goroutines and handlers have ended.
func (c *Client) Close() {
	c.Abort()
	<-c.aborted
	c.wg.Wait()
}

// HangUp breaks the connection, also one that is just being made, and the client looks
// for a server again. It returns false if there is none.
func (c *Client) HangUp() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.link == nil {
		return false
	}
	c.link.kill()
	return true
}
