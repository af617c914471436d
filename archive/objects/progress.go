// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import "context"

// This file lets the caller of a store see that a long call still advances. The caller's
// watchdog cannot tell that from the reads of a body: a store buffers what it has read, and may
// need hours to send it over a slow link. The reports keep the context of the call from ending, so
// they go through that context.

type progressKey struct{}

// WithProgress returns a context for which [ReportProgress] calls fn, and the functions of ctx too.
// The function must be quick. It may run on several goroutines at once, and also after the call has
// returned.
func WithProgress(ctx context.Context, fn func()) context.Context {
	return context.WithValue(ctx, progressKey{}, func() {
		fn()
		ReportProgress(ctx)
	})
}

// ReportProgress says that bytes of the call with this context have moved, or that one of its steps
// is done.
func ReportProgress(ctx context.Context) {
	if fn, ok := ctx.Value(progressKey{}).(func()); ok {
		fn()
	}
}
