// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/container"
)

// TestMain has not changed these yet.
var realBackoff, realRetryTime = maxBackoff, retryTime

func useRealLimits(t *testing.T) {
	shorten(t, &maxBackoff, realBackoff)
	shorten(t, &retryTime, realRetryTime)
}

// watched returns a context that ends after a time without progress, as that of the archiver does.
func watched(t *testing.T, limit time.Duration) context.Context {
	ctx, cancel := context.WithCancelCause(t.Context())
	timer := time.AfterFunc(limit, func() { cancel(errors.New("no progress")) })
	t.Cleanup(func() { timer.Stop() })
	return WithProgress(ctx, func() { timer.Reset(limit) })
}

// slowConn is a socket whose kernel takes each write at once, on a link that moves a segment at a
// time.
type slowConn struct {
	net.Conn
	last  chan struct{} // closed when the last write has arrived
	acked atomic.Uint64
}

const (
	segment     = 16 << 10
	segmentTime = 20 * time.Second
)

func slowLink(_ context.Context, connect func() (net.Conn, error)) (net.Conn, error) {
	pipe, err := connect()
	if err != nil {
		return nil, err
	}
	return &slowConn{Conn: pipe}, nil
}

func (c *slowConn) Write(b []byte) (int, error) {
	// Writes come from one goroutine. Each one waits for its predecessor.
	before, done := c.last, make(chan struct{})
	c.last = done
	rest := bytes.Clone(b)
	go func() {
		defer close(done)
		if before != nil {
			<-before
		}
		for len(rest) > 0 {
			n := min(len(rest), segment)
			time.Sleep(segmentTime * time.Duration(n) / segment)
			c.Conn.Write(rest[:n])
			c.acked.Add(uint64(n))
			rest = rest[n:]
		}
	}()
	return len(b), nil
}

func (c *slowConn) SetWriteDeadline(time.Time) error { return nil }

type slowWriter struct{ http.ResponseWriter }

func (w slowWriter) Write(b []byte) (int, error) {
	time.Sleep(segmentTime * time.Duration(len(b)) / segment)
	defer w.ResponseWriter.(http.Flusher).Flush()
	return w.ResponseWriter.Write(b)
}

// TestS3SlowLink: a part takes five minutes after its last write. No request is repeated, and the
// caller sees progress all the time.
func TestS3SlowLink(t *testing.T) {
	useRealLimits(t)
	defer func(old func(net.Conn) uint64) { acknowledged = old }(acknowledged)
	acknowledged = func(c net.Conn) uint64 { return c.(*slowConn).acked.Load() }
	overNetwork(t, slowLink, func(t *testing.T, f *fakeS3, s Store) {
		b := content(1, largeSize)
		ctx := watched(t, 3*segmentTime)
		if err := s.Put(ctx, "a", bytes.NewReader(b), largeSize, Options{}); err != nil {
			t.Fatal(err)
		}
		if n := f.count("PUT uploadId"); n != 3 {
			t.Errorf("%d requests for 3 parts", n)
		}
		f.before = times(1, "GET", func(w http.ResponseWriter, r *http.Request) {
			http.ServeContent(slowWriter{w}, r, "", time.Time{}, bytes.NewReader(b))
		})
		r, err := s.Open(ctx, "a", 0, -1, Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, b) || f.count("GET") != 1 {
			t.Errorf("%d bytes came back: %v", len(got), err)
		}
	})
}

// TestS3BufferingProxy: bytes that were acknowledged get time to reach the server.
func TestS3BufferingProxy(t *testing.T) {
	inFakeTime(t, func(t *testing.T, f *fakeS3, s Store) {
		f.after = func(r *http.Request) bool {
			if r.ContentLength > 3*hiddenRate {
				time.Sleep(silence + 2*time.Second)
			}
			return false
		}
		put(t, s, "a", content(1, largeSize))
		if n := f.count("PUT uploadId"); n != 3 {
			t.Errorf("%d requests for 3 parts", n)
		}
	})
}

func TestAcknowledged(t *testing.T) {
	c, err := net.Dial("tcp", strings.TrimPrefix(newFakeS3(t).url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	n, _ := io.WriteString(c, "GET /bucket/a HTTP/1.1\r\nHost: test\r\n\r\n")
	if _, err := c.Read(make([]byte, 1)); err != nil || acknowledged(c) < uint64(n) {
		t.Errorf("%d of %d bytes are acknowledged after the response: %v", acknowledged(c), n, err)
	}
}

// outage is a way in which a server is away.
type outage struct {
	name     string
	request  http.HandlerFunc
	dialTime time.Duration
	dialErr  error
	limit    time.Duration // for a call to fail
}

var outages = []outage{
	{name: "busy", request: busy, limit: 3 * time.Second},
	{name: "refused", request: cut, dialErr: syscall.ECONNREFUSED, limit: 3 * time.Second},
	{name: "unreachable", request: cut, dialTime: 10 * time.Second, dialErr: os.ErrDeadlineExceeded,
		limit: 21 * time.Second},
	{name: "silent", request: silent, limit: 2*silence + 3*time.Second},
}

// run runs a test in which the server is away while down is set.
func (o outage) run(t *testing.T, test func(t *testing.T, f *fakeS3, s Store, down *atomic.Bool)) {
	t.Run(o.name, func(t *testing.T) {
		useRealLimits(t)
		var down atomic.Bool
		overNetwork(t, func(_ context.Context, connect func() (net.Conn, error)) (net.Conn, error) {
			if down.Load() && o.dialErr != nil {
				time.Sleep(o.dialTime)
				return nil, &net.OpError{Op: "dial", Err: o.dialErr}
			}
			return connect()
		}, func(t *testing.T, f *fakeS3, s Store) {
			f.before = func(w http.ResponseWriter, r *http.Request) bool {
				if !down.Load() {
					return false
				}
				o.request(w, r)
				return true
			}
			test(t, f, s, &down)
			time.Sleep(o.dialTime) // a dial outlives its request
		})
	})
}

// TestS3Down: each call fails soon, and does not say that the object is lost.
func TestS3Down(t *testing.T) {
	for _, o := range outages {
		o.run(t, func(t *testing.T, f *fakeS3, s Store, down *atomic.Bool) {
			ctx, opts := t.Context(), Options{}
			if o.name == "busy" { // see TestS3WaitsForBusyServer for other callers
				opts.Patience = NoPatience
			}
			for name, call := range map[string]func() error{
				"connect": func() error { _, err := Open(ctx, s.String(), opts); return err },
				"open":    func() error { _, err := s.Open(ctx, "a", 0, -1, opts); return err },
				"stat":    func() error { _, err := s.Stat(ctx, "a", opts); return err },
				"put":     func() error { return s.Put(ctx, "a", strings.NewReader("a"), 1, opts) },
				"delete":  func() error { return s.Delete(ctx, "a", opts) },
				"warm":    func() error { return s.Warm(ctx, "a", opts) },
				"list": func() (err error) {
					for _, err = range s.List(ctx, "", opts) {
					}
					return err
				},
			} {
				down.Store(false)
				get(t, s, Marker, 0, -1) // leaves an idle connection
				down.Store(true)
				began := time.Now()
				if err := call(); err == nil || errors.Is(err, syscall.ENOENT) || time.Since(began) > o.limit {
					t.Errorf("%s: %v after %v", name, err, time.Since(began))
				}
			}
		})
	}
}

// interrupted returns a body of three parts that calls event after the first one.
func interrupted(event func()) io.Reader {
	b := content(1, largeSize)
	return io.MultiReader(bytes.NewReader(b[:partSize]), container.ReaderFunc(func([]byte) (int, error) {
		event()
		return 0, io.EOF
	}), bytes.NewReader(b[partSize:]))
}

// TestS3Outage: an upload in parts survives a short outage, and returns at once when it is canceled
// in a long one.
func TestS3Outage(t *testing.T) {
	for _, o := range outages {
		o.run(t, func(t *testing.T, f *fakeS3, s Store, down *atomic.Bool) {
			body := interrupted(func() {
				down.Store(true)
				time.AfterFunc(85*time.Second, func() { down.Store(false) })
			})
			if err := s.Put(t.Context(), "a", body, largeSize, Options{}); err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(get(t, s, "a", 0, -1), content(1, largeSize)) {
				t.Error("other content came back")
			}
			ctx, cancel := context.WithTimeoutCause(t.Context(), 5*time.Second, errors.New("the reason"))
			defer cancel()
			began := time.Now()
			err := s.Put(ctx, "b", interrupted(func() { down.Store(true) }), largeSize, Options{})
			if err == nil || !strings.Contains(err.Error(), "the reason") ||
				time.Since(began) > 5*time.Second+cleanupTime {
				t.Errorf("%v after %v", err, time.Since(began))
			}
		})
	}
}

func TestS3EveryThirdRefused(t *testing.T) {
	useRealLimits(t)
	inFakeTime(t, func(t *testing.T, f *fakeS3, s Store) {
		var requests atomic.Int32
		f.before = func(w http.ResponseWriter, r *http.Request) bool {
			if requests.Add(1)%3 != 0 {
				return false
			}
			busy(w, r)
			return true
		}
		for key, size := range map[string]int{"a": 1, "b": largeSize, "c": 100} {
			put(t, s, key, content(1, size))
			if !bytes.Equal(get(t, s, key, 0, -1), content(1, size)) {
				t.Error("other content came back")
			}
		}
		if got := listed(t, s, ""); len(got) != 4 {
			t.Errorf("%q are there", got)
		}
	})
}
