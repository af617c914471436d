// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"testing"

	"scoutfs/format"
)

// The names of a list that was read across a loss of the lock would get the new epoch.
func TestNamesAcrossDrop(t *testing.T) {
	k := New(nil, nil)
	names := k.NamesIn(format.RootIno)
	if names.Timeout() != forever {
		t.Error("the kernel may not keep names")
	}
	k.InvalidateGroupNames(format.RootIno)
	if names.Timeout() != 0 {
		t.Error("the kernel may keep names from before the drop")
	}
}
