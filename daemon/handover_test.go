// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"errors"
	"strings"
	"testing"
	"time"

	"scoutfs/fusefs/fuseconn"
)

func TestRefusalBlamesArchiveOnlyForLongWaits(t *testing.T) {
	for _, c := range []struct {
		reason error
		waited time.Duration
		blames bool
	}{
		{fuseconn.ErrNotifying, 0, false},
		{fuseconn.ErrNotifying, time.Second, false},
		{fuseconn.ErrNotifying, time.Minute, true},
		{fuseconn.ErrRequests, time.Minute, false},
	} {
		err := explainRefusal(c.reason, c.waited)
		if !errors.Is(err, c.reason) || strings.Contains(err.Error(), "archived") != c.blames {
			t.Errorf("after a wait of %v for offline data: %v", c.waited, err)
		}
	}
}
