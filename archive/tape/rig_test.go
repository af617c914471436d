// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/archive/policy"
	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/catalog"
	"scoutfs/archive/tape/scsi"
	"scoutfs/tests/rig/simtape"
)

const (
	pool   = "one"
	record = cartridge.RecordSize
)

var barcodeOf = simtape.Barcode

// shape is the library of a test.
type shape struct {
	drives, cartridges int
	labelled           int // the first cartridges are in the pool
	capacity           int // in records
	isManual           bool
}

// rig is a server with its library.
type rig struct {
	*Server
	t      *testing.T
	sim    *simtape.Library // nil with tgt
	config Config
	open   func(string) (scsi.Device, error)
	stored sync.Map // the sizes of the acknowledged objects of the pool
	count  atomic.Int64
}

// simulate runs a test in fake time. No write may destroy a record.
func simulate(t *testing.T, sh shape, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		sim := simtape.New(simtape.LTO9, sh.drives, sh.cartridges, cmp.Or(sh.capacity, 1<<30))
		(&rig{t: t, sim: sim, open: sim.Open}).run(sh, test)
		if len(sim.Erased) > 0 {
			t.Errorf("writes have erased %q", sim.Erased)
		}
	})
}

// onAnyLibrary is simulate for a test that `make suite NAME=tape` runs against tgt.
func onAnyLibrary(t *testing.T, sh shape, test func(*rig)) {
	if !simtape.UsesTgt() {
		simulate(t, sh, test)
		return
	}
	(&rig{t: t, open: simtape.StartTgt(t, sh.drives, sh.cartridges, cmp.Or(sh.capacity/4, 1000))}).run(sh, test)
}

func (r *rig) run(sh shape, test func(*rig)) {
	dir, err := os.MkdirTemp("/dev/shm", "tape") // flushes of a disk would take most of the time
	if err != nil {
		dir = r.t.TempDir()
	}
	defer os.RemoveAll(dir)
	r.config = Config{Spool: dir, SpoolSize: policy.Size{Bytes: 1 << 30}}
	if !sh.isManual {
		r.config.Changer = simtape.Changer
	}
	for i := range sh.drives {
		r.config.Drives = append(r.config.Drives, simtape.DriveName(i))
	}
	r.start()
	defer func() { r.Close() }()
	for i := range sh.labelled {
		r.must(r.Label(r.ctx, pool, barcodeOf(i)))
	}
	test(r)
}

func (r *rig) start() {
	log := slog.DiscardHandler
	if os.Getenv("TAPE_LOG") != "" {
		log = slog.NewTextHandler(os.Stderr, nil)
	}
	s, err := Start(r.config, r.open, slog.New(log))
	r.must(err)
	r.Server = s
}

func (r *rig) restart() {
	r.must(r.Close())
	r.start()
}

// loseDisk restarts without spool and catalogue.
func (r *rig) loseDisk() {
	r.must(errors.Join(r.Close(), os.RemoveAll(r.config.Spool), os.Mkdir(r.config.Spool, 0o700)))
	r.start()
}

func (r *rig) rebuild(names ...string) error { return r.Rebuild(r.ctx, names, func(string, string) {}) }

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) refuses(text string, err error) {
	r.t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		r.t.Fatalf("the error is %v, want one with %q", err, text)
	}
}

func (r *rig) equal(what string, got, want any) {
	r.t.Helper()
	if !reflect.DeepEqual(got, want) {
		r.t.Fatalf("%s: %v, want %v", what, got, want)
	}
}

func (r *rig) call(args ...string) (string, error) {
	var out strings.Builder
	err := r.Call(r.ctx, pool, args, nil, &out)
	return out.String(), err
}

func (r *rig) try(args ...string) error { return r.Call(r.ctx, pool, args, nil, io.Discard) }

func contentOf(key string, size int) []byte {
	b := make([]byte, size)
	rand.NewChaCha8(sha256.Sum256([]byte(key))).Read(b)
	return b
}

func (r *rig) storeIn(ctx context.Context, pool, key string, body io.Reader) error {
	upload := fmt.Sprint(".uploads/", r.count.Add(1))
	if err := r.Call(ctx, pool, []string{"put", upload}, body, io.Discard); err != nil {
		return err
	}
	return r.Call(ctx, pool, []string{"commit", upload, key}, nil, io.Discard)
}

func (r *rig) store(key string, size int) error {
	ctx, cancel := context.WithTimeout(r.ctx, 4*time.Hour)
	defer cancel()
	err := r.storeIn(ctx, pool, key, bytes.NewReader(contentOf(key, size)))
	if err == nil {
		r.stored.Store(key, size)
	}
	return err
}

func (r *rig) remove(key string) {
	r.must(r.try("delete", key))
	r.stored.Delete(key)
}

// await repeats a call while the answer is "cold", for at most some hours.
func (r *rig) await(fn func() error) error {
	err := fn()
	for pause := time.Millisecond; err == ErrCold && pause < time.Hour; pause += pause / 2 {
		time.Sleep(pause)
		err = fn()
	}
	return err
}

func (r *rig) awaitVerified(key string) error {
	return r.await(func() error { return r.try("verified", key) })
}

// compare recalls an object as the archiver does.
func (r *rig) compare(key string) error {
	size, _ := r.stored.Load(key)
	return r.await(func() error {
		got, err := r.call("get", key, "0", fmt.Sprint(size))
		if err == ErrCold {
			return cmp.Or(r.try("warm", key), err)
		} else if err == nil && got != string(contentOf(key, size.(int))) {
			return errors.New("wrong bytes")
		}
		return err
	})
}

func (r *rig) compareAll() error {
	for key := range r.stored.Range {
		_ = r.try("warm", key.(string))
	}
	for key := range r.stored.Range {
		if err := r.compare(key.(string)); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return nil
}

func (r *rig) entry(key string) catalog.Entry {
	e, err := r.catalog.Get(pool, key)
	r.must(err)
	return e
}

func (r *rig) cartridge(i int) Cartridge {
	all := r.Status().Cartridges
	return all[slices.IndexFunc(all, func(c Cartridge) bool { return c.Name == barcodeOf(i) })]
}

func (r *rig) reclaim(i int) (isErased bool, _ error) {
	if r.sim != nil {
		r.sim.With(func() { r.sim.Cartridges[i].MayErase = true })
		defer r.sim.With(func() { r.sim.Cartridges[i].MayErase = false })
	}
	ctx, cancel := context.WithTimeout(r.ctx, 4*time.Hour)
	defer cancel()
	return r.Reclaim(ctx, barcodeOf(i))
}

// spoil makes a tape file unreadable, or readable again.
func (r *rig) spoil(cartridge, file int, isBad bool) {
	r.sim.With(func() { r.sim.Cartridges[cartridge].File(file)[0].IsBad = isBad })
}

func (r *rig) before(fn func(*simtape.Drive, []byte) error) { r.sim.With(func() { r.sim.Before = fn }) }

func (r *rig) records(i int) (n int) {
	r.sim.With(func() { n = len(r.sim.Cartridges[i].Records) })
	return n
}

func second[T any](_ T, err error) error { return err }
