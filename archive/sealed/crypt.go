// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sealed

import (
	"context"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"regexp"

	"filippo.io/age"
	"golang.org/x/crypto/chacha20poly1305"

	"scoutfs/archive/objects"
)

// The layout of a file of age, in bytes: a header, a nonce, and chunks that each have a tag.
const (
	stanzaType = "scoutfs" // marks the line of the header that has the ID of the key; age ignores it
	headerSize = 168 + len("-> "+stanzaType+" \n\n") + idSize
	nonceSize  = 16
	payload    = int64(headerSize + nonceSize) // the offset of the first chunk
	chunkSize  = 64 << 10
	tagSize    = chacha20poly1305.Overhead
	chunkStep  = chunkSize + tagSize
	// maxSize is more than any object has, and keeps sums of offsets from overflowing.
	maxSize = 1 << 61
)

func encryptedSize(plain int64) int64 {
	return payload + plain + max((plain+chunkSize-1)/chunkSize, 1)*tagSize
}

func decryptedSize(stored int64) int64 {
	n := max(stored-payload, 0)
	return n/chunkStep*chunkSize + max(n%chunkStep-tagSize, 0)
}

// recipient adds the ID of its key to the header. That ID tells a damaged header from a missing
// key.
type recipient struct{ key Key }

func (r recipient) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	stanzas, err := r.key.secret().Recipient().Wrap(fileKey)
	return append(stanzas, &age.Stanza{Type: stanzaType, Args: []string{r.key.ID}}), err
}

var idLine = regexp.MustCompile(fmt.Sprintf(`\n-> %s ([0-9a-f]{%d})\n`, stanzaType, idSize))

func (r *Ring) encrypt(plain io.Reader) (io.Reader, error) {
	key, ok := r.find(r.Newest())
	if !ok {
		return nil, ErrKey
	}
	return age.EncryptReader(plain, recipient{key})
}

// readHead returns the header and the nonce at the start of r, and the ID of the key.
func (s *Store) readHead(key string, r io.Reader) (head []byte, id string, _ error) {
	head = make([]byte, payload)
	if err := s.readFull(key, r, head); err != nil {
		return nil, "", err
	}
	m := idLine.FindSubmatch(head[:headerSize])
	if m == nil {
		return nil, "", s.damaged(key, "it lacks the header of an encrypted object")
	}
	return head, string(m[1]), nil
}

// KeyOf returns the ID of the key with which an object is encrypted.
func (s *Store) KeyOf(ctx context.Context, key string, opts objects.Options) (string, error) {
	body, err := s.openRaw(ctx, key, 0, payload, opts)
	if err != nil {
		return "", err
	}
	defer body.Close()
	_, id, err := s.readHead(key, body)
	return id, err
}

// readCipher reads the start of an object, and returns the cipher of its chunks.
func (s *Store) readCipher(ctx context.Context, key string, r io.Reader, opts objects.Options) (cipher.AEAD, error) {
	began := epoch.Load()
	head, id, err := s.readHead(key, r)
	if err != nil {
		return nil, err
	}
	fileKey, err := s.unwrap(ctx, key, id, head[:headerSize], opts)
	if err != nil {
		return nil, err
	}
	secret, err := hkdf.Key(sha256.New, fileKey, head[headerSize:], "payload", chacha20poly1305.KeySize)
	if err != nil {
		return nil, err
	}
	aead, err := chacha20poly1305.New(secret)
	if err == nil {
		s.ciphers.put(key, aead, 1, began)
	}
	return aead, err
}

// unwrap returns the secret of one object from its header.
func (s *Store) unwrap(ctx context.Context, key, id string, header []byte, opts objects.Options) ([]byte, error) {
	ring, err := s.Keys(false)
	if err == nil && ring.Lacks(id) != "" { // another process may have added it
		ring, err = s.Keys(true)
	}
	if err != nil {
		return nil, fmt.Errorf("%v: %w", s, err)
	}
	if k, ok := ring.find(id); ok {
		fileKey, err := age.DecryptHeader(header, k.secret())
		if err != nil {
			return nil, s.damaged(key, "its header is wrong")
		}
		return fileKey, nil
	}
	for _, k := range ring.Keys() {
		probe := &probe{key: k}
		if _, _ = age.DecryptHeader(header, probe); probe.fits {
			return nil, s.damaged(key, "its header names the wrong key")
		}
	}
	err = fmt.Errorf("%v needs key %s: %w", s, id, ErrKey)
	if s.Unopened != nil {
		err = s.Unopened(ctx, key, id, err, opts)
	}
	return nil, err
}

// probe finds out whether a header is for a key, even if other parts of the header are damaged.
type probe struct {
	key  Key
	fits bool
}

func (p *probe) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	fileKey, err := p.key.secret().Unwrap(stanzas)
	p.fits = err == nil
	return fileKey, err
}

// decrypt reads a range of what was encrypted, with one request for all of its chunks. It does not
// use [age.DecryptReaderAt], for which a damaged last chunk would spoil the whole object.
func (s *Store) decrypt(ctx context.Context, key string, off, n int64, opts objects.Options) (io.ReadCloser, error) {
	if !s.encrypts(key) {
		return s.openRaw(ctx, key, off, n, opts)
	}
	off = min(off, maxSize)
	r := &chunkReader{s: s, key: key, nr: off / chunkSize, skip: off % chunkSize, left: maxSize}
	start, length := payload+r.nr*chunkStep, int64(-1)
	if n >= 0 && n < maxSize {
		r.left, length = n, (r.skip+n+chunkSize-1)/chunkSize*chunkStep
	}
	var err error
	if r.nr > 0 {
		r.aead, err = s.cipherOf(ctx, key, opts)
	} else if start = 0; length >= 0 {
		length += payload
	}
	if err != nil {
		return nil, err
	}
	body, err := s.openRaw(ctx, key, start, length, opts)
	if err != nil {
		return nil, err
	}
	if r.body = body; r.nr == 0 {
		r.aead, err = s.readCipher(ctx, key, body, opts)
		if err != nil {
			body.Close()
			return nil, err
		}
	}
	return readCloser{r, body}, nil
}

func (s *Store) cipherOf(ctx context.Context, key string, opts objects.Options) (cipher.AEAD, error) {
	if aead, ok := s.ciphers.get(key, opts.Epoch); ok {
		return aead, nil
	}
	body, err := s.openRaw(ctx, key, 0, payload, opts)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return s.readCipher(ctx, key, body, opts)
}

// chunkReader returns the bytes of chunks whose tags are right.
type chunkReader struct {
	s          *Store
	key        string
	aead       cipher.AEAD
	body       io.Reader
	nr         int64 // the number of the next chunk
	skip, left int64 // plain bytes
	in, out    []byte
	data       []byte // the part of out that was not returned yet
	err        error  // follows data
}

func (r *chunkReader) Read(b []byte) (int, error) {
	for len(r.data) == 0 {
		if r.left == 0 {
			return 0, io.EOF
		}
		if r.err != nil {
			return 0, r.err
		}
		r.err = r.next()
	}
	n := copy(b, r.data)
	r.data = r.data[n:]
	return n, nil
}

// next decrypts a chunk. It returns io.EOF with the last one of the object.
func (r *chunkReader) next() error {
	isFirst := r.in == nil
	if isFirst {
		r.in = make([]byte, chunkStep)
	}
	n, err := fill(r.body, r.in)
	if err != nil && err != io.EOF {
		return err
	}
	if n == 0 && isFirst && r.nr > 0 { // the range starts after the end
		return io.EOF
	}
	// The nonce has the number of the chunk, and says whether it is the last one.
	var nonce [chacha20poly1305.NonceSize]byte
	binary.BigEndian.PutUint64(nonce[3:], uint64(r.nr))
	for _, last := range []byte{0, 1} {
		if nonce[11] = last; last == 0 && n < chunkStep {
			continue
		}
		plain, err := r.aead.Open(r.out[:0], nonce[:], r.in[:n], nil)
		if err != nil {
			continue
		}
		r.out, plain = plain, plain[min(r.skip, int64(len(plain))):]
		r.data = plain[:min(r.left, int64(len(plain)))]
		if r.nr, r.skip, r.left = r.nr+1, 0, r.left-int64(len(r.data)); last == 1 {
			return io.EOF
		}
		return nil
	}
	return r.s.damaged(r.key, fmt.Sprintf("chunk %d cannot be decrypted", r.nr))
}
