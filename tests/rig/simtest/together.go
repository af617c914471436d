// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simtest

import (
	"errors"
	"slices"
	"syscall"

	"scoutfs/archive/env"
	"scoutfs/base/syncs"
	"scoutfs/client"
	"scoutfs/format"
	"scoutfs/format/treecall"
	"scoutfs/volume"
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

// Put shows a hook each entry as a call "Recreate" of one request.
func (v mount) Put(list []client.TreeEntry) {
	env.Together(v, list, func(v env.Volume, i int, e client.TreeEntry) {
		ino, err := get(v.(mount), "Recreate", e.Parent, e.Name, func(r *request) (format.Ino, error) {
			call := volume.TreeCall{Volume: r.Volume, Caller: r.c, Options: treecall.ByNumber, Errno: errnoOf}
			one := []client.TreeEntry{e}
			call.Put(one)
			if one[0].Err != 0 {
				return 0, one[0].Err
			}
			return one[0].Ino, nil
		})
		list[i].Ino = ino
		list[i].Err = errnoOf(err)
	})
}

func errnoOf(err error) (errno syscall.Errno) {
	if err != nil && !errors.As(err, &errno) {
		return syscall.EIO
	}
	return errno
}
