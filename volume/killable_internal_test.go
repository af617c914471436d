// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// A context that is derived from that of a call ends with a kill, and its goroutine may outlast
// the call.
func TestDerivedContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for round := range 300 {
			kill := make(chan struct{})
			c := &Caller{Cancel: kill, Dying: func(*Caller) bool { return true }}
			_ = c.Killable(func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, time.Hour)
				defer cancel()
				if round%3 > 0 {
					close(kill)
				}
				if round%3 == 2 {
					<-ctx.Done()
					if ctx.Err() != context.Canceled {
						t.Errorf("after a kill the context ends with %v", ctx.Err())
					}
				}
				return nil
			})
			synctest.Wait()
		}
	})
}
