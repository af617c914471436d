// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
)

// inFakeTime runs a test of time limits with a store that has its marker. The server is reached
// through pipes in memory, so a limit expires only if the server really does nothing, however busy
// the machine is.
func inFakeTime(t *testing.T, test func(*testing.T, *fakeS3, Store)) { overNetwork(t, nil, test) }

// network stands between a store and its server. connect reaches the server.
type network func(ctx context.Context, connect func() (net.Conn, error)) (net.Conn, error)

// overNetwork is inFakeTime with a network that may be slow or broken.
func overNetwork(t *testing.T, wrap network, test func(*testing.T, *fakeS3, Store)) {
	synctest.Test(t, func(t *testing.T) {
		f := emptyFakeS3()
		f.url = "http://127.0.0.1:1" // is not dialled
		l := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
		defer func(old func(context.Context, string, string) (net.Conn, error)) { dial = old }(dial)
		dial = l.dial
		if wrap != nil {
			dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
				return wrap(ctx, func() (net.Conn, error) { return l.dial(ctx, network, addr) })
			}
		}
		server := &http.Server{Handler: f}
		go server.Serve(l)
		defer synctest.Wait()
		defer server.Close()
		s := f.open(t, "")
		put(t, s, Marker, nil)
		test(t, f, s)
	})
}

// pipeListener accepts the connections that its method dial makes.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (l *pipeListener) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	select {
	case l.conns <- server:
		return client, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error   { close(l.closed); return nil }
func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }
