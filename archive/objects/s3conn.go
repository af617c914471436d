// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/text"
)

const (
	silence      = time.Minute      // an attempt has failed after so long without a byte
	assemblyTime = 15 * time.Minute // the same while a server puts the parts of an object together
	pollTime     = time.Second      // the time between two looks at a connection that waits

	// maxIdle is more connections than the streams of any policy use, so no request of a steady
	// transfer needs a new handshake.
	maxIdle = 1024

	// The socket of a server or a proxy acknowledges bytes before its program has read them. Up to
	// hiddenBytes may still be on their way unseen, and get the time that they need at hiddenRate.
	hiddenBytes = 8 << 20
	hiddenRate  = 64 << 10 // bytes a second
)

var errSilent = fmt.Errorf("the server did not respond: %w", syscall.ETIMEDOUT)

// dial connects to a server. Tests in fake time replace it.
var dial = (&net.Dialer{Timeout: 10 * time.Second}).DialContext

// acknowledged returns how many bytes the peer has received, or 0 if that is not known. A write
// only fills the kernel's buffer, which can take minutes to drain. Tests in fake time replace it.
var acknowledged = func(c net.Conn) (n uint64) {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return 0
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		raw.Control(func(fd uintptr) {
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				n = info.Bytes_acked
			}
		})
	}
	return n
}

// newHTTP makes an HTTP client for watchedClient. It follows no redirects: a signature is for one
// host.
func newHTTP(caFile string) (*http.Client, error) {
	dial, acknowledged := dial, acknowledged
	t := &http.Transport{
		Proxy: http.ProxyFromEnvironment,
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := dial(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return &conn{Conn: c, acknowledged: acknowledged}, nil
		},
		TLSHandshakeTimeout: 10 * time.Second, ExpectContinueTimeout: time.Second,
		MaxIdleConnsPerHost: maxIdle, IdleConnTimeout: silence / 2,
		// A transfer opens many connections at once, and these resume the session of the first.
		TLSClientConfig: &tls.Config{ClientSessionCache: tls.NewLRUClientSessionCache(0)},
	}
	if caFile != "" {
		pem, err := text.ReadFile(caFile, text.MaxList)
		if err != nil {
			return nil, err
		}
		t.TLSClientConfig.RootCAs = x509.NewCertPool()
		if !t.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s has no certificate", caFile)
		}
	}
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &http.Client{Transport: t, CheckRedirect: stay}, nil
}

// watchedClient reports the progress of its requests, and fails one when none of its bytes has
// moved for the time of the limit.
type watchedClient struct {
	client *http.Client
	limit  time.Duration
}

// exchange is a request and its response.
type exchange struct {
	ctx   context.Context
	end   context.CancelCauseFunc
	limit time.Duration
}

func (w watchedClient) Do(r *http.Request) (*http.Response, error) {
	r.Header.Set("Accept-Encoding", "identity") // see plainRequests
	e := &exchange{limit: w.limit}
	e.ctx, e.end = context.WithCancelCause(r.Context())
	trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) { underlying(info.Conn).begin(e) }}
	response, err := w.client.Do(r.WithContext(httptrace.WithClientTrace(e.ctx, trace)))
	if err != nil {
		if context.Cause(e.ctx) == errSilent {
			err = errSilent
		}
		e.end(nil)
		return nil, err
	}
	response.Body = exchangeBody{response.Body, e}
	return response, nil
}

type exchangeBody struct {
	io.ReadCloser
	exchange *exchange
}

func (b exchangeBody) Close() error {
	defer b.exchange.end(nil)
	return b.ReadCloser.Close()
}

// underlying finds the conn below TLS. With a proxy there can be two layers.
func underlying(c net.Conn) *conn {
	if t, ok := c.(*tls.Conn); ok {
		return underlying(t.NetConn())
	}
	return c.(*conn)
}

// conn is a connection on which bytes must keep moving, in either direction and however slowly.
type conn struct {
	net.Conn
	acknowledged func(net.Conn) uint64

	mu       sync.Mutex
	exchange *exchange // the last one; nil during the handshake; guarded by mu
	moved    time.Time // guarded by mu
	acked    uint64    // guarded by mu
	sent     int64     // the bytes sent since the last byte came back; guarded by mu
}

func (c *conn) begin(e *exchange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.exchange, c.moved, c.sent, c.acked = e, time.Now(), 0, c.acknowledged(c.Conn)
}

func (c *conn) Read(b []byte) (int, error) {
	for start := time.Now(); ; {
		c.SetReadDeadline(time.Now().Add(pollTime))
		n, err := c.Conn.Read(b)
		if n > 0 {
			c.note(0, true)
		}
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		if c.silent(start) {
			return 0, errSilent
		}
	}
}

func (c *conn) Write(b []byte) (written int, _ error) {
	for start := time.Now(); ; {
		c.SetWriteDeadline(time.Now().Add(pollTime))
		n, err := c.Conn.Write(b[written:])
		if written += n; n > 0 {
			c.note(n, false)
		}
		// TLS writes when it closes a connection, and a request that was canceled waits for that.
		if e := c.current(); !errors.Is(err, os.ErrDeadlineExceeded) || e != nil && e.ctx.Err() != nil {
			return written, err
		}
		if c.silent(start) {
			return written, errSilent
		}
	}
}

func (c *conn) current() *exchange {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.exchange
}

// note records that bytes have moved.
func (c *conn) note(sent int, received bool) {
	c.mu.Lock()
	c.moved, c.sent = time.Now(), c.sent+int64(sent)
	if received {
		c.sent = 0
	}
	e := c.exchange
	c.mu.Unlock()
	if e != nil && e.ctx.Err() == nil {
		ReportProgress(e.ctx)
	}
}

// silent reports whether a read or write that began at start has waited for too long, and then ends
// the exchange. Otherwise net/http would repeat a request on another connection, and wait again.
func (c *conn) silent(start time.Time) bool {
	c.mu.Lock()
	acked := c.acknowledged(c.Conn)
	draining := acked > c.acked
	c.acked = max(c.acked, acked)
	e, quiet := c.exchange, min(time.Since(start), time.Since(c.moved))
	quiet -= time.Duration(min(c.sent, hiddenBytes)/hiddenRate) * time.Second
	c.mu.Unlock()
	switch {
	case draining:
		c.note(0, false)
		return false
	case e == nil:
		return quiet >= silence
	case quiet >= e.limit:
		e.end(errSilent)
		return true
	}
	return false
}
