// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package reserve_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/block/reserve"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
)

// world is the two disks of a volume.
type world struct {
	*testing.T
	protocol simdisk.Protocol
	disks    [2]*simdisk.Disk
	keys     uint64
}

// host has a path to each disk, and perhaps a mount.
type host struct {
	w      *world
	ports  [2]*simdisk.Port
	pair   reserve.Pair
	key    reserve.Key
	former []reserve.Key
	keeper *reserve.Keeper
	fenced atomic.Bool
}

func eachProtocol(t *testing.T, test func(w *world)) {
	for name, protocol := range map[string]simdisk.Protocol{"scsi": simdisk.SCSI, "nvme": simdisk.NVMe} {
		t.Run(name, func(t *testing.T) { inWorld(t, protocol, test) })
	}
}

func inWorld(t *testing.T, protocol simdisk.Protocol, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, protocol: protocol}
		for i := range w.disks {
			w.disks[i] = simdisk.New(1<<20, simdisk.Options{})
		}
		test(w)
	})
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) fails(err error, text string) {
	w.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		w.Errorf("the error is %v, want one with %q", err, text)
	}
}

func (w *world) host() *host {
	h := &host{w: w}
	for i, name := range []string{"meta", "data"} {
		h.ports[i] = w.disks[i].Port(name, w.protocol)
		h.pair[i] = h.ports[i]
	}
	return h
}

// mounts reserves the disks, and returns two hosts with a mount each.
func (w *world) mounts() (a, b *host) {
	a, b = w.host(), w.host()
	w.must(a.pair.Enable())
	w.must(a.mount())
	w.must(b.mount())
	return a, b
}

func (h *host) mount() error {
	h.w.keys++
	h.former, h.key = append(h.former, h.key), reserve.MountKey(h.w.keys<<32)
	h.keeper = reserve.NewKeeper(reserve.KeeperOptions{
		Disks: h.pair, Key: h.key, OnFenced: func() { h.fenced.Store(true) }, Log: slog.New(slog.DiscardHandler),
		Now: func() time.Duration { return time.Duration(time.Now().UnixNano()) },
	})
	return h.pair.Join(h.key, func(k reserve.Key) bool { return slices.Contains(h.former, k) })
}

func (h *host) write(disk int) error {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	return block.WriteAt(h.ports[disk].Opener("disk"), buf, 0)
}

// expectWrites checks how many of four writes to each disk succeed.
func (h *host) expectWrites(meta, data int) {
	h.w.Helper()
	var done [2]int
	for i := range 8 {
		if err := h.write(i / 4); err == nil {
			done[i/4]++
		} else if !reserve.IsRefusal(err) {
			h.w.Error(err)
		}
	}
	if done != [2]int{meta, data} {
		h.w.Errorf("%v writes succeed, want [%d %d]", done, meta, data)
	}
}

func (h *host) fence(other *host) error { return h.keeper.Fence(h.w.Context(), other.key) }

func TestFence(t *testing.T) {
	eachProtocol(t, func(w *world) {
		a, b := w.mounts()
		w.host().expectWrites(0, 0)
		b.expectWrites(4, 4)
		w.must(a.fence(b))
		b.expectWrites(0, 0)
		w.must(a.fence(b)) // a conflict, like the next one
		if err := b.fence(a); !errors.Is(err, reserve.ErrFenced) || !b.fenced.Load() || a.fenced.Load() {
			w.Errorf("the fenced host fences in turn: %v", err)
		}
		a.expectWrites(4, 4)
		w.must(b.mount())
		b.expectWrites(4, 4)
		w.fails(a.keeper.Fence(w.Context(), 0x1234), "has not registered")
		w.disks[1].LoseReservation()
		w.fails(a.fence(b), "data is not reserved")
	})
}

// Two leaders fence each other, in every order of their commands.
func TestTwoLeaders(t *testing.T) {
	for delays := range 81 {
		eachProtocol(t, func(w *world) {
			a, b := w.mounts()
			rest := delays
			for i, port := range append(a.ports[:], b.ports[:]...) {
				delay := time.Duration(rest%3)*time.Second + time.Duration(i)
				port.SetFault(func(*reserve.Command) error { time.Sleep(delay); return nil })
				rest /= 3
			}
			var errs [2]error
			var wg sync.WaitGroup
			wg.Go(func() { errs[0] = a.fence(b) })
			wg.Go(func() { errs[1] = b.fence(a) })
			wg.Wait()
			if errs[0] != nil {
				a, b, errs[0], errs[1] = b, a, errs[1], errs[0]
			}
			if errs[0] != nil || !errors.Is(errs[1], reserve.ErrFenced) {
				w.Fatalf("delays %d: %v", delays, errs)
			}
			a.expectWrites(4, 4)
			b.expectWrites(0, 0)
		})
	}
}

// Another mount removes the host's old key while the host is about to replace it.
func TestOldKeyVanishes(t *testing.T) {
	inWorld(t, simdisk.NVMe, func(w *world) {
		a, b := w.host(), w.host()
		w.must(a.pair.Enable())
		a.ports[0].SetFault(func(c *reserve.Command) error {
			if c != nil && c.Op == reserve.Register && c.Own != 0 {
				return b.mount()
			}
			return nil
		})
		w.must(a.mount())
		a.expectWrites(4, 4)
		b.expectWrites(4, 4)
	})
}

func TestQueuedWriteIsAborted(t *testing.T) {
	eachProtocol(t, func(w *world) {
		a, b := w.mounts()
		w.disks[1].SetFault(func(simdisk.FaultOp) error { time.Sleep(time.Minute); return nil })
		result := make(chan error)
		go func() { result <- b.write(1) }()
		synctest.Wait()
		w.must(a.fence(b))
		if err := <-result; err == nil || w.disks[1].Counters().Writes != 0 {
			w.Errorf("a write that was queued before the fence: %v", err)
		}
	})
}

func TestPathThatComesLater(t *testing.T) {
	inWorld(t, simdisk.SCSI, func(w *world) {
		a, b := w.mounts()
		go b.keeper.Watch(w.Context())
		b.ports[1].AddPath()
		b.expectWrites(4, 2)
		b.keeper.NoteError(errors.Join(b.write(1), b.write(1)))
		time.Sleep(time.Second)
		if s := b.keeper.Status(); b.fenced.Load() || !s.PathRefused || !s.Enforced {
			w.Errorf("a new path: fenced %v, %+v", b.fenced.Load(), s)
		}
		b.expectWrites(4, 2) // registering the path would race with a fence
		w.must(a.fence(b))
		time.Sleep(time.Minute)
		b.expectWrites(0, 0)
		if !b.fenced.Load() {
			w.Error("the mount has not noticed the fence")
		}
		w.must(b.mount())
		b.expectWrites(4, 4)
		w.must(a.fence(b))
		b.expectWrites(0, 0)
	})
}

// A path that is down during a mount must not bring an older key back.
func TestPathWithAnOldKey(t *testing.T) {
	for _, byCommand := range []bool{false, true} {
		inWorld(t, simdisk.SCSI, func(w *world) {
			a, b := w.mounts()
			path := b.ports[1].AddPath()
			w.must(b.mount())
			if byCommand {
				w.must(reserve.Admit(b.ports[1]))
			}
			b.ports[1].SetDown(path, true)
			w.must(b.mount())
			b.expectWrites(4, 4)
			b.ports[1].SetDown(path, false)
			w.must(a.fence(b))
			b.expectWrites(0, 0)
		})
	}
}

func TestReadsAfterFence(t *testing.T) {
	eachProtocol(t, func(w *world) {
		a, b := w.mounts()
		var looks atomic.Int64
		b.ports[1].SetFault(func(*reserve.Command) error { looks.Add(1); return nil })
		for range 300 {
			time.Sleep(10 * time.Millisecond)
			if !b.keeper.ConfirmRead() {
				w.Fatal("a read of a healthy mount fails")
			}
		}
		if looks.Load() != 3 {
			w.Errorf("3 s of reads have asked %d times for the keys", looks.Load())
		}
		time.Sleep(time.Second)

		answer := make(chan struct{})
		b.ports[1].SetFault(func(*reserve.Command) error { <-answer; return nil })
		began := time.Now()
		first := b.keeper.ConfirmRead()
		if !first || !b.keeper.ConfirmRead() || time.Since(began) != 2*time.Second {
			w.Errorf("reads beside a request for keys that hangs took %v", time.Since(began))
		}
		close(answer)
		synctest.Wait()

		if !b.keeper.ConfirmRead() || !b.keeper.HasReadLease() {
			w.Error("no lease after a read")
		}
		w.must(a.fence(b))
		if b.keeper.HasReadLease() || b.keeper.ConfirmRead() || !b.fenced.Load() {
			w.Error("a fenced mount trusts what it reads")
		}
	})
}

// The command is killed before each of its steps, and is then repeated on another host.
func TestEnableAndDisableCanBeRepeated(t *testing.T) {
	for _, enable := range []bool{true, false} {
		for steps, finished := 0, false; !finished; steps++ {
			eachProtocol(t, func(w *world) {
				a, b := w.host(), w.host()
				change, writes := reserve.Pair.Enable, 0
				if !enable {
					w.must(b.pair.Enable())
					change, writes = reserve.Pair.Disable, 4
				}
				left := steps
				for _, port := range a.ports {
					port.SetFault(func(*reserve.Command) error {
						if left--; left < 0 {
							return simdisk.ErrKilled
						}
						return nil
					})
				}
				finished = change(a.pair) == nil
				w.must(change(b.pair))
				w.host().expectWrites(writes, writes)
				b.expectWrites(4, 4)
			})
		}
	}
}

func TestEnableRefuses(t *testing.T) {
	eachProtocol(t, func(w *world) {
		a, other := w.host(), w.host()
		a.ports[1].SetFault(func(c *reserve.Command) error {
			if c != nil && c.Op == reserve.PreemptAbort {
				return errors.ErrUnsupported
			}
			return nil
		})
		w.fails(a.pair.Enable(), "preempt and abort on data")
		other.expectWrites(4, 4)

		for _, c := range []reserve.Command{{Op: reserve.Register, Other: 7}, {Op: reserve.Reserve, Own: 7}} {
			if status, err := other.ports[1].Do(c); status != 0 || err != nil {
				w.Fatal(status, err)
			}
			w.fails(a.pair.Enable(), "other software (0000000000000007)")
			w.fails(a.pair.Disable(), "other software")
		}
		w.must(a.mount()) // leaves them alone
		a.expectWrites(4, 0)
	})
}

// testBoth runs the test of two hosts, the second one a little later.
func testBoth(w *world, a, b *host, write func(h *host, disk int) error) error {
	ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
	defer cancel()
	var errs [2]error
	var wg sync.WaitGroup
	for i, h := range []*host{a, b} {
		wg.Go(func() {
			time.Sleep(time.Duration(i) * 1100 * time.Millisecond)
			lines := 0
			errs[i] = h.pair.Test(ctx, func(disk int) error { return write(h, disk) }, func(string) { lines++ })
			if (errs[i] == nil) != (lines == 3) {
				w.Errorf("%d lines and %v", lines, errs[i])
			}
		})
	}
	wg.Wait()
	if (errs[0] == nil) != (errs[1] == nil) {
		w.Errorf("the hosts disagree: %v", errs)
	}
	return errors.Join(errs[:]...)
}

func TestTest(t *testing.T) {
	for round := range 4 { // the random keys decide which host begins
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			eachProtocol(t, func(w *world) {
				a, b := w.host(), w.host()
				w.fails(testBoth(w, a, b, (*host).write), "not reserved")
				w.must(a.pair.Enable())
				w.must(testBoth(w, a, b, (*host).write))
				w.must(testBoth(w, a, b, (*host).write))
				w.fails(testBoth(w, a, a, (*host).write), "initiator name")
				w.fails(testBoth(w, a, b, func(*host, int) error { return nil }), "takes writes")
				w.must(testBoth(w, a, b, (*host).write))
				w.host().expectWrites(0, 0)
			})
		})
	}
}
