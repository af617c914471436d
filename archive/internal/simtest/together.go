// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simtest

import (
	"slices"

	"scoutfs/archive/internal/env"
	"scoutfs/internal/base/syncs"
)

// batched are the calls that [client.Mount.Together] serves with one request.
var batched = []string{
	"Stat", "Peek", "Attrs", "Names", "Xattrs", "SetHidden", "RemoveHidden", "Extents", "ReadOnline", "Stage",
	"StageFrom", "StageHole", "Release", "WaitingUser", "GetXattr", "Recreate", "Path",
}

// Together implements [env.Batcher]. A hook sees a call "Batch" for each request, and then each of
// its calls with IsBatched.
func (v mount) Together(n int, task func(env.Volume, int)) {
	if n == 1 || v.batch != nil {
		for i := range n {
			task(v, i)
		}
		return
	}
	b := new(batch)
	b.Run(n, func(i int) { task(mount{v.p, b}, i) }, func() {
		b.request = v.p.batches.Add(1)
		b.err = v.p.call(Call{Op: "Batch"}, func() error { return nil })
	})
	b.Close()
}

type batch struct {
	syncs.Lockstep
	request int64 // the number of the last request
	err     error // the result of the last request
}

// join waits for the request that serves a call, unless the call has its own. b may be nil.
func (b *batch) join(c *Call) error {
	if c.IsBatched = b != nil && slices.Contains(batched, c.Op); !c.IsBatched {
		return nil
	}
	b.Wait()
	c.Request = b.request
	return b.err
}
