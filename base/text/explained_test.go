// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
)

func TestOfError(t *testing.T) {
	for want, err := range map[string]error{
		"mount: use sudo":               fmt.Errorf("mount: %w", fmt.Errorf("use sudo: %w", Explained(syscall.EPERM))),
		"open: operation not permitted": fmt.Errorf("open: %w", syscall.EPERM),
		"operation not permitted":       Explained(syscall.EPERM),
	} {
		if OfError(err) != want || !errors.Is(err, syscall.EPERM) {
			t.Errorf("%v gives %q, want %q", err, OfError(err), want)
		}
	}
}
