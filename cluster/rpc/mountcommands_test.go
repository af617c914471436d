// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc_test

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/cluster/rpc"
	"scoutfs/format"
)

// attached returns a server that has a client with rid 1. It has to run in a bubble.
func attached(t *testing.T, handle map[format.NetCmd]rpc.Handler) *rpc.Server {
	s := rpc.NewServer(rpc.ServerOptions{Fsid: fsid, FmtVers: vers, Term: 1})
	t.Cleanup(s.Close)
	c := rpc.NewClient(rpc.ClientOptions{
		Fsid: fsid, FmtVers: vers, Rid: 1, Handle: handle,
		Dial: func(context.Context) (net.Conn, error) { return s.Pipe(netip.AddrPort{}), nil },
	})
	t.Cleanup(c.Close)
	synctest.Wait()
	return s
}

// TestMountRequestLengths: a mount ignores bytes after a request. One that is too short fails, or
// closes the connection if it is about locks.
func TestMountRequestLengths(t *testing.T) {
	handle := rpc.Handlers(
		rpc.MountSyncLogTrees.Serve(func(_ uint64, _ rpc.Empty, reply func(rpc.Empty, error)) {
			reply(rpc.Empty{},
				nil)
		}),
		rpc.MountInvalidate.Serve(func(_ uint64, l format.NetLock, reply func(format.NetLock, error)) {
			reply(l,
				nil)
		}),
		rpc.MountLockRecover.Serve(func(_ uint64, _ format.Key, reply func([]format.NetLock, error)) {
			reply(make([]format.NetLock, 30), nil)
		}),
		rpc.MountOpenInoMap.Serve(func(_ uint64, _ format.NetOpenInoMapArgs, reply func(format.NetOpenInoMap, error)) {
			reply(format.NetOpenInoMap{}, nil)
		}),
	)
	for _, c := range []struct {
		cmd       format.NetCmd
		req, resp int
		err       error
	}{
		{format.CmdSyncLogTrees, 0, 0, nil}, {format.CmdSyncLogTrees, 1, 0, nil},
		{format.CmdLock, 48, 48, nil}, {format.CmdLock, 49, 48, nil}, {format.CmdLock, 47, 0, rpc.ErrClose},
		{format.CmdLockRecover, 32, 8 + 22*48, nil}, {format.CmdLockRecover, 33, 8 + 22*48, nil},
		{format.CmdLockRecover, 31, 0, rpc.ErrClose},
		{format.CmdOpenInoMap, 16, 144, nil}, {format.CmdOpenInoMap, 17, 144, nil},
		{format.CmdOpenInoMap, 15, 0, syscall.EINVAL},
	} {
		n, err := -1, error(nil)
		handle[c.cmd](1, make([]byte, c.req), func(b []byte, e error) { n, err = len(b), e })
		if n != c.resp || !errors.Is(err, c.err) {
			t.Errorf("%s with %d bytes: got %d bytes and %v, want %d and %v", c.cmd, c.req, n, err, c.resp, c.err)
		}
	}
}

// TestMountResponses: the server's callback gets the value, the mount's error, or EMSGSIZE for a
// wrong length.
func TestMountResponses(t *testing.T) {
	held := format.NetLock{WriteSeq: 7, NewMode: format.LockRead}
	valid := format.Bytes(&held)
	for _, c := range []struct {
		resp      []byte
		err, want error
	}{
		{valid, nil, nil}, {nil, syscall.ENOMEM, syscall.ENOMEM}, {nil, syscall.EMSGSIZE, syscall.EINVAL},
		{valid[:47], nil, syscall.EMSGSIZE}, {make([]byte, 49), nil, syscall.EMSGSIZE},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := attached(t, map[format.NetCmd]rpc.Handler{
				format.CmdLock: func(_ uint64, _ []byte, reply func([]byte, error)) { reply(c.resp, c.err) },
			})
			done := make(chan struct{})
			err := rpc.MountInvalidate.Send(s, 1, held, func(l format.NetLock, err error) {
				if !errors.Is(err, c.want) || err == nil && l != held {
					t.Errorf("response of %d bytes with %v: got %+v and %v, want %v", len(c.resp),
						c.err, l, err, c.want)
				}
				close(done)
			})
			if err != nil {
				t.Fatal(err)
			}
			<-done
		})
	}
}
