// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc_test

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/cluster/rpc"
	"scoutfs/format"
)

// A server without TRIM never gets the command, which would make it close the connection.
func TestTrimNeedsOffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var e events
		n := &network{}
		c := rpc.NewClient(rpc.ClientOptions{Fsid: fsid, FmtVers: vers, Rid: 7, Dial: n.dial, Trim: true})
		defer c.Close()
		for term, offered := range []bool{false, true, false} {
			early := make(chan error, 1)
			// It waits for a server, whatever the last one has offered.
			c.Send(format.CmdTrim, nil, func(_ []byte, err error) { early <- err })
			o := e.options(n.listen(), uint64(term+1))
			o.Handle[format.CmdStatfs] = echo
			if offered {
				o.Handle[format.CmdTrim] = echo
			}
			s := rpc.NewServer(o)
			want(t, "another command", call(t, c, format.CmdStatfs, "a"), "re:a")
			if offered {
				want(t, "trim", call(t, c, format.CmdTrim, "b"), "re:b")
				if err := <-early; err != nil {
					t.Errorf("trim before the greeting: %v", err)
				}
			} else {
				_, late := c.Call(t.Context(), format.CmdTrim, nil)
				if early := <-early; !errors.Is(early, syscall.EOPNOTSUPP) || !errors.Is(late, syscall.EOPNOTSUPP) {
					t.Errorf("trim before the greeting: %v; after it: %v", early, late)
				}
			}
			s.Close()
			synctest.Wait()
		}
	})
}

// A program without INTENTS that continues a session gets no response to that command, at which it
// would close each new connection.
func TestOlderSuccessorGetsNoUnknownResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var e events
		n := &network{}
		o := e.options(n.listen(), 1)
		o.Handle[format.CmdStatfs] = echo
		replies := make(chan func([]byte, error), 2)
		o.Handle[format.CmdIntents] = func(_ context.Context, _ format.Rid, _ uint64, _ []byte, r func([]byte, error)) {
			replies <- r
		}
		s := rpc.NewServer(o)
		defer s.Close()
		options := rpc.ClientOptions{Fsid: fsid, FmtVers: vers, Rid: 7, Dial: n.dial, Intents: true}
		newer := rpc.NewClient(options)
		for range cap(replies) {
			newer.Send(format.CmdIntents, nil, func([]byte, error) {})
		}
		synctest.Wait()
		for !newer.Suspend() {
			synctest.Wait()
		}
		options.Intents, options.Session = false, newer.Session()
		newer.Close()
		(<-replies)(nil, nil)

		older := rpc.NewClient(options)
		defer older.Close()
		older.Resume()
		synctest.Wait()
		(<-replies)(nil, nil)
		want(t, "another command", call(t, older, format.CmdStatfs, "a"), "re:a")
		if got := older.Metrics().DroppedResponse; got != 0 {
			t.Errorf("%d responses have arrived without a request", got)
		}
	})
}
