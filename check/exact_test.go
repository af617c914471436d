// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check_test

import (
	"reflect"
	"testing"

	"scoutfs/check"
)

// Digests suffice for a whole volume, and an exact reading has the same result.
func TestDigestsSuffice(t *testing.T) {
	for _, version := range []uint64{1, 2} {
		v := rich(t, version)
		quick, err := check.RunOnce(t.Context(), v.meta, v.data, false)
		must(t, err)
		exact, err := check.RunOnce(t.Context(), v.meta, v.data, true)
		must(t, err)
		if quick == nil || !reflect.DeepEqual(quick, exact) {
			t.Errorf("version %d: with digests %+v\nexactly %+v", version, quick, exact)
		}
	}
}
