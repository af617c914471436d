// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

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

	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/traits"
	"scoutfs/archive/objects"
	"scoutfs/internal/tape"
	"scoutfs/internal/test/simtape"
	"scoutfs/internal/test/testvolume"
)

// tapeWorld is an archive whose destinations are pools of a real tape server with a simulated
// library.
type tapeWorld struct {
	*host
	server  *tape.Server
	library *simtape.Library
	disk    env.Lock
	rate    float64 // the bytes a second at which all uploads together fill the spool
}

// tapeScale divides the sizes of objects and of the spool, and all rates. So times stay as they
// are, except that the padding of records gets dearer.
const tapeScale = 512

func simulateTape(t *testing.T, drives int, pools []string, test func(*tapeWorld)) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			if err != nil {
				t.Fatal(err)
			}
		}
		times, dir := simtape.LTO9, t.TempDir()
		times.Rate /= tapeScale
		// The guide asks for a disk that is twice as fast as the drives, which take half of that.
		w := &tapeWorld{library: simtape.New(times, drives, drives*len(pools), 1<<30), disk: env.NewLock(1),
			rate: times.Rate * float64(drives)}
		text := fmt.Sprintf("changer = %q\nspool = %q\nspool_size = '%dM'\nwrite_drives = %d\ndrives = [",
			simtape.Changer, dir, 256<<10/tapeScale, drives)
		for i := range drives {
			text += fmt.Sprintf("%q,", simtape.DriveName(i))
		}
		must(os.WriteFile(dir+"/config", []byte(text+"]"), 0o600))
		config, err := tape.ReadConfig(dir + "/config")
		must(err)
		w.server, err = tape.Start(config, w.library.Open, slog.New(slog.DiscardHandler))
		must(err)
		t.Cleanup(func() { must(w.server.Close()) })
		site := simtest.NewSite(t)
		site.Real = make(map[string]objects.Store)
		for i := range drives * len(pools) {
			pool := pools[i%len(pools)]
			must(w.server.Label(t.Context(), pool, simtape.Barcode(i)))
			site.Real["exec:"+pool] = newTapeStore(w, pool)
		}
		w.host = newHost(t, site, "first", testvolume.New(t, testvolume.Options{}))
		p := w.Process()
		_, err = initialize(p.Ctx, p.Env, slices.Sorted(maps.Keys(site.Real)), false)
		must(err)
		p.Kill()
		test(w)
	})
}

// tapeStore calls the server as `scoutfs tape call` does, since no process can run in fake time.
type tapeStore struct {
	w      *tapeWorld
	pool   string
	traits traits.Traits
}

func newTapeStore(w *tapeWorld, pool string) *tapeStore {
	s := &tapeStore{w: w, pool: pool}
	number := func(verb, name string) (n int) {
		text, _ := s.call(context.Background(), nil, verb)
		_, text, _ = strings.Cut(text, "\n"+name)
		_, _ = fmt.Sscan(text, &n)
		return n
	}
	s.traits = traits.Traits{TrustsUploads: true, VerifiesLater: true, WarmIndexes: true, IsSlow: true,
		Drives: number("info", "streams"), ObjectSize: int64(number("info", "object-mib")) << 20,
		Wait: time.Duration(number("hints", "wait")) * time.Second, Writers: number("hints", "writers")}
	return s
}

func (s *tapeStore) call(ctx context.Context, in io.Reader, args ...string) (string, error) {
	var out strings.Builder
	done := make(chan error)
	go func() { done <- s.w.server.Call(ctx, s.pool, args, in, &out) }()
	for {
		select {
		case err := <-done:
			code, _ := err.(tape.Exit)
			return out.String(), cmp.Or(map[tape.Exit]error{tape.ErrNone: syscall.ENOENT, tape.ErrCold: objects.ErrCold,
				tape.ErrExists: syscall.EEXIST}[code], err)
		case <-time.After(30 * time.Second):
			traits.ReportProgress(ctx)
		}
	}
}

func (s *tapeStore) do(ctx context.Context, args ...string) error {
	_, err := s.call(ctx, nil, args...)
	return err
}

func (s *tapeStore) String() string                               { return "exec:" + s.pool }
func (s *tapeStore) Traits() traits.Traits                        { return s.traits }
func (s *tapeStore) Delete(ctx context.Context, key string) error { return s.do(ctx, "delete", key) }
func (s *tapeStore) Warm(ctx context.Context, key string) error   { return s.do(ctx, "warm", key) }

func (s *tapeStore) IsReadBack(ctx context.Context, key string) (bool, error) {
	err := s.do(ctx, "verified", key)
	return err == nil, env.Ignore(err, objects.ErrCold)
}

func (s *tapeStore) Put(ctx context.Context, key string, body io.Reader, _ int64) error {
	upload := ".uploads/" + env.RandomName()
	_, err := s.call(ctx, layout.ReaderFunc(func(b []byte) (int, error) {
		n, err := body.Read(b)
		defer s.w.disk.Acquire()()
		time.Sleep(time.Duration(float64(n) / s.w.rate * 1e9))
		return n, err
	}), "put", upload)
	if err != nil {
		return err
	}
	return s.do(ctx, "commit", upload, key)
}

func (s *tapeStore) Open(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	o, err := s.Stat(ctx, key)
	if err != nil {
		return nil, err
	} else if o.Cold {
		return nil, &traits.Arrival{Err: fmt.Errorf("%v: %s: %w", s, key, objects.ErrCold),
			Await: func(ctx context.Context) error { return s.do(ctx, "await", key) }}
	}
	if n < 0 || n > o.Size-off {
		n = o.Size - off
	}
	text, err := s.call(ctx, nil, "get", key, fmt.Sprint(off), fmt.Sprint(n))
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

func (s *tapeStore) Stat(ctx context.Context, key string) (objects.Info, error) {
	line, err := s.call(ctx, nil, "stat", key)
	return tapeInfo(line), err
}

func (s *tapeStore) List(ctx context.Context, prefix string) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) {
		text, err := s.call(ctx, nil, "list", prefix)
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
