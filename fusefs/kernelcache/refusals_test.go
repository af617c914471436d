// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r refusals
		page, otherPage := fault{2, 0}, fault{2, pageSize}
		want := func(f fault, want error) {
			t.Helper()
			if err := r.repeat(f); err != want {
				t.Errorf("%+v gets %v, want %v", f, err, want)
			}
		}
		r.note(page, syscall.EIO)
		want(page, nil)

		r.note(page, syscall.ENOSPC)
		want(otherPage, nil)
		want(page, syscall.ENOSPC)
		want(page, syscall.ENOSPC)
		want(page, nil)

		r.note(page, syscall.EDQUOT)
		time.Sleep(2 * refusalLife)
		want(page, nil)
	})
}
