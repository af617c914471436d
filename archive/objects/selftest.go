// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Test runs the tests that each kind of store must pass against an address. It writes only below a
// new prefix scoutfs-test-*, which it removes, so the address may have an archive. It waits for a
// cold object for at most wait; with 0 it only asks for the object. It calls report for each check,
// with the result "ok", "warning", "failed" or "cold", and the reason for a warning or a failure.
func Test(ctx context.Context, address string, wait time.Duration, report func(check, result string, err error)) error {
	return runSuite(ctx, address, suite, wait, report)
}

func runSuite(ctx context.Context, address string, checks []check, wait time.Duration,
	report func(check, result string, err error)) error {
	base, err := Open(ctx, address, Options{})
	if err != nil {
		return err
	}
	top, failed := "scoutfs-test-"+strings.ToLower(rand.Text()[:12]), 0
	if b := bucketOf(base); b != nil && b.lock != "" {
		if err := b.tryLock(ctx, top); err != nil {
			return errorOf(b, "lock", top, err)
		}
	}
	for _, c := range checks {
		s, err := openScratch(ctx, base, address, top+"-"+c.name)
		if err != nil {
			return err
		}
		switch t := c.run(ctx, s, wait); {
		case ctx.Err() != nil:
		case len(t.errs) > 0:
			failed++
			report(c.name, "failed", t.errs[0])
		case t.warning != nil:
			report(c.name, "warning", t.warning)
		case t.isUnread:
			report(c.name, "cold", nil)
		default:
			report(c.name, "ok", nil)
		}
		if err := s.remove(context.WithoutCancel(ctx)); err != nil {
			return fmt.Errorf("cannot clean up, so remove %s from %v yourself: %w", s.prefix, base, err)
		}
	}
	if err := ended(ctx); err != nil || failed == 0 {
		return err
	}
	return fmt.Errorf("%v failed %d of %d checks: do not use it as a destination", base, failed, len(checks))
}

// tryLock starts the upload of a locked object. It does not complete the upload, since the object
// could not be removed.
func (b *bucket) tryLock(ctx context.Context, key string) error {
	retention, err := b.newRetention(ctx)
	if err != nil {
		return err
	}
	u := &s3Upload{bucket: b, key: key, id: rand.Text(), retention: retention}
	id, err := u.create(ctx)
	if err == nil {
		b.abort(ctx, b.name(key), id)
	}
	return err
}

// bucketOf returns nil for the other kinds of store.
func bucketOf(s Store) *bucket {
	if inner, ok := s.(*scratch); ok {
		s = inner.Store
	}
	b, _ := s.(*bucket)
	return b
}

// scratch is a store below a prefix of another one. It remembers its keys, since the listing is one
// of the things that may be broken.
type scratch struct {
	Store
	prefix string

	mu   sync.Mutex
	keys map[string]bool // guarded by mu
}

func openScratch(ctx context.Context, base Store, address, prefix string) (_ *scratch, err error) {
	s := &scratch{prefix: prefix, keys: make(map[string]bool)}
	switch base := base.(type) {
	case *directory:
		path := filepath.Join(base.path, prefix)
		if err := os.Mkdir(path, 0o700); err != nil {
			return nil, err
		}
		s.Store = &directory{path: path}
		return s, nil
	case *program:
		s.Store = &program{name: base.name, root: prefix + "/", declaration: base.declaration,
			medium: base.medium, uploads: base.uploads}
	default:
		place, options, _ := strings.Cut(address, "?")
		query, _ := url.ParseQuery(options) // Open has accepted them
		if query.Has("lock") {
			query.Set("versions", "first")
		}
		query.Del("lock") // a locked object could not be removed
		query.Del("lock-mode")
		if s.Store, err = Open(ctx, strings.TrimRight(place, "/")+"/"+prefix+"?"+query.Encode(),
			Options{}); err != nil {
			return nil, err
		}
	}
	// A store that ignores the prefix would let the checks loose on the archive.
	_, err = s.Stat(ctx, Marker, Options{})
	if err == nil {
		return nil, fmt.Errorf("%v claims to have %s/%s, which nothing has written: correct it", base, prefix, Marker)
	} else if !errors.Is(err, syscall.ENOENT) {
		return nil, err
	}
	return s, nil
}

func (s *scratch) Put(ctx context.Context, key string, body io.Reader, size int64, opts Options) error {
	if checkKey(key) == nil && key != Marker {
		s.mu.Lock()
		s.keys[key] = true
		s.mu.Unlock()
	}
	return s.Store.Put(ctx, key, body, size, opts)
}

// lacks reports whether a bucket is known not to have a key. A server that refuses to store a key
// may also refuse to delete it.
func (s *scratch) lacks(ctx context.Context, key string) bool {
	for info, err := range s.List(ctx, "", Options{}) {
		if err != nil || info.Key == key {
			return false
		}
	}
	return bucketOf(s) != nil
}

// remove deletes all that a check has written.
func (s *scratch) remove(ctx context.Context) error {
	if d, ok := s.Store.(*directory); ok {
		return os.RemoveAll(d.path)
	}
	s.mu.Lock()
	keys := slices.Sorted(maps.Keys(s.keys))
	s.mu.Unlock()
	for _, key := range append(keys, Marker) {
		if err := s.Delete(ctx, key, Options{}); err != nil && !errors.Is(err, ErrNoMarker) && !s.lacks(ctx, key) {
			return err
		}
	}
	p, ok := s.Store.(*program)
	if !ok {
		return nil
	}
	err := p.removeUploads(ctx, time.Time{})
	_, _ = p.call(ctx, 0, "prune", p.root) // a program without directories need not have this verb
	return errorOf(p, "remove uploads", "", err)
}
