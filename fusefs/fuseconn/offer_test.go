// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"scoutfs/host/mountpoint"
)

func fakeParameter(t *testing.T, value string) string {
	parameter := filepath.Join(t.TempDir(), "enable_uring")
	if err := os.WriteFile(parameter, []byte(value), 0o644); err != nil {
		t.Fatal(err)
	}
	return parameter
}

// A mount must not rely on the offer of another one, which may be withdrawn at any moment.
func TestContestedOffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parameter := fakeParameter(t, "N\n")
		ask := func() offer { return makeOffer(parameter, mountpoint.RingUnset, slog.New(slog.DiscardHandler)) }
		first := ask()
		second := ask()
		first.withdraw()
		third := ask()
		if first.refusal != nil || second.refusal == nil || third.refusal != nil || third.setting == nil {
			t.Errorf("offers %+v, %+v and %+v: only the second one is contested", first, second, third)
		}
		third.withdraw()
	})
}

func TestOfferFollowsTheAdministrator(t *testing.T) {
	for _, c := range []struct {
		before, during  string
		choice          mountpoint.RingChoice
		refused, chosen bool
	}{
		{"N\n", "Y\n", mountpoint.RingUnset, false, false},
		{"N\n", "N\n", mountpoint.RingOff, true, false},
		{"Y\n", "Y\n", mountpoint.RingUnset, false, true},
		{"Y\n", "Y\n", mountpoint.RingPackaged, false, false},
	} {
		parameter := fakeParameter(t, c.before)
		o := makeOffer(parameter, c.choice, slog.New(slog.DiscardHandler))
		during, _ := os.ReadFile(parameter)
		o.withdraw()
		after, _ := os.ReadFile(parameter)
		if string(during) != c.during || string(after) != c.before || (o.refusal != nil) != c.refused ||
			o.chosen != c.chosen {
			t.Errorf("%+v: offer %+v, parameter %q, then %q", c, o, during, after)
		}
	}
}
