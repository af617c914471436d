// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package env

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
)

// Is reports whether err is one of the errors.
func Is(err error, kinds ...error) bool {
	return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
}

// IsGone reports whether a name or an inode was not there.
func IsGone(err error) bool { return Is(err, syscall.ENOENT, syscall.ESTALE) }

// Ignore returns nil for an error that is one of the expected ones.
func Ignore(err error, expected ...error) error {
	if Is(err, expected...) {
		return nil
	}
	return err
}

// IgnoreGone returns nil if a name or an inode was not there.
func IgnoreGone(err error) error { return Ignore(err, syscall.ENOENT, syscall.ESTALE) }

// Wrap says what has failed, unless err is nil.
func Wrap(err error, what string, args ...any) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf(what+": %w", append(args, err)...)
}

// First is [cmp.Or] for steps that must all run, even after one of them has failed.
func First(errs ...error) error { return cmp.Or(errs...) }

// SumOf adds sizes, and stops at the greatest number: a few sparse files can have more bytes.
func SumOf(x, y int64) int64 { return x + min(y, math.MaxInt64-x) }

// Parallel calls fn for each element, a few at a time: each call mostly waits for the mount.
func Parallel[T any](list []T, fn func(int, T)) { SideBySide(4, list, fn) }

// SideBySide calls fn for each element, in their order and up to width at a time.
func SideBySide[T any](width int, list []T, fn func(int, T)) {
	var next atomic.Int64
	var wg sync.WaitGroup
	for range min(len(list), width) {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(list); i = int(next.Add(1)) - 1 {
				fn(i, list[i])
			}
		})
	}
	wg.Wait()
}

// Lock is a mutex that may be held during a call of the volume: unlike with a sync.Mutex, fake time
// goes on while a goroutine waits for it.
type Lock chan struct{}

// NewLock returns a lock that n goroutines can hold at once.
func NewLock(n int) Lock { return make(Lock, n) }

// Acquire takes the lock, and returns the function that gives it back.
func (l Lock) Acquire() (release func()) {
	l <- struct{}{}
	return func() { <-l }
}

// WriterFunc makes a function an [io.Writer].
type WriterFunc func([]byte) (int, error)

// Write implements [io.Writer].
func (f WriterFunc) Write(b []byte) (int, error) { return f(b) }
