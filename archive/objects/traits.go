// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"errors"
	"time"
)

// Traits say how the archiver should use a store. The zero value suits a disk.
type Traits struct {
	// TrustsUploads is set if a Put that has succeeded counts as the verification of an object,
	// because the server has compared a checksum.
	TrustsUploads bool
	// VerifiesLater is set if the store reads a new object back by itself, some time after its Put.
	// Such a store also trusts uploads.
	VerifiesLater bool
	// ObjectSize is the size below which objects waste the time of a drive, or 0.
	ObjectSize int64
	// Wait is how long files that do not fill an object should wait, since each write loads a
	// medium. It is 0 for most stores.
	Wait time.Duration
	// Writers is how many drives write objects from a spool, and stand still if that is empty.
	Writers int
	// WarmIndexes is set if objects are or become cold, so that their indexes need a readable copy.
	WarmIndexes bool
	// HasRanges is set if an object is read fastest with many requests at once.
	HasRanges bool
	// IsSlow is set if a read of an object may have to load or wind a medium.
	IsSlow bool
	// IsSerial is set for a single drive with an ordered medium, which parallel transfers would
	// only wind back and forth.
	IsSerial bool
	// Drives is how many media of an ordered store can be read at once. It is 0 for other stores.
	Drives int
	// Lock is for how long a new object cannot be deleted at least, or 0.
	Lock  time.Duration
	Dates Dates
}

// HasDrives reports whether the store works with tapes, or may do so.
func (t Traits) HasDrives() bool { return t.IsSlow || t.IsSerial || t.Writers > 0 }

// Slack is how much longer than needed a store locks an object, so that few dumps extend a lock.
func (t Traits) Slack() time.Duration { return t.Lock / 4 }

// ErrLocked says that Delete has left an object as it was, because its lock is in force.
var ErrLocked = errors.New("the object is locked")

// ErrBusy says that a server has asked its client to wait, and to repeat the request.
var ErrBusy = errors.New("the server is busy")

// Dates says what the date that a store gives to a key proves.
type Dates int

const (
	// LooseDates prove nothing: any writer of a directory can set them.
	LooseDates Dates = iota
	// ServerDates are set by a server, but a key gets a new one when it is written again.
	ServerDates
	// FixedDates are those of the first versions of the keys.
	FixedDates
)

// Basic has the methods of a [Store] without locks, an order or a read-back of its own.
type Basic struct{}

// Retain does nothing.
func (Basic) Retain(context.Context, string, time.Time) error { return nil }

// Positions returns none.
func (Basic) Positions(context.Context, string, []string) (map[string]string, error) { return nil, nil }

// IsReadBack is true, since the archiver has verified the object.
func (Basic) IsReadBack(context.Context, string) (bool, error) { return true, nil }
