// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/cluster/rpc"
	"scoutfs/format"
)

// listener is a mount that is told sizes.
type listener struct {
	bits  uint64
	told  atomic.Int32
	size  atomic.Uint64
	hangs chan struct{} // it answers when this is closed; nil: at once
}

func (l *listener) handlers() map[format.NetCmd]rpc.Handler {
	return rpc.Handlers(
		rpc.MountOpenInoMap.Serve(func(_ uint64, a format.NetOpenInoMapArgs, reply func(format.NetOpenInoMap, error)) {
			if news, ok := format.ParseSizeNews(a); ok {
				l.told.Add(1)
				l.size.Store(news.Size)
				if l.hangs != nil {
					<-l.hangs
				}
			}
			reply(format.NetOpenInoMap{Args: a, Bits: [16]uint64{l.bits}}, nil)
		}))
}

// A size goes to all other mounts, and then only to those that use the group. A mount that hangs
// delays the writer once.
func TestSizeNews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		s := v.start()
		own, user, idle, hung := &listener{bits: 1}, &listener{bits: 2}, &listener{},
			&listener{hangs: make(chan struct{})}
		writer := v.mount(s, 1, 0, own.handlers())
		v.mount(s, 2, 0, user.handlers())
		v.mount(s, 3, 0, idle.handlers())
		size := uint64(1 << 62)
		announce := func(what string, again bool, bits uint64, wait time.Duration, told [4]int32) {
			t.Helper()
			size++
			began := time.Now()
			m, err := rpc.CmdOpenInoMap.Call(context.Background(), writer.l.Client,
				format.SizeNews{Ino: 5000, Size: size, Again: again}.Args())
			got := [4]int32{own.told.Swap(0), user.told.Swap(0), idle.told.Swap(0), hung.told.Swap(0)}
			if took := time.Since(began); err != nil || m.Bits[0] != bits || took != wait || got != told ||
				user.size.Load() != size {
				t.Errorf("%s: bits %x after %v, told %v, size %d: %v", what, m.Bits[0], took, got,
					user.size.Load(), err)
			}
		}
		const all = ^uint64(0)
		announce("a new server", true, 2, 0, [4]int32{0, 1, 1, 0})
		announce("again", true, 2, 0, [4]int32{0, 1, 0, 0})
		announce("a new grant", false, 2, 0, [4]int32{0, 1, 1, 0})
		v.mount(s, 4, 0, hung.handlers())
		announce("a mount hangs", false, all, format.SizeNewsWait, [4]int32{0, 1, 1, 1})
		announce("it still hangs", true, all, 0, [4]int32{0, 1, 0, 0})
		close(hung.hangs)
		synctest.Wait()
		announce("it has answered", true, 2, 0, [4]int32{0, 1, 0, 1})
	})
}

// The server's own mount needs no connection for a size. If the server stops first, that mount
// learns that it has to tell the next one.
func TestOwnSizeNews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		s := v.start()
		news := format.SizeNews{Ino: 5000, Size: 4096}
		user, hung := &listener{bits: 2}, &listener{hangs: make(chan struct{})}
		defer close(hung.hangs)
		v.mount(s, 2, 0, user.handlers())
		if bits, ok := s.AnnounceSize(t.Context(), news); !ok || bits[0] != 2 || user.size.Load() != news.Size {
			t.Errorf("the relay returned %x and %v, and has told the size %d", bits[0], ok, user.size.Load())
		}
		v.mount(s, 3, 0, hung.handlers())
		time.AfterFunc(format.SizeNewsWait/2, s.Stop)
		for range 2 {
			if _, ok := s.AnnounceSize(t.Context(), news); ok {
				t.Error("a server that has stopped confirms a size")
			}
		}
	})
}

// A server without the request replaces its number, which a mount must not take for a size.
func TestSizeNewsOfEarlierServer(t *testing.T) {
	args := format.SizeNews{Ino: 5000, Size: 4096}.Args()
	args.ReqID = 7
	if news, ok := format.ParseSizeNews(args); ok {
		t.Errorf("parsed %+v", news)
	}
}
