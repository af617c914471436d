// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc_test

import (
	"bytes"
	"context"
	"log/slog"
	"sync"
	"testing"

	"scoutfs/cluster/rpc"
	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
	"scoutfs/tests/rig/simdisk"
)

// TestKeyedBacklog sends more than a socket takes at once, and rotates the key meanwhile. Each
// request still gets its own response.
func TestKeyedBacklog(t *testing.T) {
	blocks := clusterkey.Blocks{Dev: simdisk.New(1<<20, simdisk.Options{}), Fsid: 1}
	state, err := blocks.Change(new(format.QuorumConfig), clusterkey.OpOn)
	if err != nil {
		t.Fatal(err)
	}
	keys, l := clusterkey.NewRing(blocks, state, slog.New(slog.DiscardHandler)), listenTCP(t)
	held := make(chan struct{})
	s := rpc.NewServer(rpc.ServerOptions{Listener: l, Fsid: 1, Term: 1, Keys: keys,
		Handle: map[format.NetCmd]rpc.ServerHandler{
			format.CmdLock: func(_ context.Context, _ format.Rid, _ uint64, req []byte, reply func([]byte, error)) {
				if len(req) > 0 {
					<-held // the server reads nothing meanwhile
				}
				reply(req, nil)
			},
		}})
	defer s.Close()
	c := rpc.NewClient(rpc.ClientOptions{Fsid: 1, Rid: 2, Dial: tcpDial(l.Addr()), Keys: keys})
	defer c.Close()
	if _, err := c.Call(t.Context(), format.CmdLock, nil); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	send := func(n int) {
		wg.Add(n)
		for i := range n {
			req := bytes.Repeat([]byte{byte(i)}, format.NetMaxData)
			c.Send(format.CmdLock, req, func(resp []byte, err error) {
				defer wg.Done()
				if err != nil || !bytes.Equal(resp, req) {
					t.Errorf("request %d: %v", i, err)
				}
			})
		}
	}
	send(8000)
	close(held)
	wg.Wait()
	if m := c.Metrics(); m.RecvError+m.SendError != 0 {
		t.Errorf("the connection broke: %+v", m)
	}
	send(500)
	next, _ := state.Begin(clusterkey.OpRotate)
	if err := keys.Write(next); err != nil {
		t.Fatal(err)
	}
	send(500)
	wg.Wait()
	if n := keys.Refusals(); n != 0 {
		t.Errorf("%d refusals", n)
	}
}
