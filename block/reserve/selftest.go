// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package reserve

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"scoutfs/base/syncs"
)

const (
	testPoll   = 200 * time.Millisecond
	testWrites = 16 // enough writes to make a multipath device use several paths
)

// tester is one of the two hosts of [Pair.Test].
type tester struct {
	disks     Pair
	write     func(disk int) error
	own, peer Key
}

// Test runs on two hosts at once, while the reserved volume is not mounted. Each host fences the
// other, and checks that both disks then refuse its own writes. The hosts find each other by their
// keys. write rewrites an unused block of a disk, and report gets a line for each step.
func (p Pair) Test(ctx context.Context, write func(disk int) error, report func(line string)) (err error) {
	_, reserved, err := p.Describe()
	if err != nil {
		return err
	}
	if !reserved {
		return errors.New("the volume is not reserved: run scoutfs reserve without --test first")
	}
	t := &tester{disks: p, write: write, own: Key(rand.Uint64())&^kindMask | kindTesting}
	defer func() {
		for _, d := range p {
			if err != nil { // a later test must not take this key for a host that waits
				_ = Admit(d)
			}
		}
	}()
	if err := t.enter(t.own); err != nil {
		return err
	}
	report("this host has registered and can write; waiting for the same command on another host")
	if err := t.await(ctx, "no other host has started the test", t.findPeer); err != nil {
		return err
	}
	first := t.own < t.peer
	if first {
		if err := t.fencePeer(); err != nil {
			return err
		}
	}
	if err := t.beFenced(ctx); err != nil {
		return err
	}
	report("the other host has fenced this host, and both devices refused its writes")
	if !first {
		if err := t.fencePeer(); err != nil {
			return err
		}
	}
	err = t.await(ctx, "the other host has not passed: see its output", func(s [2]State) bool {
		return s[1].Has(passed(t.peer))
	})
	if err == nil {
		report("this host has fenced the other host, and both devices refused its writes")
	}
	return err
}

// passed is the key by which a host tells the other that the disks have refused its writes.
func passed(k Key) Key { return k&^kindMask | kindTested }

// enter registers a key, and checks that the host can write.
func (t *tester) enter(key Key) error {
	t.own = key
	for i, d := range t.disks {
		if err := register(d, key); err != nil {
			return err
		}
		for range testWrites {
			// The other host may fence this one as soon as it sees the key.
			if err := t.write(i); err != nil && !t.wasFenced(d) {
				return fmt.Errorf("%s fails a write of a host that has registered: %w", d.Name(), err)
			}
		}
	}
	return nil
}

func (t *tester) wasFenced(d Disk) bool {
	s, err := d.State()
	return err == nil && !s.Has(t.own)
}

func (t *tester) findPeer(s [2]State) bool {
	i := slices.IndexFunc(s[1].Keys, func(k Key) bool { return k != t.own && k&kindMask == kindTesting })
	if i >= 0 {
		t.peer = s[1].Keys[i]
	}
	return i >= 0
}

func (t *tester) fencePeer() error {
	for _, d := range t.disks {
		err := remove(d, PreemptAbort, t.own, t.peer)
		if errors.Is(err, ErrFenced) {
			return fmt.Errorf("%w: %s", err, sameInitiator)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

const sameInitiator = "give each host an initiator name or host NQN of its own"

func (t *tester) beFenced(ctx context.Context) error {
	err := t.await(ctx, "the other host has not fenced this one: see its output", func(s [2]State) bool {
		return !s[0].Has(t.own) && !s[1].Has(t.own)
	})
	if err != nil {
		return err
	}
	for i, d := range t.disks {
		for range testWrites {
			err := t.write(i)
			if err == nil {
				return fmt.Errorf("%s takes writes of a host whose key was removed, so it cannot fence: %s, "+
					"or run scoutfs reserve --clear", d.Name(), sameInitiator)
			}
			if !IsRefusal(err) {
				return err
			}
		}
	}
	return t.enter(passed(t.own))
}

// await polls the disks until the condition holds.
func (t *tester) await(ctx context.Context, failure string, holds func([2]State) bool) error {
	for {
		s, err := t.disks.states()
		if err != nil || holds(s) {
			return err
		}
		if !syncs.Sleep(ctx, testPoll) {
			return fmt.Errorf("%s: %w", failure, ctx.Err())
		}
	}
}
