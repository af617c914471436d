// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package reserve

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/base/syncs"
)

var (
	// readLease is how long a mount trusts the data that it reads after it has seen its key. A disk
	// lets a fenced host read, so the leader waits that long before the blocks get new owners.
	readLease = syncs.Scaled(time.Second)
	watchPoll = syncs.Scaled(5 * time.Second)
)

const (
	watchPause    = 100 * time.Millisecond // the least time between two checks that refused writes cause
	readWait      = 2 * time.Second        // a read does not wait longer for the list of keys
	refusalTime   = time.Minute            // how long the status reports a refused write
	multipathPoll = time.Minute            // how often multipathd is asked for its key
)

// Status is the state of a volume's reservations as a mount has last seen it. Commands of other
// versions read its JSON, so its field names must not change.
type Status struct {
	// Enforced says that both devices are reserved.
	Enforced bool `json:"enforced"`
	// Unreserved are the devices that have no reservation.
	Unreserved []string `json:"unreserved,omitempty"`
	// PathRefused says that a device has just refused a write although it lists the mount's key.
	PathRefused bool `json:"path_refused,omitempty"`
	// MultipathWarning is empty unless a new path might not get the mount's key. It has the advice.
	MultipathWarning string `json:"multipath_warning,omitempty"`
}

// Covers reports whether the disks can fence the mount with this rid, and whether that mount can
// have others fenced when it leads. s may be nil.
func (s *Status) Covers(rid string) bool {
	var k Key
	_, err := fmt.Sscanf(rid, "%x", &k)
	return s != nil && s.Enforced && err == nil && k.IsMount()
}

// KeeperOptions are all required.
type KeeperOptions struct {
	Disks    Pair
	Key      Key                  // the mount's rid
	Now      func() time.Duration // a clock that counts while the host sleeps
	OnFenced func()               // the key is gone; may be called several times, and must not block
	Log      *slog.Logger
}

// Keeper is a mount's use of the reservations. It is safe for concurrent use.
type Keeper struct {
	o       KeeperOptions
	fencing chan struct{} // a semaphore that is held while a key is removed
	wake    chan struct{} // signals that the status may have changed; capacity 1

	status    atomic.Pointer[Status]
	multipath atomic.Pointer[string] // the last result of [Pair.checkKey]
	refused   atomic.Int64           // the value of Now at the last refused write; 0: never
	readUntil atomic.Int64           // the value of Now at which the read lease ends
	fenced    atomic.Bool

	mu   sync.Mutex
	look *look // the one that reads wait for; guarded by mu
}

// look is a request for the keys of the data disk.
type look struct {
	began time.Duration
	done  chan struct{}
}

// NewKeeper returns the keeper of a mount that has called [Pair.Join], perhaps before an upgrade.
func NewKeeper(o KeeperOptions) *Keeper {
	return &Keeper{o: o, fencing: make(chan struct{}, 1), wake: make(chan struct{}, 1)}
}

// Join registers the key of a new mount on the disks that are reserved. No other mount of this host
// may be able to write. dead reports whether a key is that of an earlier mount of this host.
//
// A path that is down or absent now keeps the key that it has, and could write with it later. So
// Join removes all keys that this host may have left behind.
func (p Pair) Join(key Key, dead func(Key) bool) error {
	for _, d := range p {
		s, err := d.State()
		if err != nil && !errors.Is(err, ErrUnsupported) {
			return err
		}
		if !s.IsReserved() {
			continue
		}
		if err := register(d, key); err != nil {
			return err
		}
		if s, err = d.State(); err != nil {
			return err
		}
		if !s.Has(key) {
			return fmt.Errorf("%s does not list key %s after it was registered", d.Name(), key)
		}
		for _, old := range s.distinct() {
			if old == key || !old.isOurs() || old.IsMount() && !dead(old) {
				continue
			}
			if err := remove(d, Preempt, key, old); err != nil {
				return err
			}
		}
	}
	return nil
}

// Evict removes the keys of mounts that count as dead without a fence by the disks. The caller has
// joined with the key own.
func (p Pair) Evict(own Key, dead func(Key) bool) error {
	for _, d := range p {
		s, err := d.State()
		if err != nil && !errors.Is(err, ErrUnsupported) {
			return err
		}
		for _, k := range s.distinct() {
			if !s.IsReserved() || !k.IsMount() || !dead(k) {
				continue
			}
			if err := remove(d, PreemptAbort, own, k); err != nil {
				return err
			}
		}
	}
	return nil
}

// CanFence reports whether the disks should be able to fence a mount. It does no I/O.
func (k *Keeper) CanFence(rid Key) bool {
	s := k.status.Load()
	return rid.IsMount() && rid != k.o.Key && s != nil && s.Enforced
}

// Fence returns nil when the mount can write to neither disk, and none of its writes is under way.
// It may hang like the disks.
//
// The metadata disk comes first. Of two leaders that fence each other, the one that loses there
// cannot take the other's key from the data disk.
func (k *Keeper) Fence(ctx context.Context, rid Key) error {
	if !rid.IsMount() || rid == k.o.Key {
		return errors.New("the mount has not registered, so it may be writing with another key of its host")
	}
	if err := k.preempt(ctx, rid); err != nil {
		return err
	}
	if !syncs.Sleep(ctx, readLease) {
		return ctx.Err()
	}
	return nil
}

func (k *Keeper) preempt(ctx context.Context, rid Key) error {
	// A disk drops a key before it has ended that key's commands. A second call must not take
	// the missing key for a fence while the first one waits.
	select {
	case k.fencing <- struct{}{}:
		defer func() { <-k.fencing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if s := k.status.Load(); s != nil && !s.Enforced {
		return fmt.Errorf("%s is not reserved", s.Unreserved[0])
	}
	for _, d := range k.o.Disks {
		if err := ctx.Err(); err != nil {
			return err
		}
		err := remove(d, PreemptAbort, k.o.Key, rid)
		if errors.Is(err, ErrFenced) {
			k.lose()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (k *Keeper) lose() {
	k.fenced.Store(true)
	k.o.OnFenced()
}

// NoteError is called with the error of a write or flush. It does not block. k may be nil.
func (k *Keeper) NoteError(err error) {
	if err == nil || k == nil || !IsRefusal(err) {
		return
	}
	k.refused.Store(int64(k.o.Now()))
	syncs.Wake(k.wake)
}

// Watch reads the keys periodically and after refused writes, until ctx ends or the mount's key is
// gone. It never registers the key again: the disk would accept that from a fenced host too.
func (k *Keeper) Watch(ctx context.Context) {
	hasMultipath := scsiMapOf(k.o.Disks[0]) != "" || scsiMapOf(k.o.Disks[1]) != ""
	if hasMultipath {
		go k.watchMultipathd(ctx) // a slow answer must not delay the notice of a fence
	}
	for {
		if err := k.refresh(); err != nil && ctx.Err() == nil {
			k.o.Log.Debug("cannot read the keys of the reservations", "err", err)
		}
		if k.fenced.Load() {
			return
		}
		if !syncs.Sleep(ctx, watchPause) {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-k.wake:
		case <-time.After(watchPoll):
		}
	}
}

// watchMultipathd keeps asking, because its configuration can change while the volume is mounted.
func (k *Keeper) watchMultipathd(ctx context.Context) {
	for {
		warning := k.o.Disks.checkKey(k.o.Key)
		before := k.multipath.Swap(&warning)
		isNew := before == nil || *before != warning
		if isNew && warning != "" {
			k.o.Log.Warn(warning)
		}
		syncs.Wake(k.wake)
		if !syncs.Sleep(ctx, multipathPoll) {
			return
		}
	}
}

func (k *Keeper) refresh() error {
	// This is loaded before the keys are read, because a later refusal may be a fence.
	refused := time.Duration(k.refused.Load())
	now := &Status{PathRefused: refused != 0 && k.o.Now()-refused < refusalTime}
	for _, d := range k.o.Disks {
		s, err := d.State()
		switch {
		case err != nil && !errors.Is(err, ErrUnsupported):
			return err
		case !s.IsReserved():
			now.Unreserved = append(now.Unreserved, d.Name())
		case !s.Has(k.o.Key):
			k.lose()
			return nil
		}
	}
	now.Enforced = len(now.Unreserved) == 0
	if warning := k.multipath.Load(); warning != nil {
		now.MultipathWarning = *warning
	}
	before := k.status.Swap(now)
	if !now.Enforced && (before == nil || !slices.Equal(before.Unreserved, now.Unreserved)) {
		k.o.Log.Warn("a device has no reservation, so the disks cannot fence a lost host: "+
			"unmount everywhere and run scoutfs reserve", "devices", now.Unreserved)
	}
	if now.PathRefused && (before == nil || !before.PathRefused) {
		k.o.Log.Error("a device refuses writes on a path that has not registered the key of this mount: "+
			"mount again, which registers all paths", "key", k.o.Key)
	}
	return nil
}

// Status returns nil until the keys were read once. k may be nil.
func (k *Keeper) Status() *Status {
	if k == nil {
		return nil
	}
	return k.status.Load()
}

// IsFenced reports whether the mount's key is known to be gone. k may be nil.
func (k *Keeper) IsFenced() bool { return k != nil && k.fenced.Load() }

// HasReadLease reports whether [Keeper.ConfirmRead] would succeed at once.
func (k *Keeper) HasReadLease() bool { return int64(k.o.Now()) < k.readUntil.Load() }

// ConfirmRead is called after a read of file data. It returns false if the mount was fenced, so
// that the blocks may belong to other files. A disk that does not report its keys stops no read.
func (k *Keeper) ConfirmRead() bool {
	done := k.o.Now()
	for int64(done) >= k.readUntil.Load() && !k.fenced.Load() {
		l := k.startLook()
		select {
		case <-l.done:
		case <-time.After(l.began + readWait - k.o.Now()):
			return !k.fenced.Load()
		}
	}
	return !k.fenced.Load()
}

// startLook reads the keys of the data disk in the background, unless that is under way.
func (k *Keeper) startLook() *look {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.look != nil {
		return k.look
	}
	l := &look{k.o.Now(), make(chan struct{})}
	k.look = l
	go func() {
		if s, err := k.o.Disks[1].State(); err == nil && s.IsReserved() && !s.Has(k.o.Key) {
			k.lose()
		} else {
			k.readUntil.Store(int64(l.began + readLease))
		}
		k.mu.Lock()
		defer k.mu.Unlock()
		k.look = nil
		close(l.done)
	}()
	return l
}
