// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package sealed compresses and encrypts the objects of a store. Callers keep the keys, offsets and
// sizes of the plain objects. doc/design/archive.md#compressed-and-encrypted-objects has the
// format.
//
//	plain object -> zstd frames and their table -> age -> KEY.zst.age in the store
package sealed

import (
	"context"
	"crypto/cipher"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"sync"
	"syscall"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/objects"
)

// Form says how a destination stores its objects. The zero value is plain.
type Form struct {
	Compress bool `json:"compress"`
	Encrypt  bool `json:"encrypt"`
}

// String returns the form as an adjective.
func (f Form) String() string {
	switch f {
	case Form{true, true}:
		return "compressed and encrypted"
	case Form{Compress: true}:
		return "compressed"
	case Form{Encrypt: true}:
		return "encrypted"
	}
	return "plain"
}

// Filter wraps the stored bytes of an object on their way to or from the store.
type Filter func(ctx context.Context, key string, r io.Reader) io.Reader

// Options are the settings of a [Store].
type Options struct {
	Form
	// Compressible reports whether the objects with a key are worth compressing.
	Compressible func(key string) bool
	// Keys returns the keys. With reload it must look for keys that were added since.
	Keys func(reload bool) (*Ring, error)
	// Unopened may replace the error for an object that needs the missing key id. It may be nil.
	Unopened  func(ctx context.Context, key, id string, err error, opts objects.Options) error
	FrameSize int64 // plain bytes in a frame of new objects; 0 is the default
}

// Store is an [objects.Store] in another one. The marker stays plain, and other objects that lack
// the suffix of the form do not exist for it.
//
// Stat and List read no object, so they give the stored size of a compressed one: see [Store.Size].
// An object that is damaged, or that was not made with the key, opens, and fails in Read with
// [container.ErrDamaged].
type Store struct {
	Options
	// Reads and Writes may be set before the store is shared.
	Reads, Writes Filter

	raw     objects.Store
	ciphers *cache[string, cipher.AEAD]
	tables  *cache[string, *table]
	frames  *cache[frameID, []byte]

	encoders  sync.Pool // has a *zstd.Encoder for each frame that is compressed at a time
	decodings sync.Pool // has a *decoding for each reader at a time
}

// New returns the plain view of raw.
func New(raw objects.Store, o Options) *Store {
	if o.FrameSize <= 0 || o.FrameSize > maxFrame {
		o.FrameSize = maxFrame
	}
	unchanged := func(_ context.Context, _ string, r io.Reader) io.Reader { return r }
	return &Store{
		Options: o, Reads: unchanged, Writes: unchanged, raw: raw, ciphers: newCache[string, cipher.AEAD](1 << 10),
		tables: newCache[string, *table](8 << 20), frames: newCache[frameID, []byte](8 * maxFrame),
	}
}

// Raw returns the store below.
func (s *Store) Raw() objects.Store { return s.raw }

// Suffixes of the keys in the store.
const (
	zstdSuffix = ".zst"
	ageSuffix  = ".age"
)

// Compresses reports whether the object with a key is compressed.
func (s *Store) Compresses(key string) bool {
	return s.Compress && key != objects.Marker && s.Compressible(key)
}

func (s *Store) encrypts(key string) bool { return s.Encrypt && key != objects.Marker }

func (s *Store) suffix(key string) (suffix string) {
	if s.Compresses(key) {
		suffix = zstdSuffix
	}
	if s.encrypts(key) {
		suffix += ageSuffix
	}
	return suffix
}

// Name returns the key that an object has in the store below.
func (s *Store) Name(key string) string { return key + s.suffix(key) }

// SplitName undoes [Store.Name].
func SplitName(name string) (key string, f Form) {
	key, f.Encrypt = strings.CutSuffix(name, ageSuffix)
	key, f.Compress = strings.CutSuffix(key, zstdSuffix)
	return key, f
}

// String implements [objects.Store].
func (s *Store) String() string { return s.raw.String() }

// Traits implements [objects.Store]. A warm index tells the size of a compressed object, so that a
// release or a repack loads no tape.
func (s *Store) Traits() objects.Traits {
	t := s.raw.Traits()
	t.WarmIndexes = t.WarmIndexes || s.Compress && t.IsSlow
	return t
}

// Put implements [objects.Store].
func (s *Store) Put(ctx context.Context, key string, body io.Reader, size int64, opts objects.Options) error {
	plain := &checkedBody{r: body, size: size}
	body = plain
	if s.Compresses(key) {
		z := s.newCompressor(ctx, body, opts)
		defer z.queue.Close()
		if size >= 0 {
			opts.SizeHint = size + size/128 // data that does not shrink grows by less
		}
		body, size = z, -1
	}
	if s.encrypts(key) {
		ring, err := s.Keys(false)
		if err == nil {
			body, err = ring.encrypt(body)
		}
		if err != nil {
			return fmt.Errorf("%v: %w", s, err)
		}
		if size >= 0 {
			size = encryptedSize(size)
		}
	}
	// No layer may take the failure of the body for its end, and so complete a part of an object.
	return s.raw.Put(ctx, s.Name(key), s.Writes(ctx, key, container.ReaderFunc(func(b []byte) (int, error) {
		n, err := body.Read(b)
		if plain.err != nil {
			return 0, plain.err
		}
		return n, err
	})), size, opts)
}

type readCloser struct {
	io.Reader
	io.Closer
}

// checkedBody keeps the failure of a body, and fails if it does not have the announced size.
type checkedBody struct {
	r          io.Reader
	size, read int64
	err        error
}

func (c *checkedBody) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	if c.read += int64(n); c.size >= 0 && (c.read > c.size || err == io.EOF && c.read < c.size) {
		err = errors.New("the body does not have the size that was announced")
	}
	if err != nil && err != io.EOF {
		c.err = err
	}
	return n, err
}

// Open implements [objects.Store].
func (s *Store) Open(
	ctx context.Context, key string, off, n int64, opts objects.Options,
) (body io.ReadCloser, err error) {
	switch {
	case off < 0 || n < -1:
		return nil, fmt.Errorf("%v: open %s: no such range: %w", s, key, syscall.EINVAL)
	case s.Compresses(key):
		body, err = s.decompress(ctx, key, off, n, opts)
	default:
		body, err = s.decrypt(ctx, key, off, n, opts)
	}
	if isUnreadable(err) { // an error of Open would be about the store
		return unreadable{err}, nil
	}
	return body, err
}

// unreadable is the body of an object of which no byte can be read.
type unreadable struct{ err error }

func (u unreadable) Read([]byte) (int, error) { return 0, u.err }
func (u unreadable) Close() error             { return nil }

// openRaw reads stored bytes. It reports progress, since one plain byte may need many of them.
func (s *Store) openRaw(ctx context.Context, key string, off, n int64, opts objects.Options) (io.ReadCloser, error) {
	body, err := s.raw.Open(ctx, s.Name(key), off, n, opts)
	if err != nil {
		return nil, err
	}
	r := s.Reads(ctx, key, body)
	return readCloser{container.ReaderFunc(func(b []byte) (int, error) {
		n, err := r.Read(b)
		objects.ReportProgress(ctx)
		if errors.Is(err, syscall.EIO) {
			err = badSector{err}
		}
		return n, err
	}), body}, nil
}

// badSector is an EIO in the middle of an object. It must not match [container.ErrDamaged]: it may
// pass, and a repack deletes dumps that are damaged.
type badSector struct{ error }

func (b badSector) Unwrap() error { return b.error }

// isUnreadable reports whether an error is about some bytes of an object, and not about the store.
func isUnreadable(err error) bool {
	return errors.Is(err, container.ErrDamaged) || errors.As(err, new(badSector))
}

func (s *Store) damaged(key, why string) error {
	return fmt.Errorf("%v: %s: %s: %w", s, s.Name(key), why, container.ErrDamaged)
}

// fill reads until b is full or r fails. Unlike [io.ReadFull], it lets the caller tell the end of
// an object, which is io.EOF, from a cut connection.
func fill(r io.Reader, b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		var m int
		m, err = r.Read(b[n:])
		n += m
	}
	if n == len(b) {
		return n, nil
	}
	return n, err
}

// readFull fills b from an object, which is damaged if it has fewer bytes.
func (s *Store) readFull(key string, r io.Reader, b []byte) error {
	_, err := fill(r, b)
	if err == io.EOF {
		return s.damaged(key, "it is too short")
	}
	return err
}

func (s *Store) plainInfo(key string, info objects.Info) objects.Info {
	if info.Key = key; s.encrypts(key) && !s.Compresses(key) {
		info.Size = decryptedSize(info.Size)
	}
	return info
}

// Stat implements [objects.Store].
func (s *Store) Stat(ctx context.Context, key string, opts objects.Options) (objects.Info, error) {
	info, err := s.raw.Stat(ctx, s.Name(key), opts)
	if err != nil {
		return objects.Info{}, err
	}
	return s.plainInfo(key, info), nil
}

// List implements [objects.Store]. The order is that of the keys with their suffixes.
func (s *Store) List(ctx context.Context, prefix string, opts objects.Options) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) {
		for info, err := range s.raw.List(ctx, prefix, opts) {
			if err != nil {
				yield(objects.Info{}, err)
				return
			}
			key, ok := strings.CutSuffix(info.Key, s.suffix(info.Key))
			if ok && s.Name(key) == info.Key && !yield(s.plainInfo(key, info), nil) {
				return
			}
		}
	}
}

// Delete implements [objects.Store].
func (s *Store) Delete(ctx context.Context, key string, opts objects.Options) error {
	defer s.ciphers.remove(key)
	defer s.tables.remove(key)
	return s.raw.Delete(ctx, s.Name(key), opts)
}

// Warm implements [objects.Store].
func (s *Store) Warm(ctx context.Context, key string, opts objects.Options) error {
	return s.raw.Warm(ctx, s.Name(key), opts)
}

// IsReadBack implements [objects.Store].
func (s *Store) IsReadBack(ctx context.Context, key string) (bool, error) {
	return s.raw.IsReadBack(ctx, s.Name(key))
}

// Retain implements [objects.Store].
func (s *Store) Retain(ctx context.Context, key string, until time.Time) error {
	return s.raw.Retain(ctx, s.Name(key), until)
}

// Positions implements [objects.Store].
func (s *Store) Positions(ctx context.Context, prefix string, keys []string) (map[string]string, error) {
	names := make([]string, len(keys))
	for i, key := range keys {
		names[i] = s.Name(key)
	}
	found, err := s.raw.Positions(ctx, prefix, names)
	if len(found) == 0 {
		return nil, err
	}
	positions := make(map[string]string, len(keys))
	for i, key := range keys {
		positions[key] = found[names[i]]
	}
	return positions, err
}
