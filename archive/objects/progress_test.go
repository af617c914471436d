// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"testing"
)

func TestReport(t *testing.T) {
	var outerCalls, innerCalls int
	outer := WithProgress(t.Context(), func() { outerCalls++ })
	inner := WithProgress(outer, func() { innerCalls++ })
	ReportProgress(t.Context())
	ReportProgress(outer)
	ReportProgress(context.WithoutCancel(inner))
	if outerCalls != 2 || innerCalls != 1 {
		t.Errorf("the outer function ran %d times and the inner one %d times, want 2 and 1", outerCalls, innerCalls)
	}
}
