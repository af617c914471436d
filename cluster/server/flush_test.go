// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"bytes"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/block"
	"scoutfs/cluster/server"
	"scoutfs/quorum"
	"scoutfs/tests/rig/simdisk"
)

// commitFault makes one step of a commit fail: the flush behind the blocks, the
// write of the super, or the flush behind it.
type commitFault struct {
	flush, super bool
}

// arm makes the disk fail once, and drop what it had not flushed if a flush
// fails. left counts down to 0 when it has happened.
func (c commitFault) arm(d *simdisk.Disk) *atomic.Int64 {
	left := new(atomic.Int64)
	left.Store(1)
	var mu sync.Mutex
	superSeen := false
	d.SetFault(func(op simdisk.FaultOp) error {
		mu.Lock()
		defer mu.Unlock()
		isSuper := op.Write && op.Off == block.SuperOff
		hit := c.super && !c.flush && isSuper || c.flush && op.Flush && superSeen == c.super
		superSeen = superSeen && !op.Flush || isSuper
		if !hit || left.Add(-1) < 0 {
			return nil
		}
		if op.Flush {
			d.Drop()
		}
		return simdisk.ErrInjected
	})
	return left
}

// TestFailedFlush makes each durable step of a commit fail once: the commit is
// not answered as done, and when it is at last, no power cut can take it back.
func TestFailedFlush(t *testing.T) {
	for name, fault := range map[string]commitFault{
		"flush of blocks": {flush: true}, "write of super": {super: true}, "flush of super": {flush: true, super: true},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVolume(t, 1)
			s := v.start()
			m := v.mount(s, 7, 0, nil)
			for range 3 {
				must(t, m.open(t.Context()))
				must(t, m.write(20, 100))
				must(t, m.remove(5))
				must(t, m.flush())
				before := v.meta.Crash(rand.New(rand.NewPCG(1, 1)), 0)
				left := fault.arm(v.meta)
				if err := m.l.CommitLogTrees(t.Context(), &m.lt); !errors.Is(err, syscall.EIO) {
					t.Fatalf("commit that failed: %v", err)
				}
				if left.Load() > 0 {
					t.Fatal("no fault")
				}
				lost := v.on(v.meta.Crash(rand.New(rand.NewPCG(1, 1)), 0))
				if sup, was := lost.readSuper(), v.on(before).readSuper(); *sup != *was {
					t.Errorf("super after a failed commit: %+v, before %+v", sup, was)
				}
				lost.audit()
				must(t, m.l.CommitLogTrees(t.Context(), &m.lt))
				v.meta.SetFault(nil)
				cv := v.on(v.meta.Crash(rand.New(rand.NewPCG(1, 1)), 0))
				sup, trees := cv.audit()
				if got := cv.counters(sup, trees)[7]; got != m.lt.GetTransSeq {
					t.Fatalf("counter %d after a power cut, committed %d", got, m.lt.GetTransSeq)
				}
			}
			must(t, m.l.Farewell(t.Context()))
			s.Stop()
			v.audit()
		})
	}
}

// TestBrokenDeviceDoesNotFillTheLog: each of many mounts repeats what it asks for while the device
// is broken, perhaps for days.
func TestBrokenDeviceDoesNotFillTheLog(t *testing.T) {
	v := newVolume(t, 1)
	var log bytes.Buffer
	s := v.start(func(o *server.Options) { o.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	m := v.mount(s, 7, 0, nil)
	v.meta.SetFault(func(op simdisk.FaultOp) error {
		if op.Write {
			return simdisk.ErrInjected
		}
		return nil
	})
	for range 50 {
		if _, err := m.l.AllocInodes(t.Context(), 1); !errors.Is(err, syscall.EIO) {
			t.Fatalf("commit on a broken device: %v", err)
		}
	}
	s.Stop()
	if n := bytes.Count(log.Bytes(), []byte("level=ERROR")); n != 1 {
		t.Errorf("%d errors in the log:\n%s", n, log.String())
	}
}

// refusingDevice can refuse all operations, as the device of a mount does.
type refusingDevice struct {
	block.Device
	refusal atomic.Pointer[error]
}

func (d *refusingDevice) Do(ops []block.Op) error {
	refusal := d.refusal.Load()
	if refusal == nil {
		return d.Device.Do(ops)
	}
	for i := range ops {
		ops[i].Err = *refusal
	}
	return *refusal
}

// TestForcedEnd cuts a server off from its devices, as a forced unmount of its host or a newer
// leader does before the server stops: no other mount hears of that as the answer to a request.
func TestForcedEnd(t *testing.T) {
	for _, refusal := range []error{block.ErrShut, quorum.ErrSuperseded} {
		synctest.Test(t, func(t *testing.T) {
			v := newVolume(t, 1)
			meta := &refusingDevice{Device: v.meta}
			s := v.start(func(o *server.Options) { o.Meta = meta })
			m := v.mount(s, 7, 0, nil)
			meta.refusal.Store(&refusal)
			answer := make(chan error, 1)
			go func() {
				_, err := m.l.AllocInodes(t.Context(), 1)
				answer <- err
			}()
			synctest.Wait()
			s.Stop()
			if err := <-answer; !errors.Is(err, syscall.ECONNABORTED) {
				t.Errorf("request at a server whose device says %q: %v", refusal, err)
			}
		})
	}
}
