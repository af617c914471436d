// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
)

// A mount must not rely on the offer of another one, which may be withdrawn at any moment.
func TestContestedOffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parameter := filepath.Join(t.TempDir(), "enable_uring")
		if err := os.WriteFile(parameter, []byte("N"), 0o644); err != nil {
			t.Fatal(err)
		}
		first := makeOffer(parameter)
		second := makeOffer(parameter)
		first.withdraw()
		third := makeOffer(parameter)
		if first.contested || !second.contested || third.contested || third.file == nil {
			t.Errorf("offers %+v, %+v and %+v: only the second one is contested", first, second, third)
		}
		third.withdraw()
	})
}
