// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archiverig

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/tape"
	"scoutfs/tests/rig/simtape"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testvolume"
)

// TapeWorld is an archive whose destinations are pools of a real tape server with a simulated
// Library.
type TapeWorld struct {
	*Node
	Server  *tape.Server
	Library *simtape.Library
	disk    env.Lock
	Rate    float64 // the bytes a second at which all uploads together fill the spool
}

// TapeScale divides the sizes of objects and of the spool, and all rates. So times stay as they
// are, except that the padding of records gets dearer.
const TapeScale = 512

// SimulateTape runs a test in a world whose destinations are pools of a tape server.
func SimulateTape(t *testing.T, drives int, pools []string, test func(*TapeWorld)) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			if err != nil {
				t.Fatal(err)
			}
		}
		times, dir := simtape.LTO9, t.TempDir()
		times.Rate /= TapeScale
		// The guide asks for a disk that is twice as fast as the drives, which take half of that.
		w := &TapeWorld{Library: simtape.New(times, drives, drives*len(pools), 1<<30), disk: env.NewLock(1),
			Rate: times.Rate * float64(drives)}
		text := fmt.Sprintf("changer = %q\nspool = %q\nspool_size = '%dM'\nwrite_drives = %d\ndrives = [",
			simtape.Changer, dir, 256<<10/TapeScale, drives)
		for i := range drives {
			text += fmt.Sprintf("%q,", simtape.DriveName(i))
		}
		must(os.WriteFile(dir+"/config", []byte(text+"]"), 0o600))
		config, err := tape.ReadConfig(dir + "/config")
		must(err)
		w.Server, err = tape.Start(config, w.Library.Open, slog.New(slog.DiscardHandler))
		must(err)
		t.Cleanup(func() { must(w.Server.Close()) })
		site := simtest.NewSite(t)
		site.Real = make(map[string]objects.Store)
		for i := range drives * len(pools) {
			pool := pools[i%len(pools)]
			must(w.Server.Label(t.Context(), pool, simtape.Barcode(i)))
			site.Real["exec:"+pool] = newTapeStore(w, pool)
		}
		w.Node = NewNode(t, site, "first", testvolume.New(t, testvolume.Options{}))
		p := w.Process()
		_, err = Initialize(p.Ctx, p.Env, slices.Sorted(maps.Keys(site.Real)), false)
		must(err)
		p.Kill()
		test(w)
	})
}

// TapeStore calls the server as `scoutfs tape call` does, since no process can run in fake time.
type TapeStore struct {
	objects.Basic
	w      *TapeWorld
	pool   string
	traits objects.Traits
}

func newTapeStore(w *TapeWorld, pool string) *TapeStore {
	s := &TapeStore{w: w, pool: pool}
	number := func(verb, name string) (n int) {
		text, _ := s.Call(context.Background(), nil, verb)
		_, text, _ = strings.Cut(text, "\n"+name)
		_, _ = fmt.Sscan(text, &n)
		return n
	}
	s.traits = objects.Traits{TrustsUploads: true, VerifiesLater: true, WarmIndexes: true, IsSlow: true,
		Drives: number("info", "streams"), ObjectSize: int64(number("info", "object-mib")) << 20,
		Wait: time.Duration(number("hints", "wait")) * time.Second, Writers: number("hints", "writers")}
	return s
}

// Call sends one verb to the tape server.
func (s *TapeStore) Call(ctx context.Context, in io.Reader, args ...string) (string, error) {
	var out strings.Builder
	done := make(chan error)
	go func() { done <- s.w.Server.Call(ctx, s.pool, args, in, &out) }()
	for {
		select {
		case err := <-done:
			code, _ := err.(tape.Exit)
			return out.String(), cmp.Or(map[tape.Exit]error{tape.ErrNone: syscall.ENOENT, tape.ErrCold: objects.ErrCold,
				tape.ErrExists: syscall.EEXIST}[code], err)
		case <-time.After(30 * time.Second):
			objects.ReportProgress(ctx)
		}
	}
}

func (s *TapeStore) do(ctx context.Context, args ...string) error {
	_, err := s.Call(ctx, nil, args...)
	return err
}

// String returns the address.
func (s *TapeStore) String() string { return "exec:" + s.pool }

// Traits returns what the tape server has announced.
func (s *TapeStore) Traits() objects.Traits { return s.traits }

// Delete removes an object.
func (s *TapeStore) Delete(ctx context.Context, key string, opts objects.Options) error {
	return s.do(ctx, "delete", key)
}

// Warm asks for a cold object.
func (s *TapeStore) Warm(ctx context.Context, key string, opts objects.Options) error {
	return s.do(ctx, "warm", key)
}

// IsReadBack reports whether the server has read an object back from its cartridge.
func (s *TapeStore) IsReadBack(ctx context.Context, key string) (bool, error) {
	err := s.do(ctx, "verified", key)
	return err == nil, env.Ignore(err, objects.ErrCold)
}

// Put stores an object, and commits it.
func (s *TapeStore) Put(ctx context.Context, key string, body io.Reader, _ int64, opts objects.Options) error {
	upload := ".uploads/" + env.RandomName()
	_, err := s.Call(ctx, container.ReaderFunc(func(b []byte) (int, error) {
		n, err := body.Read(b)
		defer s.w.disk.Acquire()()
		time.Sleep(time.Duration(float64(n) / s.w.Rate * 1e9))
		return n, err
	}), "put", upload)
	if err != nil {
		return err
	}
	return s.do(ctx, "commit", upload, key)
}

// Open reads a range of an object.
func (s *TapeStore) Open(ctx context.Context, key string, off, n int64, opts objects.Options) (io.ReadCloser, error) {
	o, err := s.Stat(ctx, key, opts)
	if err != nil {
		return nil, err
	} else if o.Cold {
		return nil, &objects.Arrival{Err: fmt.Errorf("%v: %s: %w", s, key, objects.ErrCold),
			Await: func(ctx context.Context) error { return s.do(ctx, "await", key) }}
	}
	if n < 0 || n > o.Size-off {
		n = o.Size - off
	}
	text, err := s.Call(ctx, nil, "get", key, fmt.Sprint(off), fmt.Sprint(n))
	return io.NopCloser(strings.NewReader(text)), err
}

func tapeInfo(line string) (o objects.Info) {
	var seconds int64
	var state, position string
	_, _ = fmt.Sscan(line, &o.Size, &seconds, &state, &position, &o.Key)
	o.Modified = time.Unix(seconds, 0)
	o.Cold = state == "cold"
	return o
}

// Stat describes an object.
func (s *TapeStore) Stat(ctx context.Context, key string, opts objects.Options) (objects.Info, error) {
	line, err := s.Call(ctx, nil, "stat", key)
	return tapeInfo(line), err
}

// List lists the objects with a prefix.
func (s *TapeStore) List(ctx context.Context, prefix string, opts objects.Options) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) {
		text, err := s.Call(ctx, nil, "list", prefix)
		if err != nil {
			yield(objects.Info{}, err)
			return
		}
		for line := range strings.Lines(strings.TrimSuffix(text, "end\n")) {
			if !yield(tapeInfo(line), nil) {
				return
			}
		}
	}
}
