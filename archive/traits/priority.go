// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package traits

import (
	"context"
	"time"
)

// This file tells a store how much a call can wait.

// LongPatience is the usual result of [Patience]. Servers count their limits by the minute, and a
// large request can use up those of several minutes.
const LongPatience = 5 * time.Minute

type patienceKey struct{}

// WithPatience sets the [Patience] of a context.
func WithPatience(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, patienceKey{}, d)
}

// Hasty returns a context without [Patience], unless an earlier caller has set that.
func Hasty(ctx context.Context) context.Context {
	if ctx.Value(patienceKey{}) != nil {
		return ctx
	}
	return WithPatience(ctx, 0)
}

// Patience returns how long a call waits for a busy server that accepts no request at all.
func Patience(ctx context.Context) time.Duration {
	if d, ok := ctx.Value(patienceKey{}).(time.Duration); ok {
		return d
	}
	return LongPatience
}

type urgentKey struct{}

// Urgent returns a context for calls that an application waits for.
func Urgent(ctx context.Context) context.Context { return context.WithValue(ctx, urgentKey{}, true) }

// IsUrgent reports whether a context is from [Urgent].
func IsUrgent(ctx context.Context) bool { return ctx.Value(urgentKey{}) != nil }

type yieldKey struct{}

// WithYield returns a context for downloads that leave the link to others while mustYield is true.
func WithYield(ctx context.Context, mustYield func() bool) context.Context {
	return context.WithValue(ctx, yieldKey{}, mustYield)
}

const (
	// briefResponse is how long a response may flow without yielding. One that is over by then has
	// not met a full link, and is cheaper to finish than to ask for again.
	briefResponse = 100 * time.Millisecond
	yieldPoll     = 20 * time.Millisecond
)

// MustYield reports whether a store should close a response that began at a time, call [AwaitTurn],
// and ask for the rest. A response that is merely not read would go on filling the socket's buffer.
func MustYield(ctx context.Context, began time.Time) bool {
	mustYield, ok := ctx.Value(yieldKey{}).(func() bool)
	return ok && time.Since(began) >= briefResponse && mustYield()
}

// AwaitTurn returns when a download need not yield any more, or ctx has ended.
func AwaitTurn(ctx context.Context) {
	for ctx.Err() == nil && MustYield(ctx, time.Time{}) {
		ReportProgress(ctx)
		time.Sleep(yieldPoll)
	}
}
