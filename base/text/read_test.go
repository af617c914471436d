// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text

import (
	"errors"
	"strings"
	"syscall"
	"testing"
)

func TestReadLimit(t *testing.T) {
	if b, err := ReadAll(strings.NewReader("1234"), 4); err != nil || string(b) != "1234" {
		t.Errorf("an input at the limit: %q, %v", b, err)
	}
	if _, err := ReadAll(strings.NewReader("12345"), 4); !errors.Is(err, syscall.EFBIG) {
		t.Errorf("an input above the limit: %v", err)
	}
	const want = "read /dev/zero: larger than the limit of 1 MiB: check that this is the right file"
	if _, err := ReadFile("/dev/zero", MaxConfig); err == nil || err.Error() != want {
		t.Errorf("an endless file: %v", err)
	}
}
