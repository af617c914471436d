// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"errors"
	"fmt"
	"testing"
)

func TestProgramHints(t *testing.T) {
	const cold = `info) printf 'protocol 1\nverify later\n'; exit;;
		"stat objects/a") echo 1 1 cold - objects/a; exit;;
		"await objects/a") exit;;
	`
	for hook, want := range map[string]string{
		"": "0s 0 false",
		`hints) printf 'await yes\nfuture 1\nwait 60\nwriters 2\n'; exit;;`: "1m0s 2 true",
	} {
		e := newExample(t, cold+hook)
		_, err := e.Open(t.Context(), "objects/a", 0, 1, Options{})
		arrival, awaits := errors.AsType[*Arrival](err)
		if got := fmt.Sprint(e.Traits().Wait, e.Traits().Writers, awaits); got != want || !errors.Is(err, ErrCold) {
			t.Errorf("got %s and %v, want %s and a cold object", got, err, want)
		}
		if awaits {
			mustDo(t, arrival.Await(t.Context()))
		}
	}
}
