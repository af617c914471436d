// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package cmdline

import (
	"errors"
	"math"
	"syscall"
	"testing"

	"github.com/spf13/pflag"
)

func TestNumbers(t *testing.T) {
	for s, want := range map[string]uint64{
		"0": 0, "12": 12, "0x10": 16, "07": 7, " +5": 5, "18446744073709551615": math.MaxUint64,
	} {
		if got, err := Number("n", s); err != nil || got != want {
			t.Errorf("%q: %d %v", s, got, err)
		}
	}
	for s, want := range map[string]syscall.Errno{"": syscall.EINVAL, "x": syscall.EINVAL, "1x": syscall.EINVAL,
		"08": syscall.EINVAL, "0x": syscall.EINVAL,
		"1K": syscall.EINVAL, "18446744073709551616": syscall.ERANGE, "--1": syscall.EINVAL, "010": syscall.EINVAL,
		"-1": syscall.EINVAL} {
		if got, err := Number("n", s); !errors.Is(err, want) {
			t.Errorf("%q: %d %v, want %v", s, got, err, want)
		}
	}
	for s, want := range map[string]uint64{
		"0": 0, "7": 7, "1K": 1 << 10, "0x10M": 16 << 20, "16g": 16 << 30, "16GiB": 16 << 30, "1.5T": 3 << 39,
		"3T": 3 << 40, "16383P": 16383 << 50,
	} {
		if got, err := Size("n", s); err != nil || got != want {
			t.Errorf("%q: %d %v", s, got, err)
		}
	}
	for s, want := range map[string]syscall.Errno{
		"010G": syscall.EINVAL, "1Z": syscall.ERANGE, "16384P": syscall.ERANGE, "-5": syscall.ERANGE,
		"K": syscall.EINVAL,
	} {
		if got, err := Size("n", s); !errors.Is(err, want) {
			t.Errorf("%q: %d %v, want %v", s, got, err, want)
		}
	}
	for s, want := range map[string]uint64{"-1": math.MaxUint64, "-0x5": math.MaxUint64 - 4, "12": 12} {
		if got, err := Signed("n", s); err != nil || got != want {
			t.Errorf("%q: %d %v", s, got, err)
		}
	}
}

func TestOptionsForTimesTakeOurForms(t *testing.T) {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	timeout := f.Duration("timeout", 0, "")
	delay := f.Float64("delay", 0, "wait `SECONDS`")
	f.VisitAll(UseOurParsers)
	err := f.Parse([]string{"--timeout=1 day", "--delay=500ms"})
	if err != nil || timeout.Hours() != 24 || *delay != 0.5 {
		t.Errorf("%v and %v, %v", *timeout, *delay, err)
	}
}
