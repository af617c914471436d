// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/format"
)

// sent returns an error as the mount command gets it from its daemon.
func sent(err error) error { return parseFailure(mountFailureLine(err)) }

func TestRetriesOutlastAnyWait(t *testing.T) {
	misleading := fmt.Errorf("read /dev/corrupt, scoutfs check: %w%s", syscall.EIO, damageMark)
	for _, failure := range []error{
		checkPresent("/dev/null"), checkPresent("/missing"), sent(syscall.EIO), sent(misleading),
	} {
		synctest.Test(t, func(t *testing.T) {
			back := time.Now().Add(24 * time.Hour)
			reports := 0
			err := retry(t.Context(), func() error {
				if time.Now().Before(back) {
					return failure
				}
				return nil
			}, func(error) { reports++ })
			if err != nil || reports != 1 || time.Since(back) > longestRetry {
				t.Errorf("%v: %v, with %d reports and %v late", failure, err, reports, time.Since(back))
			}
		})
	}
}

func TestRetriesStop(t *testing.T) {
	for failure, want := range map[error]error{
		sent(&format.CorruptError{}):                              syscall.EIO,
		sent(block.Refuse(syscall.EINVAL, "a stale copy")):        syscall.EINVAL,
		sent(&format.StaleError{}):                                syscall.EIO,
		sent(block.Refuse(&format.CorruptError{}, "other words")): syscall.EIO,
		sent(syscall.ETIMEDOUT):                                   syscall.EINTR,
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if err := retry(ctx, func() error { return failure }, func(error) { cancel() }); !errors.Is(err, want) {
				t.Errorf("after %v: %v, want %v", failure, err, want)
			}
		})
	}
}
