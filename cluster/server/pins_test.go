// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/block"
	"scoutfs/block/farspare"
	"scoutfs/cluster/messages"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testcluster"
	"scoutfs/tests/rig/testenv"
)

// pinner is a mount that only takes pins. It is their link.
type pinner struct {
	t    testing.TB
	conn *testcluster.Client
	*messages.PinClient
}

func (m *pinner) Withdraw() { m.conn.Withdraw(format.CmdPin) }

func (m *pinner) Send(request []byte, reply func([]byte, error)) {
	m.conn.Send(format.CmdPin, request, reply)
}

func (v *volume) pinner(rid format.Rid) *pinner {
	m, ready := &pinner{t: v.t}, make(chan struct{})
	m.PinClient = messages.NewPinClient(m)
	m.conn = v.cluster.Dial(testcluster.ClientOptions{Rid: rid, OnPins: func(offered bool) {
		<-ready
		m.Greeted(offered)
	}})
	close(ready)
	_, err := m.conn.GetRoots(v.t.Context())
	must(v.t, err)
	return m
}

func (m *pinner) take(id uint64) *format.Super {
	m.t.Helper()
	super, err := m.Take(m.t.Context(), messages.PinName{ID: id})
	must(m.t, err)
	return super
}

func (m *pinner) expect(id uint64, want error) {
	m.t.Helper()
	if err := m.Check(m.t.Context(), messages.PinName{ID: id}); !errors.Is(err, want) {
		m.t.Fatalf("pin %d: %v, want %v", id, err, want)
	}
}

// as returns a copy of the volume as it is now, but with an earlier super block.
func (v *volume) as(super *format.Super) *volume {
	old, meta := *super, v.meta.Clone()
	must(v.t, block.WriteSuper(meta, &old))
	c := v.on(meta)
	c.data = v.data.Clone()
	must(v.t, farspare.Write(c.data, &farspare.Copy{Super: old}))
	return c
}

// churn has mounts come, write and leave. Each gets thousands of blocks and writes to the first
// ones, so a few of them take the server through all free blocks of a small device.
func (w *writer) churn(s *server.Server, first format.Rid, mounts int) {
	for rid := range format.Rid(mounts) {
		m := w.v.mount(s, first+rid, 0, nil)
		must(m.t, m.open(m.t.Context()))
		w.transaction(m, 20)
		must(m.t, m.l.Farewell(m.t.Context()))
	}
}

// Pins that are taken in the middle of merges and compactions keep their views whole while the
// server goes through the device again and again. The same load destroys a view after its pin.
func TestPinsKeepTheirViews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolumeOf(t, 1, 60000, dataBlocks)
		s := v.start(rotating)
		p, r := v.pinner(40), rand.New(rand.NewPCG(1, 1))
		logs, w := v.logWriter(s, 1), newWriter(v, 1, 200)
		logs.most = 500
		worker := v.workers(s, 1)[0]
		type view struct {
			super *format.Super
			items forest
		}
		var views []view
		take := func() {
			if len(views) < 2+testenv.Bulk(8) {
				super := p.take(uint64(len(views)))
				views = append(views, view{super, readForest(t, v.newCache(), super)})
			}
		}
		for round := range format.Rid(2) {
			w.round(s, 100+10*round, 1, 200)
			take()
			req, err := worker.l.GetLogMerge(t.Context())
			must(t, err)
			done, err := worker.merge(&req, r, 20)
			must(t, err)
			must(t, worker.l.CommitLogMerge(t.Context(), &done))
			take() // the merge has freed blocks that fs_root still has
			worker.mergeAll(r, s, 20)
			logs.write(4)
			worker.compactAll(r, take)
		}
		w.churn(s, 200, 12)
		for id, view := range views {
			p.expect(uint64(id), nil)
			old := v.as(view.super)
			old.check(23)
			readForest(t, old.newCache(), view.super).same(t, view.items)
			p.Drop(messages.PinName{ID: uint64(id)})
		}
		p.take(99) // with a pin the server takes blocks in their order, and not the largest extents first
		w.churn(s, 300, 12)
		if v.as(views[0].super).isWhole() {
			t.Error("no block of a view was used again after its pin, so the load shows nothing")
		}
		s.Stop()
		v.check(23)
	})
}

// A pin ends with the connection of its mount, and with the server. It makes no commit.
func TestPinsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		s := v.start()
		a, b := v.pinner(40), v.pinner(41)
		for _, m := range []*pinner{a, b} { // a mount without a transaction cannot connect again
			_, err := m.conn.GetLogTrees(t.Context())
			must(t, err)
		}
		// fill takes all pins that the volume has room for, and so shows that no other is left.
		fill := func(m *pinner) {
			t.Helper()
			synctest.Wait()
			for id := range uint64(messages.MaxPins) {
				if got := m.take(id); *got != *s.Super() {
					t.Fatalf("pinned %+v, want %+v", got, s.Super())
				}
			}
			if _, err := m.Take(t.Context(), messages.PinName{ID: messages.MaxPins}); !errors.Is(err, syscall.EUSERS) {
				t.Fatalf("one pin too many: %v", err)
			}
		}
		synctest.Wait()
		before := v.meta.Counters()
		fill(a)
		a.Released(1) // another directory
		a.expect(0, nil)
		if _, err := a.Take(t.Context(), messages.PinName{}); !errors.Is(err, syscall.EEXIST) {
			t.Errorf("the same name again: %v", err)
		}
		a.Released(0)
		a.expect(0, syscall.ESTALE)
		fill(b)
		if after := v.meta.Counters(); after.Writes != before.Writes || after.Flushes != before.Flushes {
			t.Errorf("pins have written: %+v, before %+v", after, before)
		}

		b.conn.HangUp()
		b.expect(0, syscall.ESTALE)
		fill(a)
		a.conn.Cut()
		fill(b)
		a.conn.Heal()
		a.expect(0, syscall.ESTALE)
		must(t, b.conn.Farewell(t.Context()))
		fill(a)

		s.Stop()
		s = v.start()
		a.expect(0, syscall.ESTALE)
		fill(a)
		for _, bad := range [][]byte{nil, messages.PinRequest{}.Bytes(), messages.PinRequest{Kind: 99}.Bytes()} {
			if _, err := a.conn.Call(t.Context(), format.CmdPin, bad); !errors.Is(err, syscall.EINVAL) {
				t.Errorf("request %x: %v", bad, err)
			}
		}
		s.Stop()
		v.check()
	})
}

// A server that may have been replaced confirms no pin, and one that cannot commit takes none.
func TestPinsOfAFailingServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		var replaced atomic.Bool
		s := v.start(func(o *server.Options) {
			o.Check = func() error {
				if replaced.Load() {
					return syscall.ENOLINK
				}
				return nil
			}
		})
		p := v.pinner(40)
		v.meta.SetFault(func(op simdisk.FaultOp) error {
			if op.Flush {
				return simdisk.ErrInjected
			}
			return nil
		})
		if _, err := p.conn.AllocInodes(t.Context(), 1); err == nil {
			t.Fatal("a commit without a flush")
		}
		if _, err := p.Take(t.Context(), messages.PinName{}); !errors.Is(err, syscall.EIO) {
			t.Errorf("a pin behind a failed commit: %v", err)
		}
		v.meta.SetFault(nil)
		failed := s.Super()
		if p.take(0).Hdr.Seq == failed.Hdr.Seq {
			t.Error("the failed commit may have handed out blocks of the pinned super block")
		}
		p.expect(0, nil)
		replaced.Store(true)
		p.expect(0, syscall.ESTALE)
		s.Stop()
		v.check()
	})
}

// isWhole reports whether all blocks that the super block refers to can be read.
func (v *volume) isWhole() bool {
	r, err := check.Run(v.t.Context(), v.meta, v.data, check.Options{})
	must(v.t, err)
	return r.ByRule[7] == 0
}
