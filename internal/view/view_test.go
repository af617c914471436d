// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package view_test

import (
	"maps"
	"testing"
	"testing/synctest"

	"scoutfs/internal/view"
)

func TestScanEqualsModel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, 2)
		for round := range 6 {
			w.change(1000)
			if round%3 == 1 {
				w.merge()
			}
			got, _, err := read(t, w.view(), view.Options{Workers: 1 + round%3})
			w.must(err)
			got.mustEqual(t, maps.Clone(w.model))
		}
	})
}
