// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package syncs

import (
	"fmt"
	"testing"
)

func TestTurns(t *testing.T) {
	var g Lockstep
	var story string
	g.Run(3, func(i int) {
		for range i {
			story += fmt.Sprint(i)
			g.Wait()
		}
		story += fmt.Sprintf("(%d)", i)
	}, func() { story += " serve " })
	if want := "(0)12 serve (1)2 serve (2)"; story != want {
		t.Errorf("got %q, want %q", story, want)
	}
}
