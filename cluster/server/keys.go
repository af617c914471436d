// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/base/text"
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server/membership"
	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
)

const (
	keyPoll  = 10 * time.Millisecond // the interval of checks while mounts have not answered
	keyRetry = time.Second           // the pause after an error of a device
)

// keyChanger changes the cluster key. All that the next server needs to finish a change is in the
// key blocks. See doc/reference/protocol.md#key-changes.
type keyChanger struct {
	s        *Server
	ring     *clusterkey.Ring
	requests chan keyRequest

	mu          sync.Mutex
	busy        clusterkey.Mode // the mode of the running change, or ""; guarded by mu
	waiting     []format.Rid    // guarded by mu
	unsupported []format.Rid    // guarded by mu
}

type keyRequest struct {
	clusterkey.Request
	answer func()
}

// load reads the key blocks, which the previous server may have changed. With damaged blocks the
// server uses the key that its mount has.
func (k *keyChanger) load(s *Server) error {
	k.s, k.ring, k.requests = s, s.o.Keys, make(chan keyRequest, 1)
	if k.ring == nil {
		return nil
	}
	if err := k.ring.Reload(); err != nil && !errors.Is(err, clusterkey.ErrDamaged) {
		return fmt.Errorf("server: read the cluster key: %w", err)
	}
	return nil
}

func (k *keyChanger) isOn() bool { return k.ring != nil && k.ring.State().Mode() != clusterkey.Off }

// handle takes a request of a mount. It does not block. A request that is not carried out gets the
// same answer, from which its sender sees that.
func (k *keyChanger) handle(r clusterkey.Request, args format.NetOpenInoMapArgs, reply openMapFunc) {
	answer := func() { reply(format.NetOpenInoMap{Args: args, Bits: k.report()}, nil) }
	if r.Op != 0 {
		select {
		case k.requests <- keyRequest{r, answer}:
			return
		default:
		}
	}
	answer()
}

func (k *keyChanger) report() [16]uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	state := k.ring.State()
	mode := state.Mode()
	if !mode.IsChanging() && k.busy != "" {
		mode = k.busy
	}
	return clusterkey.EncodeAnswer(state, mode, k.ring.Keyless(), k.waiting, k.unsupported)
}

func (k *keyChanger) locked(change func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	change()
}

// changeLoop is the only writer of the key blocks.
func (k *keyChanger) changeLoop() {
	if k.ring == nil {
		return
	}
	for synced := k.ring.State().Generation() == 0; k.s.ctx.Err() == nil; {
		var err error
		if !synced {
			if err = k.ring.Sync(k.mayWrite); errors.Is(err, clusterkey.ErrDamaged) {
				err = nil // the ring has logged it, and a rotation replaces the blocks
			}
		}
		if err == nil {
			err = k.step()
		}
		if synced = err == nil; !synced && k.s.ctx.Err() == nil {
			k.s.rare.Error("key", "cannot write the cluster key, retrying: check the devices (dmesg, multipath -ll)",
				"err", err)
			syncs.Sleep(k.s.ctx, keyRetry)
		}
	}
}

// step finishes the change that is under way, or waits for a request.
func (k *keyChanger) step() error {
	state, changed := k.ring.Watch()
	if state.Mode().IsChanging() {
		return k.finish(state)
	}
	k.locked(func() { k.busy = "" })
	select {
	case <-k.s.ctx.Done():
	case <-changed:
	case r := <-k.requests:
		return k.begin(r, state)
	}
	return nil
}

// begin writes the first step of a change. The key is turned on only if all mounts support it.
func (k *keyChanger) begin(r keyRequest, state clusterkey.State) error {
	defer r.answer()
	next, ok := state.Begin(r.Op)
	if !ok || r.Generation != state.Generation() {
		return nil
	}
	var unsupported []format.Rid
	if r.Op == clusterkey.OpOn {
		if unsupported, ok = k.spread(state, nil); !ok {
			return nil
		}
	}
	k.locked(func() { k.unsupported = unsupported })
	if len(unsupported) > 0 {
		return nil
	}
	return k.write(next)
}

// finish waits until all mounts use the new key, and then drops the previous one.
func (k *keyChanger) finish(state clusterkey.State) error {
	k.locked(func() { k.busy = state.Mode() })
	if state.Mode() == clusterkey.TurningOff { // the original may come as soon as the key is off
		if err := k.s.intents.unmark(); err != nil {
			return err
		}
	}
	var reversal keyRequest
	unsupported, ok := k.spread(state, func(r keyRequest) bool {
		_, applies := state.Begin(r.Op)
		reversal = r
		return applies && r.Op == clusterkey.OpOff && r.Generation == state.Generation()
	})
	switch {
	case k.s.ctx.Err() != nil:
		return nil
	case !ok:
		return k.begin(reversal, state)
	case len(unsupported) > 0 && state.Mode() == clusterkey.TurningOn:
		k.s.o.Log.Warn("the cluster key stays off, because a mount without key support has joined: upgrade it, "+
			"then run scoutfs cluster-key on again", "rid", text.Hex16(unsupported[0]))
		k.locked(func() { k.unsupported = unsupported })
		next, _ := state.Begin(clusterkey.OpOff)
		return k.write(next)
	}
	last := state.Finish()
	if err := k.write(last); err != nil {
		return err
	}
	k.spread(last, func(keyRequest) bool { return false }) // a member accepts the previous key until it is told
	return nil
}

func (k *keyChanger) mayWrite() error {
	if k.s.ctx.Err() != nil {
		return errStopped
	}
	if k.s.o.Check == nil {
		return nil
	}
	return k.s.o.Check()
}

func (k *keyChanger) write(next clusterkey.State) error {
	if err := k.mayWrite(); err != nil {
		return err
	}
	if err := k.ring.Write(next); err != nil {
		return err
	}
	k.s.o.Log.Info("wrote the cluster key", "mode", next.Mode(), "key", next.Number())
	return nil
}

// keyAnswer is what a mount has answered to a request to read the key blocks.
type keyAnswer struct {
	pending, hasRead, unsupported bool
	retry                         time.Time // the time at which a mount that has not read the blocks is asked again
}

// spread asks all mounts to read the key blocks, and waits until each has done so or has left. It
// never gives up on a mount: closing the connection of one that is paused would get it fenced
// sooner. It returns the mounts without key support. ok is false if the server stops, or if
// interrupts accepts a request. With nil for interrupts, requests wait.
func (k *keyChanger) spread(state clusterkey.State, interrupts func(keyRequest) bool) (_ []format.Rid, ok bool) {
	defer k.locked(func() { k.waiting = nil })
	requests := k.requests
	if interrupts == nil {
		requests = nil
	}
	answers := make(map[format.Rid]*keyAnswer)
	for {
		waiting, unsupported := k.askAll(state, answers)
		if len(waiting) == 0 {
			return unsupported, true
		}
		k.locked(func() { k.waiting = waiting })
		select {
		case <-k.s.ctx.Done():
			return nil, false
		case r := <-requests:
			if interrupts(r) {
				return nil, false
			}
			r.answer()
		case <-time.After(keyPoll):
		}
	}
}

// askAll asks each mount whose answer is neither there nor on its way. k.mu guards the values of
// answers.
func (k *keyChanger) askAll(state clusterkey.State, answers map[format.Rid]*keyAnswer) (waiting, old []format.Rid) {
	rids := make(map[format.Rid]bool)
	for _, rid := range append(k.s.members.unrecovered(), queryAll(k.s.members, (*membership.Table).Greeters)...) {
		rids[rid] = true
	}
	for _, rid := range slices.Sorted(maps.Keys(rids)) {
		if answers[rid] == nil {
			answers[rid] = new(keyAnswer)
		}
		var a keyAnswer
		k.locked(func() { a = *answers[rid] })
		switch {
		case a.unsupported:
			old = append(old, rid)
		case !a.hasRead:
			waiting = append(waiting, rid)
			if !a.pending && !time.Now().Before(a.retry) {
				k.ask(rid, state.Generation(), answers[rid])
			}
		}
	}
	return waiting, old
}

func (k *keyChanger) ask(rid format.Rid, generation uint64, a *keyAnswer) {
	k.locked(func() { a.pending = true })
	answered := func(m format.NetOpenInoMap, err error) {
		read, knowsKeys := clusterkey.ParseReloaded(m.Bits)
		k.locked(func() {
			*a = keyAnswer{
				hasRead: knowsKeys && read == generation, unsupported: err == nil && !knowsKeys,
				retry: time.Now().Add(10 * keyPoll),
			}
		})
	}
	args := format.NetOpenInoMapArgs{Group: clusterkey.ReloadGroup}
	if err := rpc.MountOpenInoMap.Send(k.s.net(), rid, args, answered); err != nil {
		answered(format.NetOpenInoMap{}, err)
	}
}
