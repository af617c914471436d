// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"scoutfs/internal/tape/cartridge"
	"scoutfs/internal/tape/catalog"
	"scoutfs/internal/tape/library"
)

// need fails if a cartridge is absent, and then asks the operator for it.
func (s *Server) need(name string) error {
	isHere := s.library.Has(name)
	s.mu.Lock()
	defer s.mu.Unlock()
	if isHere {
		delete(s.wanted, name)
		return nil
	}
	if time.Since(s.wanted[name]) > restTime {
		s.log.Warn("a cartridge is wanted: insert it", "cartridge", name)
	}
	s.wanted[name] = time.Now()
	return fmt.Errorf("cartridge %s: %w", name, library.ErrAbsent)
}

// failures are the uses of a cartridge that have failed in a row, for whatever reason.
type failures struct {
	count int
	last  time.Time
}

// available is like need, and also lets a cartridge rest that keeps failing.
func (s *Server) available(name string) error {
	s.mu.Lock()
	f := s.failures[name]
	s.mu.Unlock()
	if f.count >= 3 && time.Since(f.last) < restTime {
		return fmt.Errorf("cartridge %s has just failed, and is tried again later: see 'scoutfs tape status'", name)
	}
	return s.need(name)
}

// use calls fn with a cartridge of the catalogue in a drive, and records a fault of the cartridge.
func (s *Server) use(ctx context.Context, name, task string, fn func(*library.Turn) error) error {
	err := s.library.Use(ctx, library.Request{Cartridge: name, Task: task}, func(t *library.Turn) error {
		// The barcode does not prove that this is the right tape, but the random ID in the label
		// does.
		if t.Label.ID == "" || t.Label != s.catalog.Cartridge(name).Label {
			return cartridge.ErrForeign
		}
		return fn(t)
	})
	// A cancelled task or an absent cartridge says nothing about the cartridge's health.
	if ctx.Err() != nil || errors.Is(err, library.ErrAbsent) {
		return err
	}
	s.mu.Lock()
	if err == nil {
		delete(s.failures, name)
		s.mu.Unlock()
		return nil
	}
	s.failures[name] = failures{s.failures[name].count + 1, time.Now()}
	s.mu.Unlock()
	s.log.Error("cannot "+task+": see 'scoutfs tape status'", "err", err)
	if !cartridge.IsFault(err) {
		return err
	}
	return errors.Join(err, s.catalog.Change(name, func(c *catalog.Cartridge) { blame(c, err) }))
}

// blame records a fault, after which the cartridge is not written. If the tape has more than the
// catalogue knows, the cartridge also needs a scan.
func blame(c *catalog.Cartridge, err error) {
	c.Errors++
	c.Fault = cmp.Or(c.Fault, strings.TrimPrefix(err.Error(), "cartridge "+c.Name+": "))
	c.IsUnscanned = c.IsUnscanned || errors.Is(err, cartridge.ErrAhead)
}

// useWhenHere is like use, but waits for the operator.
func (s *Server) useWhenHere(ctx context.Context, name, task string, fn func(*library.Turn) error) error {
	for s.need(name) != nil {
		if !sleep(ctx, watchTime) {
			return ctx.Err()
		}
	}
	return s.use(ctx, name, task, fn)
}

func (s *Server) known(name string) (catalog.Cartridge, error) {
	c := s.catalog.Cartridge(name)
	if c.ID == "" || c.IsUnscanned {
		return c, fmt.Errorf("the catalogue lacks cartridge %s: see 'scoutfs tape ls', or run 'scoutfs tape rebuild'",
			name)
	}
	return c, nil
}
