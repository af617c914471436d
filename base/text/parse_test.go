// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestSize(t *testing.T) {
	for s, want := range map[string]uint64{
		"0": 0, "00": 0, "07": 7, "0x1b": 27, "0x10M": 16 << 20, "+5": 5, "0.010k": 10, "16g": 16 << 30,
		"16GiB": 16 << 30, " 16 GB": 16 << 30, "1.5T": 3 << 39, "7B": 7, "0.1k": 102,
		"575.1 KiB": 588902, "3 B": 3, "2.00B": 2, "12 bytes": 12, "1.0 EiB": 1 << 60, "0x1e": 30,
	} {
		if got, err := ParseSize(s); got != want || err != nil {
			t.Errorf("%q is %d, %v; want %d", s, got, err, want)
		}
	}
	for _, s := range []string{"", "-1", "1.5", "1,5T", "G", "16384P", "1e3", "1KK", "010", "010G", "08", "0x"} {
		if got, err := ParseSize(s); err == nil {
			t.Errorf("%q is %d", s, got)
		}
	}
}

func TestNumber(t *testing.T) {
	for s, want := range map[string]uint64{
		"0": 0, "00": 0, "007": 7, "-0": 0, " +12": 12, "0X1f": 31, "0x010": 16, "18446744073709551615": 1<<64 - 1,
	} {
		if got, err := ParseNumber(s); got != want || err != nil {
			t.Errorf("%q is %d, %v; want %d", s, got, err, want)
		}
	}
	for s, want := range map[string]string{"010": "write 10, or 8 if it is octal", "09": "write 9:", "-1": "negative",
		"": "not a number", "1_0": "not a number",
		"0b1": "not a number", "-+1": "not a number", "18446744073709551616": "too large"} {
		if got, err := ParseNumber(s); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q is %d, %v; want %q", s, got, err, want)
		}
	}
}

func TestDuration(t *testing.T) {
	for s, want := range map[string]time.Duration{
		"0": 0, "1h30m": 90 * time.Minute, "30D": 30 * day, "2 weeks": 14 * day, "5 s": 5 * time.Second,
		"5ms": 5 * time.Millisecond, "6 months": 180 * day, "12mo": 365 * day, "1d12h": 36 * time.Hour,
		"1 year, 6 months": 545 * day, "2m05s": 125 * time.Second, "1 h 30 m": 90 * time.Minute, "1.5µs": 1500,
		"10 mins": 10 * time.Minute, "2 hrs": 2 * time.Hour,
	} {
		if got, err := ParseDuration(s); got != want || err != nil {
			t.Errorf("%q is %v, %v; want %v", s, got, err, want)
		}
	}
	for _, s := range []string{"", "30", "-1h", "6M",
		"1y6m", "6m2d", "1d 1d", "1d 5", "5 ms", "1000y"} {
		if got, err := ParseDuration(s); err == nil {
			t.Errorf("%q is %v", s, got)
		}
	}
}

func TestText(t *testing.T) {
	for in, want := range map[string]string{
		"": "", "a\rb": "a\rb", "\xef\xbb\xbfa\r\n": "a\n", "\xff\xfe\xe4\x00\r\x00\n\x00": "ä\n", "\xfe\xff\x00a": "a",
		"\xe4\n": "\xe4\n",
	} {
		got, err := Decode([]byte(in))
		if string(got) != want || (err == ErrOnlyCR) != (in == "a\rb") {
			t.Errorf("%q is %q, %v, want %q", in, got, err, want)
		}
	}
}

func TestRate(t *testing.T) {
	for s, want := range map[string]int64{
		"0": 0, "Off": 0, "4096": 4096, "10m": 10 << 20, "10MB/s": 10 << 20, "10.0 MiB/s": 10 << 20, "3 B/s": 3,
		"10MBps": 10 << 20, "100Mbit": 12_500_000, "1 Gbit/s": 125_000_000, "100mbps": 12_500_000, "8Mibit": 1 << 20,
	} {
		if got, err := ParseRate(s); got != want || err != nil {
			t.Errorf("%q is %d, %v; want %d", s, got, err, want)
		}
	}
	for s, want := range map[string]string{
		"": "not a rate", "/s": "not a rate", "10M/h": "not a rate", "-1M": "not a rate", "1,5G": "has a comma",
		"010M": "leading zero", "100Mb": "bytes or bits: write 100MiB or 100Mbit", "1 gb/s": "bytes or bits",
	} {
		if got, err := ParseRate(s); err == nil || !strings.Contains(OfError(err), want) ||
			strings.Contains(err.Error(), "out of range") {
			t.Errorf("%q is %d, %v; want %q", s, got, err, want)
		}
	}
}

func TestLongDuration(t *testing.T) {
	for s, want := range map[string]time.Duration{
		"6min": 6 * time.Minute, "6m0s": 6 * time.Minute, "0m": 0, "6d": 6 * day,
	} {
		if got, err := ParseLongDuration(s); got != want || err != nil {
			t.Errorf("%q is %v, %v; want %v", s, got, err, want)
		}
	}
	for _, s := range []string{"6m", "6M", " 6 m"} {
		got, err := ParseLongDuration(s)
		if got != 180*day || !errors.Is(err, ErrTwoReadings) || !errors.Is(err, syscall.EINVAL) ||
			!strings.HasSuffix(err.Error(), "can mean minutes or months: write 6min or 180d") {
			t.Errorf("%q is %v, %v", s, got, err)
		}
	}
}
