// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package explained

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
)

func TestText(t *testing.T) {
	for want, err := range map[string]error{
		"mount: use sudo":               fmt.Errorf("mount: %w", fmt.Errorf("use sudo: %w", As(syscall.EPERM))),
		"open: operation not permitted": fmt.Errorf("open: %w", syscall.EPERM),
		"operation not permitted":       As(syscall.EPERM),
	} {
		if Text(err) != want || !errors.Is(err, syscall.EPERM) {
			t.Errorf("%v gives %q, want %q", err, Text(err), want)
		}
	}
}
