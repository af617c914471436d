// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package stamp_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/fence/stamp"
	"scoutfs/format"
	"scoutfs/offline/mkfs"
	"scoutfs/quorum"
	"scoutfs/tests/rig/simdisk"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const fsid = 7

// disk is a device with the number of its path.
type disk struct {
	*simdisk.Disk
	path uint64
}

func newDisk(name string) disk {
	return disk{simdisk.New(8<<30, simdisk.Options{Name: name}), rand.Uint64()}
}

func (disk) IsOnlyOpener() bool { return false }

func (d disk) copy() disk { return disk{d.Clone(), rand.Uint64()} }

type volume struct {
	t          *testing.T
	meta, data disk
	term       format.Term
}

var options = mkfs.Options{
	Slots: map[int]netip.AddrPort{0: netip.MustParseAddrPort("127.0.0.1:1000")}, AllowSmall: true, Force: true,
	Fsid: fsid,
}

// run runs a test on a new volume in fake time.
func run(t *testing.T, name string, test func(t *testing.T, v *volume)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			v := &volume{t: t, meta: newDisk("META"), data: newDisk("DATA")}
			_, err := mkfs.Format(v.meta, v.data, options)
			must(t, err)
			test(t, v)
		})
	})
}

func pair(meta, data disk) *stamp.Pair {
	return &stamp.Pair{Meta: meta, Data: data, Fsid: fsid, Paths: [2]uint64{meta.path, data.path}}
}

type leader struct {
	*stamp.Writer
	v      *volume
	cancel context.CancelFunc
}

// lead starts a leader in the next slot.
func (v *volume) lead() leader {
	v.term++
	v.commit()
	w := stamp.NewWriter(*pair(v.meta, v.data), stamp.Leader{
		Rid: format.Rid(0xa0 + v.term), Term: v.term, Slot: int(v.term % 3), Permit: func() error { return nil },
	})
	ctx, cancel := context.WithCancel(v.t.Context())
	go w.Run(ctx)
	synctest.Wait()
	return leader{w, v, cancel}
}

// commit advances the super block, as a commit of any program does.
func (v *volume) commit() {
	s, err := block.ReadSuper(v.meta)
	must(v.t, err)
	s.Seq++
	_ = block.WriteSuper(v.meta, s) // some tests make it fail
}

func (l leader) change() {
	l.v.commit()
	l.NoteChange()
	sleep(time.Second)
}

func (l leader) kill() {
	l.cancel()
	l.Stop()
	synctest.Wait()
}

func (l leader) unmount() {
	l.Finish(true)
	l.kill()
}

// use mounts the volume, changes it and unmounts.
func (v *volume) use() {
	l := v.lead()
	l.change()
	l.unmount()
}

func sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func check(t *testing.T, meta, data disk, accept bool) (warning string, err error) {
	t.Helper()
	super, err := block.ReadSuper(meta)
	must(t, err)
	return pair(meta, data).Read().Check(super, accept)
}

func fits(t *testing.T, meta, data disk) {
	t.Helper()
	if warning, err := check(t, meta, data, false); warning != "" || err != nil {
		t.Errorf("a right pair gets the warning %q and the error %v", warning, err)
	}
}

func wantError(t *testing.T, err error, errno syscall.Errno, text string) {
	t.Helper()
	if !errors.Is(err, errno) || !strings.Contains(err.Error(), text) {
		t.Errorf("the error is %v, want %v with %q", err, errno, text)
	}
}

const (
	staleData = "data device DATA is a stale copy"
	staleMeta = "metadata device META is a stale copy"
)

func refused(t *testing.T, meta, data disk, text string) {
	t.Helper()
	_, err := check(t, meta, data, false)
	wantError(t, err, syscall.EINVAL, text)
}

func TestStaleCopies(t *testing.T) {
	for name, end := range map[string]func(leader){"unmount": leader.unmount, "crash": leader.kill} {
		run(t, name, func(t *testing.T, v *volume) {
			var copies [][2]disk
			take := func() { copies = append(copies, [2]disk{v.meta.copy(), v.data.copy()}) }
			take()
			v.use()
			take()
			l := v.lead()
			take()
			l.change()
			take()
			l.change()
			sleep(time.Second)
			end(l)
			for _, c := range copies {
				fits(t, c[0], c[1])
				refused(t, v.meta, c[1], staleData)
				refused(t, c[0], v.data, staleMeta)
			}
			fits(t, v.meta, v.data)
		})
	}
	run(t, "a change just before the unmount", func(t *testing.T, v *volume) {
		l := v.lead()
		l.NoteChange()
		synctest.Wait()
		meta, data := v.meta.copy(), v.data.copy()
		l.NoteChange()
		l.unmount()
		refused(t, v.meta, data, staleData)
		refused(t, meta, v.data, staleMeta)
	})
	run(t, "copies with a life of their own", func(t *testing.T, v *volume) {
		v.use()
		other := &volume{t, v.meta.copy(), v.data.copy(), v.term}
		v.use()
		other.use()
		refused(t, v.meta, other.data, "stale copy")
		refused(t, other.meta, v.data, "stale copy")
	})
	run(t, "accepted by the administrator", func(t *testing.T, v *volume) {
		v.use()
		current, old := v.data, v.data.copy()
		v.use()
		_, err := check(t, v.meta, old, false)
		wantError(t, err, syscall.EINVAL, "-o "+stamp.AcceptOption)
		if warning, err := check(t, v.meta, old, true); warning == "" || err != nil {
			t.Fatalf("with the option: warning %q, error %v", warning, err)
		}
		v.data = old
		v.lead().unmount()
		fits(t, v.meta, old)
		refused(t, v.meta, current, staleData)
	})
}

func TestCopiesOfAMountedVolume(t *testing.T) {
	run(t, "idle", func(t *testing.T, v *volume) {
		l := v.lead()
		l.change()
		meta, data := v.meta.copy(), v.data.copy()
		sleep(30 * time.Second)
		fits(t, meta, v.data.copy())
		fits(t, v.meta.copy(), data)
		for _, accept := range []bool{false, true} { // each beside a device that is in use
			_, err := check(t, v.meta, data, accept)
			wantError(t, err, syscall.EINVAL, staleData)
			_, err = check(t, meta, v.data, accept)
			wantError(t, err, syscall.EINVAL, staleMeta)
		}
		fits(t, v.meta, v.data)
	})
	run(t, "busy", func(t *testing.T, v *volume) {
		l := v.lead()
		l.change()
		meta, data := v.meta.copy(), v.data.copy()
		for range 5 {
			l.change()
		}
		for _, p := range [][2]disk{{meta, v.data.copy()}, {v.meta.copy(), data}} {
			if warning, err := check(t, p[0], p[1], false); warning == "" || err != nil {
				t.Errorf("copies that are moments apart: warning %q, error %v", warning, err)
			}
		}
		sleep(20 * time.Second)
		refused(t, v.meta.copy(), data, staleData)
		refused(t, meta, v.data.copy(), staleMeta)
	})
	run(t, "of this very moment", func(t *testing.T, v *volume) {
		l := v.lead()
		right, wrong := pair(v.meta, v.data).Read(), pair(v.meta, v.data.copy()).Read()
		began := time.Now()
		l.NoteJoin()
		synctest.Wait()
		must(t, right.Confirm(t.Context()))
		wantError(t, wrong.Confirm(t.Context()), syscall.EINVAL, staleData)
		if waited := time.Since(began); waited != 0 {
			t.Errorf("the new mounts waited %v", waited)
		}
		l.kill()
		must(t, pair(v.meta, v.data).Read().Confirm(t.Context()))
	})
}

// TestPowerCuts cuts the power before each request of several leaders, whose requests fail now and
// then.
func TestPowerCuts(t *testing.T) {
	run(t, "all", func(t *testing.T, v *volume) {
		rng := rand.New(rand.NewPCG(1, 2))
		var mu sync.Mutex // for the disks' use of cuts and of their own dice
		dice := rand.New(rand.NewPCG(3, 4))
		var cuts [][2]disk
		for range 12 {
			meta, data := v.meta, v.data
			fault := func(op simdisk.FaultOp) error {
				mu.Lock()
				defer mu.Unlock()
				if !op.Write && !op.Flush {
					return nil
				}
				cuts = append(cuts, [2]disk{{meta.Crash(dice, 50), meta.path}, {data.Crash(dice, 50), data.path}})
				if dice.IntN(6) == 0 {
					return simdisk.ErrInjected
				}
				return nil
			}
			meta.SetFault(fault)
			data.SetFault(fault)
			l := v.lead()
			for range rng.IntN(4) {
				l.NoteChange()
				sleep(time.Duration(rng.IntN(3)) * time.Second)
			}
			if rng.IntN(2) == 0 {
				l.Finish(true)
			}
			l.kill()
			next := cuts[max(len(cuts)-1-rng.IntN(2), 0)]
			v.meta, v.data = disk{next[0].Clone(), meta.path}, disk{next[1].Clone(), data.path}
		}
		for _, c := range cuts {
			fits(t, c[0], c[1])
		}
		if len(cuts) < 100 {
			t.Errorf("only %d power cuts were tried", len(cuts))
		}
	})
}

// TestLateWrite lets the write of a replaced leader reach the data device after the volume was
// unmounted.
func TestLateWrite(t *testing.T) {
	run(t, "hung", func(t *testing.T, v *volume) {
		l := v.lead()
		answer := make(chan struct{})
		v.data.SetFault(func(simdisk.FaultOp) error { <-answer; return nil })
		l.change()
		l.kill()
		v.data.SetFault(nil)
		v.use()
		writes := v.meta.Counters()
		close(answer)
		sleep(5 * time.Second)
		if v.meta.Counters() != writes {
			t.Error("the replaced leader has used the metadata device")
		}
		fits(t, v.meta, v.data)
	})
}

func TestOtherPrograms(t *testing.T) {
	run(t, "mounts without stamps", func(t *testing.T, v *volume) {
		v.commit()
		fits(t, v.meta, v.data)
		v.use()
		v.commit()
		fits(t, v.meta, v.data)
	})
	run(t, "a new data device", func(t *testing.T, v *volume) {
		v.use()
		earlier := v.data.copy()
		v.use()
		for _, next := range []disk{newDisk("DATA"), earlier} {
			old := v.data
			_, err := mkfs.PrepareData(v.meta, next, false)
			must(t, err)
			fits(t, v.meta, next)
			v.data = next
			v.lead().unmount()
			fits(t, v.meta, next)
			refused(t, v.meta, old, staleData)
		}
	})
	run(t, "damage", func(t *testing.T, v *volume) {
		v.use()
		v.use()
		meta, data, wiped := v.meta.copy(), v.data.copy(), v.meta.copy()
		meta.Corrupt(10<<12+40, 8)
		fits(t, meta, v.data)
		data.Corrupt((17+2)<<12+40, 8)
		fits(t, v.meta, data)
		zeros := block.AlignedBuf(64 << 10)
		defer block.FreeBuf(zeros)
		clear(zeros)
		must(t, block.WriteAt(wiped, zeros, 0))
		fits(t, wiped, v.data)
	})
}

// begin records a mount in the first quorum block.
func (v *volume) begin() {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	q, err := quorum.ReadSlot(v.meta, fsid, 0)
	must(v.t, err)
	q.Events[format.QuorumBegin] = format.QuorumEvent{WriteNr: 1, Rid: 0xa1}
	q.Events[format.QuorumFence] = format.QuorumEvent{WriteNr: 2, Rid: 0xa1, Term: 1}
	clear(buf)
	copy(buf, format.Bytes(&q))
	format.SetChecksum(buf)
	must(v.t, block.WriteAt(v.meta, buf, int64(format.QuorumBlkno)<<format.SmallShift))
}

// allRefuse gives the devices to the commands that write, in all roles.
func (v *volume) allRefuse(writer string) {
	v.t.Helper()
	meta, data := v.meta, v.data
	for _, p := range [][2]disk{
		{meta, data}, {data, meta}, {meta, newDisk("new")}, {newDisk("new"), meta}, {data, newDisk("new")},
		{newDisk("new"), data},
	} {
		_, err := mkfs.Format(p[0], p[1], options)
		wantError(v.t, err, syscall.EBUSY, writer)
	}
	other, o := newDisk("other"), options
	o.Fsid++
	_, err := mkfs.Format(other, newDisk("new"), o)
	must(v.t, err)
	for _, d := range []disk{meta, data} {
		_, err = mkfs.PrepareData(other, d, true)
		wantError(v.t, err, syscall.EBUSY, writer)
	}
	_, _, err = mkfs.ChangeQuorum(meta, options.Slots, []int{0})
	wantError(v.t, err, syscall.EBUSY, writer)
}

func TestInUse(t *testing.T) {
	run(t, "by a leader, then by a follower", func(t *testing.T, v *volume) {
		v.begin()
		l := v.lead()
		v.allRefuse("mount 00000000000000a1")
		l.kill()
		ctx, cancel := context.WithCancel(t.Context())
		go pair(v.meta, v.data).Pulse(ctx, 0xb2, func() bool { return true })
		v.allRefuse("mount 00000000000000b2")
		cancel()
		synctest.Wait()
		_, err := mkfs.Format(v.meta, v.data, options)
		must(t, err)
	})
	run(t, "beside a bad sector", func(t *testing.T, v *volume) {
		v.begin()
		l := v.lead()
		v.meta.SetFault(func(op simdisk.FaultOp) error {
			if !op.Write && !op.Flush && op.Off == 0 {
				return syscall.EIO
			}
			return nil
		})
		defer v.meta.SetFault(nil)
		wantError(t, stamp.CheckIdle(t.Context(), v.meta), syscall.EBUSY, "mount 00000000000000a1")
		l.kill()
		must(t, stamp.CheckIdle(t.Context(), v.meta))
	})
	run(t, "by a leader without stamps", func(t *testing.T, v *volume) {
		v.begin()
		s, err := block.ReadSuper(v.meta)
		must(t, err)
		s.MountedClients = s.FSRoot
		must(t, block.WriteSuper(v.meta, s))
		time.AfterFunc(10*time.Second, v.commit)
		wantError(t, stamp.CheckIdle(t.Context(), v.meta), syscall.EBUSY, "a mount")
		must(t, stamp.CheckIdle(t.Context(), v.meta))
	})
	run(t, "unmounted", func(t *testing.T, v *volume) {
		v.use()
		began := time.Now()
		must(t, stamp.CheckIdle(t.Context(), v.data, v.meta, newDisk("new")))
		if waited := time.Since(began); waited != 0 {
			t.Errorf("an unmounted volume was watched for %v", waited)
		}
	})
}
