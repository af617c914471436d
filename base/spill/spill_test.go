// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package spill

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
)

func TestMapAgreesWithModel(t *testing.T) {
	dir := t.TempDir()
	s := New(Options{Dir: dir, Memory: 20_000})
	defer s.Close()
	m, model, rng := s.NewMap(), make(map[string]string), rand.New(rand.NewPCG(1, 2))
	key := func() string { return fmt.Sprint(rng.IntN(5000)) }
	for i := range 12_000 {
		k, v := key(), strings.Repeat(fmt.Sprint(i), rng.IntN(20))
		if i%3000 == 0 {
			k, v = k+strings.Repeat("k", 2*pageBytes), strings.Repeat("v", 3*pageBytes)
		}
		m.Put(k, v)
		if model[k] = v; i%40 == 0 {
			k = key()
			want, has := model[k]
			if got, ok := m.Get(k); got != want || ok != has {
				t.Fatalf("%s has %q, want %q", k, got, want)
			}
		}
	}
	for _, prefix := range []string{"1", "42", "4999", "x", ""} {
		var keys []string
		for k, v := range m.Scan(prefix) {
			if keys = append(keys, k); v != model[k] {
				t.Fatalf("%.20s has %.20q", k, v)
			}
			if prefix == "" {
				m.Put("new"+k[:1], "a scan does not see this")
			}
		}
		isOther := func(k string) bool { return !strings.HasPrefix(k, prefix) }
		if want := slices.DeleteFunc(slices.Sorted(maps.Keys(model)), isOther); !slices.Equal(keys, want) {
			t.Errorf("%d keys start with %q, want %d", len(keys), prefix, len(want))
		}
	}
	// So a kill leaves nothing.
	if names, err := os.ReadDir(dir); len(s.files) == 0 || len(names) > 0 || err != nil || s.Err() != nil {
		t.Errorf("%d files are open, with the names %v: %v, %v", len(s.files), names, err, s.Err())
	}
	m.Clear()
	if len(s.files) > 0 {
		t.Errorf("%d files stay open", len(s.files))
	}
}

// faultyFile fails each call once calls has reached 0.
type faultyFile struct {
	bytes.Buffer
	calls *int
}

func (f *faultyFile) Close() error { return nil }

func (f *faultyFile) Write(b []byte) (int, error) {
	if *f.calls--; *f.calls < 0 {
		return 0, syscall.ENOSPC
	}
	return f.Buffer.Write(b)
}

func (f *faultyFile) ReadAt(b []byte, off int64) (int, error) {
	if *f.calls--; *f.calls < 0 {
		return 0, syscall.ENOSPC
	}
	return bytes.NewReader(f.Bytes()).ReadAt(b, off)
}

func TestEachFailureOfAFileIsReported(t *testing.T) {
	for limit := 0; ; limit++ {
		calls, found := limit, 0
		s := New(Options{Dir: "/scratch", Memory: 300, Create: func(string) (File, error) {
			return &faultyFile{calls: &calls}, nil
		}})
		m := s.NewMap()
		for i := range uint64(40) {
			m.Put(Key(i), "v")
		}
		for key := range m.Scan("") {
			if m.Has(key) {
				found++
			}
		}
		if calls >= 0 {
			if found != 40 || s.Err() != nil {
				t.Errorf("found %d: %v", found, s.Err())
			}
			return
		}
		if err := s.Err(); !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "/scratch: make room") {
			t.Fatalf("after %d calls: %v", limit, err)
		}
	}
}

func TestTableReadsOnePageOfEachLevel(t *testing.T) {
	var stored bytes.Buffer
	w, padding := NewWriter(&stored), strings.Repeat("k", 1000)
	for i := range uint64(1000) {
		_ = w.Add(Key(i)+padding, "v") // Close has the error
	}
	root, err := w.Close()
	if err != nil || root.Height != 2 {
		t.Fatalf("%+v, %v", root, err)
	}
	reads := 0
	find := func() (n int, _ error) {
		table := New(Options{}).OpenTable(root, 1<<20, func(off, n int64) ([]byte, error) {
			reads++
			return stored.Bytes()[off : off+n], nil
		})
		err := table.Scan(Key(3), func(_, _ string) error { n++; return nil })
		return n, err
	}
	if n, err := find(); n != 1 || err != nil || reads != 3 {
		t.Errorf("%d records with %d reads: %v", n, reads, err)
	}
	stored.Bytes()[9] ^= 1
	if _, err := find(); err != ErrDamaged {
		t.Errorf("a wrong bit: %v", err)
	}
}

// smallFile has room for some bytes.
type smallFile struct {
	File
	room int
}

func (f *smallFile) Write(b []byte) (int, error) {
	n, err := f.File.Write(b[:min(len(b), f.room)])
	f.room -= n
	if n < len(b) {
		err = syscall.ENOSPC
	}
	return n, err
}

func TestSharedSpaceOnAFullDisk(t *testing.T) {
	room := 0
	s := NewShared(Options{Dir: t.TempDir(), Memory: 10_000, Create: func(dir string) (File, error) {
		room += 50
		if room%3 == 0 {
			return nil, syscall.ENOSPC
		}
		f, err := CreateTemp(dir)
		return &smallFile{f, room}, err
	}}).OrMemory()
	defer s.Close()
	m := s.NewMap()
	var wg sync.WaitGroup
	for user := range uint64(3) {
		wg.Go(func() {
			for i := range uint64(1000) {
				m.Put(Key(user, i), Key(i))
			}
			n := uint64(0)
			for key, value := range m.Scan(Key(user)) {
				if got, _ := m.Get(key); got == value && value == Key(n) {
					n++
				}
			}
			if n != 1000 || s.Err() != nil {
				t.Errorf("%d records are right: %v", n, s.Err())
			}
		})
	}
	wg.Wait()
}
