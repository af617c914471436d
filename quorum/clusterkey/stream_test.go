// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package clusterkey

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"testing"
)

// socketPair returns both sides of a TCP connection. Unlike a pipe it buffers, which alerts need.
func socketPair(t *testing.T) (near, far net.Conn) {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if near, err = net.Dial("tcp4", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if far, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close(); far.Close() })
	return near, far
}

func shake(t *testing.T, client, server *Ring) (c, s *Stream, clientErr, serverErr error) {
	near, far := socketPair(t)
	done := make(chan struct{})
	go func() {
		defer close(done)
		s, serverErr = server.Accept(far, bufio.NewReader(far), func() {})
	}()
	c, clientErr = client.Connect(near, bufio.NewReader(near))
	<-done
	return c, s, clientErr, serverErr
}

func TestStream(t *testing.T) {
	r := newRing(t, OpOn)
	c, s, clientErr, serverErr := shake(t, r, r)
	if err := errors.Join(clientErr, serverErr); err != nil {
		t.Fatal(err)
	}
	if v := c.tls.ConnectionState().Version; v != tls.VersionTLS13 {
		t.Errorf("version %x", v)
	}
	text := bytes.Repeat([]byte("a lock request "), 2000)
	sealed, got := c.Seal(text), make([]byte, len(text))
	if bytes.Contains(sealed, text[:15]) {
		t.Error("the text is readable")
	}
	go func() { _, _ = c.socket.Write(sealed) }()
	if _, err := io.ReadFull(s.Reader(), got); err != nil || !bytes.Equal(got, text) {
		t.Fatalf("read: %v", err)
	}

	next, _ := r.State().Begin(OpRotate)
	for i, state := range []State{next, next.Finish()} {
		if err := r.Write(state); err != nil {
			t.Fatal(err)
		}
		_, clientErr = c.socket.Write(nil)
		_, serverErr = s.socket.Write(nil)
		if !errors.Is(clientErr, net.ErrClosed) || errors.Is(serverErr, net.ErrClosed) != (i == 1) {
			t.Errorf("%v: the client's socket has %v, the server's %v", state, clientErr, serverErr)
		}
	}
}

// TestImpostor has overheard the name of the key, and accepts any peer.
func TestImpostor(t *testing.T) {
	for _, asServer := range []bool{false, true} {
		member, impostor := newRing(t, OpOn), newRing(t, OpOn)
		f := impostor.now.Load().forms[0]
		f.name = member.now.Load().forms[0].name
		config, err := f.config()
		if err != nil {
			t.Fatal(err)
		}
		config.VerifyConnection = nil
		if asServer {
			_, _, err, _ = shake(t, member, impostor)
		} else {
			_, _, _, err = shake(t, impostor, member)
		}
		if !errors.Is(err, ErrRefused) || member.Refusals() != 1 {
			t.Errorf("as server %t: %v, %d refusals", asServer, err, member.Refusals())
		}
	}
}

func TestEveryBitOfADatagramCounts(t *testing.T) {
	r := newRing(t, OpOn)
	b := r.Seal(make([]byte, plainSize), Trailer{To: 2, Rid: 3, Stamp: 4})[0]
	if got, ok := r.Open(b); !ok || got != (Trailer{1, 2, 3, 4}) {
		t.Fatalf("%v, %t", got, ok)
	}
	if _, ok := newRing(t, OpOn).Open(b); ok {
		t.Error("another key opens it")
	}
	for bit := range 8 * len(b) {
		changed := bytes.Clone(b)
		changed[bit/8] ^= 1 << (bit % 8)
		if _, ok := r.Open(changed); ok {
			t.Errorf("bit %d is not covered", bit)
		}
	}
}
