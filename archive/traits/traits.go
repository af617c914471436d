// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package traits has what a store may tell the archiver beyond the methods of objects.Store, and
// the hints that accompany a single call. Most stores have only a few of these abilities, so each
// is an optional interface.
package traits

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
	// VerifiesLater is set for a [LateVerifier], which also trusts uploads.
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
	// Lock is for how long a new object cannot be deleted at least, or 0. A store with locks is a
	// [Retainer].
	Lock time.Duration
}

// HasDrives reports whether the store works with tapes, or may do so.
func (t Traits) HasDrives() bool { return t.IsSlow || t.IsSerial || t.Writers > 0 }

// Slack is how much longer than needed a store locks an object, so that few dumps extend a lock.
func (t Traits) Slack() time.Duration { return t.Lock / 4 }

// Retainer is a store with locks.
type Retainer interface {
	// Retain keeps an object from being deleted before a time. It never shortens a lock.
	Retain(ctx context.Context, key string, until time.Time) error
}

// Ordered is a store whose medium, such as a tape, is read best in a certain order.
type Ordered interface {
	// Positions returns texts by which the objects with some keys sort in that order. What
	// precedes the first colon of a text names the medium.
	Positions(ctx context.Context, prefix string, keys []string) (map[string]string, error)
}

type sizeHintKey struct{}

// WithSizeHint returns a context for the Put of an object whose size is unknown, but at most n.
func WithSizeHint(ctx context.Context, n int64) context.Context {
	return context.WithValue(ctx, sizeHintKey{}, n)
}

// SizeHint returns the size of [WithSizeHint], or 0.
func SizeHint(ctx context.Context) int64 {
	n, _ := ctx.Value(sizeHintKey{}).(int64)
	return n
}

// ErrLocked says that Delete has left an object as it was, because its lock is in force.
var ErrLocked = errors.New("the object is locked")

// ErrBusy says that a server has asked its client to wait, and to repeat the request.
var ErrBusy = errors.New("the server is busy")

// Of returns the traits of a store.
func Of(store any) Traits {
	if s, ok := store.(interface{ Traits() Traits }); ok {
		return s.Traits()
	}
	return Traits{}
}

type unmarkedKey struct{}

// Unmarked returns a context in which a store can be listed and read although it lacks its marker.
// An object that seems to be missing then proves nothing.
func Unmarked(ctx context.Context) context.Context {
	return context.WithValue(ctx, unmarkedKey{}, true)
}

// IsUnmarked reports whether a context is from [Unmarked].
func IsUnmarked(ctx context.Context) bool { return ctx.Value(unmarkedKey{}) != nil }
