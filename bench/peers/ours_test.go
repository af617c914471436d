// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package peers

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"

	"scoutfs/bench"
	"scoutfs/block"
	"scoutfs/cluster/lock"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/offline/mkfs"
	"scoutfs/txn"
)

func makeVolume(t *testing.T, meta, data string) {
	var devices []*block.File
	for _, path := range []string{meta, data} {
		must(t, errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, 32<<30)))
		d, err := block.Open(path, block.OpenOptions{})
		must(t, err)
		defer func() { must(t, d.Close()) }()
		devices = append(devices, d)
	}
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	must(t, err)
	must(t, l.Close())
	_, err = mkfs.Format(devices[0], devices[1], mkfs.Options{
		Slots: map[int]netip.AddrPort{0: netip.MustParseAddrPort(l.Addr().String())}, AllowSmall: true,
	})
	must(t, err)
}

// component returns the part of a mount that has type T. A mount does not export its parts,
// because items that bypass package volume do not form a file system.
func component[T any](t *testing.T, m *mount.Mount) *T {
	for field, value := range reflect.ValueOf(m).Elem().Fields() {
		if field.Type == reflect.TypeFor[atomic.Pointer[T]]() {
			return (*atomic.Pointer[T])(value.Addr().UnsafePointer()).Load()
		}
	}
	t.Fatalf("a mount has no %v", reflect.TypeFor[T]())
	return nil
}

// openOurs uses the whole commit path of a mount that leads itself: item cache, log tree,
// messages, the server's commit, and merges in the background.
func openOurs(t *testing.T, dir string) store {
	ctx, meta, data := t.Context(), filepath.Join(dir, "meta"), filepath.Join(dir, "data")
	if _, err := os.Stat(meta); err != nil {
		makeVolume(t, meta, data)
	}
	o := mount.DefaultOptions()
	o.MetadevPath, o.QuorumSlot = meta, 0
	m, err := mount.Open(ctx, mount.Options{
		Device: data, MountOptions: o, RegistryDir: filepath.Join(dir, "registry"),
		CacheBudget: cacheBytes / 2, ItemBudget: cacheBytes / 2, Log: slog.New(slog.DiscardHandler),
	})
	must(t, err)
	engine, locks := component[txn.Engine](t, m), component[lock.Client](t, m)

	const ino = 1 << 30 // of a lock group that the mount does not use
	keyOf := func(it *item) format.Key { return format.KeyXattr(ino, 0, binary.BigEndian.Uint64(it.key[:]), 0) }
	commit := func(items []item) {
		lk, err := locks.Acquire(ctx, lock.InodeGroup(ino), format.LockWriteOnly)
		must(t, err)
		var tx txn.Tx
		var key format.Key
		for operation := range slices.Chunk(items, 5) { // about the items of one create
			must(t, engine.BeginIn(ctx, txn.Allocating, &tx))
			for i := range operation {
				key = keyOf(&operation[i])
				must(t, tx.CreateForce(lk, &key, operation[i].value[:], nil))
			}
			tx.Done()
		}
		locks.Release(lk, format.LockWriteOnly, engine.Seq())
		must(t, engine.Sync(ctx))
	}
	get := func(it *item) []byte {
		lk, err := locks.Acquire(ctx, lock.InodeGroup(ino), format.LockRead)
		must(t, err)
		defer locks.Release(lk, format.LockRead, 0)
		key, value := keyOf(it), make([]byte, format.MaxValue)
		n, err := engine.Lookup(ctx, lk, &key, value)
		must(t, err)
		return value[:n]
	}
	return store{commit, get, func() error { return m.Close(ctx) }}
}

// TestCreates makes files without a kernel on one P, commits and merges included.
func TestCreates(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	jobs, _, err := bench.ParseArgs([]string{
		"--ioengine=volume", "--op=create", fmt.Sprint("--nrfiles=", *itemCount), "--directory=" + t.TempDir(),
	})
	must(t, err)
	compare(t, []peer[*bench.Job]{{"scoutfs", &jobs[0]}}, func(j *bench.Job) cost {
		results, err := bench.Run(t.Context(), j, nil)
		must(t, err)
		r, n := results[0], float64(results[0].Ops())
		return cost{r.Elapsed.Seconds() / n, (r.User + r.System).Seconds() / n, float64(r.Allocs) / n}
	})
}
