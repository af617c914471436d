// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package clusterkey

import (
	"bufio"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"sync"
	"syscall"
)

// ErrRefused says that the peer of a connection lacks the key. The ring has counted and logged
// that.
var ErrRefused = fmt.Errorf("the peer does not have the cluster key: %w", syscall.EKEYREJECTED)

// ErrPlain says that the peer speaks without a key although one is needed. The caller reports that
// with [Ring.RefuseKeyless] or [Ring.RefuseConnection], depending on what the peer sends.
var ErrPlain = fmt.Errorf("the peer does not use the cluster key: %w", syscall.ENOKEY)

// tlsConfig serves both sides. Each shows a certificate of the same derived key and requires that
// key of the other, so no authority, name or clock takes part.
func tlsConfig(seed []byte, name string) (*tls.Config, error) {
	private := ed25519.NewKeyFromSeed(seed)
	public := private.Public().(ed25519.PublicKey)
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		return nil, fmt.Errorf("make the certificate of the cluster key: %w", err)
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, ServerName: name, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}},
		// These two leave the certificate to VerifyConnection. The handshake still proves that the
		// peer has its private key.
		InsecureSkipVerify: true, ClientAuth: tls.RequireAnyClientCert,
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) != 1 || !public.Equal(s.PeerCertificates[0].PublicKey) {
				return ErrRefused
			}
			return nil
		},
	}, nil
}

// Stream is the form of one connection. Its owner reads from [Stream.Reader], and itself writes the
// result of [Stream.Seal] to the socket, so that it can do so without waiting.
type Stream struct {
	ring   *Ring
	socket net.Conn
	key    key
	dialed bool
	tls    *tls.Conn // nil if the connection is plain
	below  records
}

// records is the connection below TLS. After the handshake it collects what TLS writes.
type records struct {
	net.Conn
	in *bufio.Reader

	mu         sync.Mutex // a read can make TLS write too
	collects   bool       // guarded by mu
	out, spare []byte     // guarded by mu
}

// maxCollected bounds what a peer can make TLS answer while the owner writes nothing.
const maxCollected = 1 << 20

// Read implements net.Conn.
func (r *records) Read(b []byte) (int, error) { return r.in.Read(b) }

// Write implements net.Conn.
func (r *records) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case !r.collects:
		return r.Conn.Write(b)
	case len(r.out) > maxCollected:
		return 0, syscall.ENOBUFS
	}
	r.out = append(r.out, b...)
	return len(b), nil
}

// take returns what was collected. The result is valid until the next call.
func (r *records) take() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.collects, r.out, r.spare = true, r.spare[:0], r.out
	return r.spare
}

func (r *Ring) newStream(socket net.Conn, in *bufio.Reader) *Stream {
	return &Stream{ring: r, socket: socket, below: records{Conn: socket, in: in}}
}

// adopt gives the stream the first accepted form that matches, and watches it from now on.
func (r *Ring) adopt(s *Stream, match func(*form) bool) *form {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, f := range r.now.Load().forms {
		if match(f) {
			s.key, r.streams[s] = f.key, struct{}{}
			return f
		}
	}
	return nil
}

// Connect starts the client's side of a socket that in reads. The caller has set a deadline, and
// calls [Stream.Release] also after an error.
func (r *Ring) Connect(socket net.Conn, in *bufio.Reader) (*Stream, error) {
	s := r.newStream(socket, in)
	s.dialed = true
	f := r.adopt(s, func(*form) bool { return true })
	if f.isPlain() {
		return s, nil
	}
	config, err := f.config()
	if err != nil {
		return s, err
	}
	s.tls = tls.Client(&s.below, config)
	return s, s.handshake("the server at the leader's address does not have the cluster key: " +
		"if this repeats, check which process has that port")
}

// Accept is Connect for the server's side. It calls named when the peer has named a valid key,
// which a stranger can do only if it has overheard a handshake.
func (r *Ring) Accept(socket net.Conn, in *bufio.Reader, named func()) (*Stream, error) {
	s := r.newStream(socket, in)
	head, err := in.Peek(6)
	if err != nil {
		return s, err
	}
	// As the header of a plain message, a ClientHello would have a sequence number above 2^40.
	if head[0] != 0x16 || head[1] != 3 || head[5] != 1 {
		if r.adopt(s, (*form).isPlain) == nil {
			return s, ErrPlain
		}
		return s, nil
	}
	s.tls = tls.Server(&s.below, &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			f := r.adopt(s, func(f *form) bool { return !f.isPlain() && f.name == hello.ServerName })
			if f == nil {
				return nil, ErrRefused
			}
			named()
			return f.config()
		},
	})
	return s, s.handshake(refusedConnection)
}

const refusedConnection = "refused a connection without the cluster key: check the sender if it repeats"

// RefuseConnection records a plain connection that is not of a mount of this volume.
func (r *Ring) RefuseConnection(from net.Addr) { r.refuse(refusedConnection, from) }

// handshake counts a failure as a refusal, unless the socket has failed.
func (s *Stream) handshake(refusal string) error {
	err := s.tls.Handshake()
	if err == nil {
		s.below.take()
		return nil
	}
	for _, broken := range []error{
		io.EOF, io.ErrUnexpectedEOF, io.ErrClosedPipe, net.ErrClosed, os.ErrDeadlineExceeded,
		syscall.ECONNRESET, syscall.EPIPE, syscall.ETIMEDOUT,
	} {
		if errors.Is(err, broken) {
			return err
		}
	}
	s.ring.refuse(refusal, s.socket.RemoteAddr())
	return fmt.Errorf("%w: %v", ErrRefused, err)
}

// IsKeyed reports whether the connection has TLS. A nil stream has none.
func (s *Stream) IsKeyed() bool { return s != nil && s.tls != nil }

// IsOutdated reports whether a change of the key explains the end of the connection.
func (s *Stream) IsOutdated() bool { return s != nil && s.key != s.ring.State().current }

// Reader returns what the peer of a keyed connection sends.
func (s *Stream) Reader() io.Reader { return s.tls }

// Seal returns the bytes that carry b. They must be written completely before the next call. If TLS
// has failed, Seal closes the socket.
func (s *Stream) Seal(b []byte) []byte {
	if !s.IsKeyed() {
		return b
	}
	if _, err := s.tls.Write(b); err != nil {
		_ = s.socket.Close()
	}
	return s.below.take()
}

// Release makes the ring forget the connection.
func (s *Stream) Release() {
	if s == nil {
		return
	}
	s.ring.mu.Lock()
	defer s.ring.mu.Unlock()
	delete(s.ring.streams, s)
}
