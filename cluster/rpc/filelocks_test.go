// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/cluster/rpc"
	"scoutfs/format"
)

// A server gets requests for file locks once and in order, also over a broken connection. The next
// server lacks the command, and must not get the requests that wait.
func TestFileLockNegotiation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n network
		var got, ignored events
		o := ignored.options(n.listen(), 1)
		keep := func(_ context.Context, _ format.Rid, _ uint64, req []byte, _ func([]byte, error)) {
			got.add("%s", req)
		}
		o.Handle[format.CmdFileLock] = keep
		s := rpc.NewServer(o)
		ready := make(chan *rpc.Client, 1)
		met := func(offered bool) {
			c := <-ready
			c.Withdraw(format.CmdFileLock)
			ready <- c
			got.add("offered %v", offered)
		}
		client := rpc.NewClient(rpc.ClientOptions{Fsid: fsid, FmtVers: vers, Rid: 7, Dial: n.dial, OnFileLocks: met})
		defer client.Close()
		ready <- client
		synctest.Wait()
		want(t, "first server", got.take(), "offered true")
		client.Send(format.CmdFileLock, []byte("a"), nil)
		synctest.Wait()
		want(t, "request", got.take(), "a")
		client.HangUp()
		client.Send(format.CmdFileLock, []byte("b"), nil)
		time.Sleep(time.Second)
		want(t, "after a reconnection", got.take(), "b")
		s.Close()

		o = ignored.options(n.listen(), 2)
		o.Handle[format.CmdStatfs] = echo
		s = rpc.NewServer(o)
		defer s.Close()
		want(t, "another command", call(t, client, format.CmdStatfs, "x"), "re:x")
		want(t, "second server", got.take(), "offered false")
		if m := s.Metrics(); m.UnknownRequest != 0 {
			t.Errorf("%+v", m)
		}
	})
}
