// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"sync"

	"scoutfs/cluster/messages"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// pinName names a pin among those of all mounts.
type pinName struct {
	rid format.Rid
	nr  uint64
}

// pinTable says which mount has which pin of the store. See doc/reference/protocol.md#pins.
type pinTable struct {
	mu   sync.Mutex             // a leaf: it is taken under the lock of the connections
	pins map[pinName]*store.Pin // guarded by mu
}

// add returns a new pin, or nil if there are too many.
func (t *pinTable) add(name pinName) *store.Pin {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.pins) == messages.MaxPins {
		return nil
	}
	if t.pins == nil {
		t.pins = make(map[pinName]*store.Pin)
	}
	t.pins[name] = new(store.Pin)
	return t.pins[name]
}

func (t *pinTable) get(name pinName) *store.Pin {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pins[name]
}

// drop ends the pins whose names match.
func (t *pinTable) drop(match func(pinName) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, p := range t.pins {
		if match(name) {
			p.Drop()
			delete(t.pins, name)
		}
	}
}

// remove ends the pins of a mount. It does not block.
func (t *pinTable) remove(rid format.Rid) { t.drop(func(name pinName) bool { return name.rid == rid }) }

// handlePin takes a PIN request. It is called in the order of arrival, so that a drop never
// overtakes its take, and does not block.
func (s *Server) handlePin(ctx context.Context, rid format.Rid, _ uint64, req []byte, reply func([]byte, error)) {
	r, err := messages.ParsePinRequest(req)
	if err != nil {
		reply(nil, err)
		return
	}
	name := pinName{rid, r.Nr}
	answer := func(status messages.PinStatus, rest ...byte) { reply(append([]byte{byte(status)}, rest...), nil) }
	p := s.pins.get(name)
	switch {
	case r.Kind == messages.PinTake && p == nil && s.knows(rid):
		if p = s.pins.add(name); p == nil {
			answer(messages.PinTooMany)
			return
		}
		s.wg.Go(func() { answer(s.takePin(ctx, p)) })
	case r.Kind == messages.PinExchange:
		answer(messages.PinHolds, s.checks.Exchange(r, rid == s.o.Rid)...)
	case r.Kind == messages.PinDrop:
		s.pins.drop(func(other pinName) bool { return other == name })
		answer(messages.PinUnknown)
	case p == nil || p.Super() == nil:
		answer(messages.PinUnknown)
	case r.Kind == messages.PinRead:
		b := format.Bytes(p.Super())
		b = b[min(int(r.Number), len(b)):]
		answer(pinStatus(p), b[:min(len(b), messages.PinPiece)]...)
	default:
		s.wg.Go(func() { answer(s.checkPin(p)) })
	}
}

func (s *Server) takePin(ctx context.Context, p *store.Pin) messages.PinStatus {
	if s.intents.publish(true) != nil {
		return messages.PinUnknown
	}
	switch err := s.store.Pin(ctx, p); {
	case err == nil:
		return pinStatus(p)
	case ctx.Err() != nil || errors.Is(err, errStopped):
		return messages.PinUnknown
	}
	return messages.PinFailed
}

// checkPin confirms a pin only while no later server can have handed out its blocks.
func (s *Server) checkPin(p *store.Pin) messages.PinStatus {
	if s.store.MayWrite() != nil {
		return messages.PinUnknown
	}
	return pinStatus(p)
}

func pinStatus(p *store.Pin) messages.PinStatus {
	switch p.State() {
	case store.PinHolds:
		return messages.PinHolds
	case store.PinLowSpace:
		return messages.PinLowSpace
	}
	return messages.PinUnknown
}
