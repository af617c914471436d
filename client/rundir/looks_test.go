// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestUnmountWaitsForLooks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		run := Dir(t.TempDir())
		var looks atomic.Int32
		go func() {
			_ = run.Look(t.Context(), "/a", func(ctx context.Context) {
				<-ctx.Done()
				time.Sleep(time.Minute)
				looks.Add(1)
			})
		}()
		synctest.Wait()
		bar := run.BarLooks("/a")
		bar.Wait()
		expect := func(dir string, want error, total int32) {
			t.Helper()
			err := run.Look(t.Context(), dir, func(context.Context) { looks.Add(1) })
			if err != want || looks.Load() != total {
				t.Errorf("%s: %v after %d looks", dir, err, looks.Load())
			}
		}
		expect("/a", ErrUnmounting, 1)
		expect("/b", nil, 2)
		bar.Close()
		expect("/a", nil, 3)
	})
}
