// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"errors"
	"syscall"
	"testing"
)

func TestOtherPageSizesAreRefused(t *testing.T) {
	for size, want := range map[int]error{4 << 10: nil, 16 << 10: syscall.EOPNOTSUPP, 64 << 10: syscall.EOPNOTSUPP} {
		if err := CheckPageSize(size); !errors.Is(err, want) {
			t.Errorf("pages of %d bytes: %v, want %v", size, err, want)
		}
	}
}
