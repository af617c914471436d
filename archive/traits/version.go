// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package traits

import (
	"context"
	"sync"
)

// Versions lets several requests read the same version of an object. A store with versions keeps
// in it, by key, what the first response has said.
type Versions struct{ sync.Map }

type versionsKey struct{}

// WithVersions returns a context whose reads fail instead of mixing two versions of an object.
func WithVersions(ctx context.Context, v *Versions) context.Context {
	return context.WithValue(ctx, versionsKey{}, v)
}

// VersionsOf returns the value of [WithVersions], or an empty one.
func VersionsOf(ctx context.Context) *Versions {
	if v, ok := ctx.Value(versionsKey{}).(*Versions); ok {
		return v
	}
	return new(Versions)
}
