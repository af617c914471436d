// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/testcluster"
)

// TestSilentMount: a mount whose connection lives but that answers nothing is
// fenced; one that answers is not, however long it is connected, nor one that goes on
// before it was fenced.
func TestSilentMount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		s := v.start(func(o *server.Options) {
			o.KeepaliveTimeout, o.ReconnectWindow = 3100*time.Millisecond, 100*time.Millisecond
		})
		var stopped atomic.Bool
		var answers atomic.Int64
		asked := make(chan func([]byte, error), 100)
		dial := func(rid format.Rid, stops bool) *testcluster.Client {
			c := v.cluster.Dial(testcluster.ClientOptions{Rid: rid, Handle: map[format.NetCmd]rpc.Handler{
				format.CmdOpenInoMap: func(_ uint64, _ []byte, reply func([]byte, error)) {
					if stops && stopped.Load() {
						asked <- reply
						return
					}
					reply(format.Bytes(new(format.NetOpenInoMap)), nil)
					answers.Add(1)
				},
			}})
			_, err := c.GetLogTrees(t.Context())
			must(t, err)
			return c
		}
		live := dial(6, false)
		dial(7, true)
		waitFor(t, func() bool { return answers.Load() >= 12 }) // more than would be missed
		if l := s.Fences().List(); len(l) != 0 {
			t.Fatalf("requests while all answer: %+v", l)
		}
		stopped.Store(true)
		waitFor(t, func() bool { return len(s.Fences().List()) == 1 })
		if r := s.Fences().List()[0]; r.Rid != 7 || r.Reason != server.ReasonReconnect {
			t.Errorf("%+v", r)
		}
		(<-asked)(format.Bytes(new(format.NetOpenInoMap)), nil)
		waitFor(t, func() bool { return len(s.Fences().List()) == 0 })
		waitFor(t, func() bool { return len(s.Fences().List()) == 1 })
		must(t, s.Fences().MarkFenced(7))
		waitFor(t, func() bool { return s.Metrics().Mounts == 1 })
		must(t, live.Farewell(t.Context()))
		s.Stop()
	})
}
