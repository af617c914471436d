// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package coldfetch carries the administrator's consent to paid fetches from a command to the
// archiver, whose exported options cannot grow.
package coldfetch

import "context"

type key struct{}

// With returns a context that allows or forbids asking a store for cold objects.
func With(ctx context.Context, isAllowed bool) context.Context {
	return context.WithValue(ctx, key{}, isAllowed)
}

// IsAllowed reports whether a context allows fetches expressly.
func IsAllowed(ctx context.Context) bool { return ctx.Value(key{}) == true }

// IsForbidden reports whether a context forbids them.
func IsForbidden(ctx context.Context) bool { return ctx.Value(key{}) == false }
