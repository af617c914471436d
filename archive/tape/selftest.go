// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/library"
	"scoutfs/base/text"
)

// Test proves a drive on a blank or scratch cartridge, with the code that writes and reads objects.
// It writes about size bytes, and calls report after each step.
func (s *Server) Test(ctx context.Context, name, drive string, size int64, report func(step, result string)) error {
	if drive != "" && !slices.Contains(s.config.Drives, drive) {
		return fmt.Errorf("the configuration has no drive %s: see 'scoutfs tape status'", drive)
	}
	r := s.request(name, "test")
	r.Drive = drive
	r.IsOnce = true
	return s.library.Use(ctx, r, func(t *library.Turn) error {
		if cmp.Or(drive, t.Drive()) != t.Drive() {
			return cartridge.Local(errors.Join(errors.New("it was in another drive: try again"), t.Unload(ctx)))
		}
		report("load", "ok in drive "+t.Drive())
		var first, second *cartridge.TOC
		for _, step := range []struct {
			name  string
			bytes int64
			run   func() error
		}{
			{"label", 0, func() error { return s.labelUnused(t, cartridge.NewLabel(name, scratchPool), false) }},
			{"write", size, func() (err error) { first, err = appendPatterns(ctx, t, 0, 1, size); return err }},
			{"read", size, func() error { return checkBatch(ctx, t, first) }},
			{"reload", 0, func() error { return t.Reload(ctx) }},
			{"append", 0, func() (err error) { second, err = appendPatterns(ctx, t, first.File, 0, 1e6); return err }},
			{"seek", 0, func() error { return t.Read(ctx, second.Objects[1], io.Discard) }},
			{"reread", 0, func() error { return errors.Join(checkBatch(ctx, t, first), checkBatch(ctx, t, second)) }},
			{"unload", 0, func() error { return t.Unload(ctx) }},
		} {
			start := time.Now()
			if err := step.run(); err != nil {
				return fmt.Errorf("the step %s has failed: %w", step.name, err)
			}
			result := "ok"
			if step.bytes > 0 {
				result = "ok at " + text.Size(float64(step.bytes)/time.Since(start).Seconds()) + "/s"
			}
			report(step.name, result)
		}
		return nil
	})
}

// pattern repeats bytes, too far apart for a drive to compress them, and not in step with records.
type pattern struct{ all, rest []byte }

func (p *pattern) Read(b []byte) (int, error) {
	if len(p.rest) == 0 {
		p.rest = p.all
	}
	n := copy(b, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}

func appendPatterns(ctx context.Context, t *library.Turn, last int, sizes ...int64) (*cartridge.TOC, error) {
	if t.Label.Pool != scratchPool { // an operator may have changed the cartridge
		return nil, cartridge.ErrForeign
	}
	var inputs []*cartridge.Input
	for i, size := range sizes {
		b := make([]byte, 1_000_003)
		rand.NewChaCha8([32]byte{byte(last), byte(i)}).Read(b)
		_, sum, _ := cartridge.Copy(io.Discard, io.LimitReader(&pattern{all: b}, size))
		inputs = append(inputs, &cartridge.Input{Object: cartridge.Object{Key: "test", Size: size, Sum: sum},
			Open: func() (io.ReadCloser, error) { return io.NopCloser(&pattern{all: b}), nil }})
	}
	if err := t.FindEnd(ctx, cartridge.Known{Label: t.Label, Last: last}); err != nil {
		return nil, err
	}
	toc, err := t.Append(ctx, slices.Values(inputs), nil)
	if err == nil && len(toc.Objects) < len(sizes) {
		return nil, cartridge.Local(errors.New("the cartridge is full: choose a smaller size"))
	}
	return toc, err
}
