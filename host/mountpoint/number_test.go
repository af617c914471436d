// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"slices"
	"testing"

	"scoutfs/tests/rig/testenv"
)

// While numbers are held, the next file system gets the one that was asked for, or the next one
// if that is in use.
func TestHoldNumbers(t *testing.T) {
	testenv.NeedFUSE(t)
	WaitForHostLocks()
	const want = 900 // above what the host uses
	for range 100 {  // anything on the host may be mounted at the wrong moment
		first, second := nextHeld(t, want), nextHeld(t, want)
		got := []uint32{first.minor, second.minor}
		first.close()
		second.close()
		if slices.Equal(got, []uint32{want, want + 1}) {
			return
		}
		t.Logf("numbers %d, should be %d and the next", got, want)
	}
	t.Error("other numbers each time")
}

// nextHeld returns a file system that was made while numbers were held, and after another one
// with a low number had ended.
func nextHeld(t *testing.T, minor uint32) *numberHolder {
	t.Helper()
	other, err := newNumberHolder()
	if err != nil {
		t.Fatal(err)
	}
	var numbers HeldNumbers
	err = numbers.Hold(minor)
	other.close()
	if err != nil {
		t.Fatal(err)
	}
	defer numbers.Release()
	numbers.HoldFreed()
	h, err := newNumberHolder()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := h.number(); err != nil {
		t.Fatal(err)
	}
	return h
}

func TestHoldTooManyNumbers(t *testing.T) {
	if err := new(HeldNumbers).Hold(maxMinor + 1); err == nil {
		t.Error("held more than the limit")
	}
}
