// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package usage

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestTallySpills(t *testing.T) {
	dir, files := t.TempDir(), 0
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	sums := tally{ctx: ctx, limit: 1000, tempFile: func() (*os.File, error) { files++; return os.CreateTemp(dir, "") }}
	defer sums.close()
	rng, want := rand.New(rand.NewPCG(1, 0)), map[string]Usage{}
	for range 2000 {
		key, u := fmt.Sprintf("%o", rng.IntN(900)), Usage{}
		for _, word := range u.words() {
			*word = rng.Uint64() >> rng.IntN(64)
		}
		if err := sums.add([]byte(key), &u); err != nil {
			t.Fatal(err)
		}
		if len(sums.sums) > 1000/entryMemory || len(sums.runs) > 2*fanIn {
			t.Fatalf("%d sums are in memory, and %d files are open", len(sums.sums), len(sums.runs))
		}
		sum := want[key]
		sum.add(&u)
		want[key] = sum
	}
	keys := slices.Sorted(maps.Keys(want))
	err := sums.each(func(key []byte, u *Usage) error {
		if string(key) != keys[0] || *u != want[keys[0]] {
			return fmt.Errorf("%s has %v, want %s with %v", key, u, keys[0], want[keys[0]])
		}
		keys = keys[1:]
		return nil
	})
	if err != nil || len(keys) > 0 || sums.runs[0].level != 2 {
		t.Errorf("%v, and %d keys are missing, after %d files", err, len(keys), files)
	}
	cancel()
	if err := sums.each(nil); !errors.Is(err, context.Canceled) {
		t.Errorf("an interrupted merge returned %v", err)
	}
}

func TestTallyCannotWrite(t *testing.T) {
	sums := tally{ctx: t.Context(), tempFile: func() (*os.File, error) { return os.Open(t.TempDir()) }}
	defer sums.close()
	if err := sums.add([]byte("key"), &Usage{}); err == nil || !strings.Contains(err.Error(), "set TMPDIR") {
		t.Error(err)
	}
}
