// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"errors"
	"io"
	"testing"
)

func put(t *testing.T, s Store, key string, b []byte) {
	t.Helper()
	if err := s.Put(t.Context(), key, bytes.NewReader(b), int64(len(b)), Options{}); err != nil {
		t.Fatal(err)
	}
}

func get(t *testing.T, s Store, key string, off, n int64) []byte {
	t.Helper()
	r, err := s.Open(t.Context(), key, off, n, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	b, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func listed(t *testing.T, s Store, prefix string) (list []string) {
	t.Helper()
	for info, err := range s.List(t.Context(), prefix, Options{}) {
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, info.Key)
	}
	return list
}

func wantError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got the error %v, want %v", err, want)
	}
}

// testStore runs the suite on stores without marker that open makes.
func testStore(t *testing.T, open func(*testing.T) Store) {
	t.Run("unmarked", func(t *testing.T) { testUnmarked(t, open(t)) })
	for _, c := range suite {
		t.Run(c.name, func(t *testing.T) {
			trial := c.run(t.Context(), open(t), 0)
			wantError(t, trial.warning, nil)
			if len(trial.errs) > 0 || trial.isUnread {
				t.Errorf("an object was cold: %v; errors: %v", trial.isUnread, errors.Join(trial.errs...))
			}
		})
	}
	// The suite lacks this key, because SeaweedFS changes it and still makes a good destination.
	t.Run("backslash", func(t *testing.T) {
		const key = Readable + `a\b`
		s := open(t)
		put(t, s, Marker, nil)
		put(t, s, key, []byte("x"))
		if got := listed(t, s, key); len(got) != 1 || got[0] != key || len(get(t, s, key, 0, -1)) != 1 {
			t.Errorf("the listing is %q", got)
		}
	})
}
