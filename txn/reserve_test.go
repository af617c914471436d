// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn_test

import (
	"context"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/txn"
)

// fullService reports a chosen number of free metadata blocks.
type fullService struct {
	txn.Service
	free atomic.Uint64
}

func (s *fullService) Statfs(context.Context) (format.NetStatfs, error) {
	return format.NetStatfs{FreeMeta: s.free.Load()}, nil
}

// Renames stop at two thirds of the reserve, and work again when blocks have become free.
func TestRenamesLeaveReserve(t *testing.T) {
	d := newDisks(t)
	server := openServer(t, d.meta)
	server.tune = func(lt *format.LogTrees) { lt.MetaAvail.Flags |= format.AllocFlagLow }
	synctest.Test(t, func(t *testing.T) {
		s := &fullService{Service: testClient{server, 5}}
		e, err := txn.Open(ctx, txn.Options{
			Cache: block.NewCache(d.meta, block.CacheOptions{Fsid: testFsid}), Data: d.data, Service: s,
		})
		if err != nil {
			t.Fatal(err)
		}
		const floor = (16370 + 18311 + 3*4092) * 2 / 3
		for _, free := range []uint64{floor + 1, floor, floor + 1} {
			s.free.Store(free)
			time.Sleep(11 * time.Second)
			results := map[txn.Kind]error{txn.Allocating: syscall.ENOSPC, txn.Freeing: nil, txn.Renaming: nil}
			if free == floor {
				results[txn.Renaming] = syscall.ENOSPC
			}
			for kind, want := range results {
				tx, err := e.Begin(ctx, kind)
				if err == nil {
					tx.Done()
				}
				if err != want {
					t.Errorf("kind %d with %d free blocks: %v, want %v", kind, free, err, want)
				}
			}
		}
		if err := e.Close(ctx); err != nil {
			t.Fatal(err)
		}
	})
}
