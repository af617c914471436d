// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simtest

import (
	"context"
	"strings"

	"scoutfs/archive/objects"
	"scoutfs/archive/source"
	"scoutfs/format"
)

// HostSuffix ends the address of a source that is a real directory of the host.
const HostSuffix = "-on-host"

// sourceClient is a store as the source of an import. It needs no marker.
type sourceClient struct{ c storeClient }

func (p *Process) openSource(ctx context.Context, address string, opts objects.Options) (source.Source, error) {
	if strings.HasSuffix(address, HostSuffix) {
		return source.OpenDir(ctx, address)
	}
	c := storeClient{p: p, address: address, throttle: new(objects.Throttle)}
	c.opts = opts
	c.opts.IsUnmarked = true
	return sourceClient{c}.With(objects.Options{}), c.locked(ctx, "Stat", "", func(s *Store) error {
		if len(s.objects) == 0 {
			return source.ErrEmpty
		}
		return nil
	})
}

// objectLocked has a stamp that misses [Store.SetBytes] of the same size, as it would miss rot.
func (s *Store) objectLocked(key string) (*source.Object, error) {
	info, err := s.infoLocked(key)
	o := source.Plain(key, info.Size, info.Modified)
	o.IsCold = info.Cold
	o.Position = s.condition.Positions[key]
	return o, err
}

func (s sourceClient) List(ctx context.Context, fn func(*source.Object) error) error {
	var list []*source.Object
	err := s.c.locked(ctx, "List", "", func(s *Store) error {
		for _, key := range s.keysLocked("") {
			o, _ := s.objectLocked(key)
			list = append(list, o)
		}
		return nil
	})
	for ; err == nil && len(list) > 0; list = list[1:] {
		err = fn(list[0])
	}
	return err
}

func (s sourceClient) Stat(ctx context.Context, key string) (*source.Object, error) {
	o := new(source.Object)
	err := s.c.locked(ctx, "Stat", key, func(s *Store) (err error) {
		o, err = s.objectLocked(key)
		return err
	})
	return o, err
}

func (s sourceClient) Open(ctx context.Context, key string, off, n int64) (source.Body, string, error) {
	body := source.Body{Stamp: func() (string, error) {
		o, err := s.Stat(ctx, key)
		return o.Stamp, err
	}}
	stamp, err := body.Stamp()
	if err == nil {
		body.ReadCloser, err = s.c.Open(ctx, key, off, n, s.c.opts)
	}
	return body, stamp, err
}

func (s sourceClient) Warm(ctx context.Context, key string) error {
	return s.c.Warm(ctx, key, s.c.opts)
}

// IsOpenForWriting is false, since simulated programs keep no file open between their calls.
func (v mount) IsOpenForWriting(ino format.Ino) (bool, error) {
	return false, v.call("IsOpenForWriting", ino, "", func(r *request) error { return r.open(ino) })
}

// With implements [objects.Tunable].
func (s sourceClient) With(opts objects.Options) source.Source {
	s.c.opts = opts
	s.c.opts.IsUnmarked = true
	return s
}
