// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simtest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/base/syncs"
	"scoutfs/bench/shaper"
)

// Store is the contents and the condition of a destination. Its methods are for the test: they take
// no time, and work while the store is down.
type Store struct {
	mu        sync.Mutex
	objects   map[string]object // guarded by mu
	condition Condition         // guarded by mu
	served    int64             // guarded by mu
	changed   chan struct{}     // closed when the condition changes; guarded by mu
	shaper    shaper.Shaper
}

// Condition says how a store behaves. The zero value is a healthy one without limits.
type Condition struct {
	Capacity  int64             // bytes; a Put beyond it fails with ENOSPC
	Bandwidth int64             // bytes a second, for each transfer
	Cold      time.Duration     // how long Warm takes; with 0 no object is cold
	Down      bool              // calls fail with ECONNREFUSED
	Busy      bool              // the server refuses all calls, and asks to wait
	BusyReads bool              // it does so only with reads
	Limits    shaper.Limits     // the link and the limits of the server
	Ordered   bool              // its objects are read best in the reverse order of their keys
	Positions map[string]string // the position of each key, which replaces that order
	Traits    objects.Traits
	Dates     objects.Dates
	Hung      bool // calls wait until that changes, or their context is done
}

type object struct {
	data     []byte // never changed in place
	modified time.Time
	asked    time.Time // when Warm asked for the object
	locked   time.Time // when the lock expires
}

func newStore() *Store {
	return &Store{objects: make(map[string]object), changed: make(chan struct{})}
}

// Set changes the condition, also for the calls that run.
func (s *Store) Set(c Condition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.condition = c
	s.shaper.Set(c.Limits)
	close(s.changed)
	s.changed = make(chan struct{})
}

// Keys returns the sorted keys that start with prefix.
func (s *Store) Keys(prefix string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keysLocked(prefix)
}

func (s *Store) keysLocked(prefix string) []string {
	all := slices.Sorted(maps.Keys(s.objects))
	return slices.DeleteFunc(all, func(key string) bool { return !strings.HasPrefix(key, prefix) })
}

// Bytes returns a copy of an object, or nil.
func (s *Store) Bytes(key string) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.objects[key].data)
}

// Served returns the bytes of all ranges that were opened.
func (s *Store) Served() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.served
}

// Counts says what the server has done since its condition was set.
func (s *Store) Counts() shaper.Counts { return s.shaper.Counts() }

// SetBytes makes or replaces an object.
func (s *Store) SetBytes(key string, data []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o, ok := s.objects[key]
	if !ok {
		o.modified = time.Now()
	}
	o.data = slices.Clone(data)
	s.objects[key] = o
}

// Remove loses an object.
func (s *Store) Remove(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.objects, key)
}

// RemoveUnlocked loses all objects that have no lock in force.
func (s *Store) RemoveUnlocked() {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.objects, func(_ string, o object) bool { return !time.Now().Before(o.locked) })
}

// Rot inverts the first byte of part in each object that contains it, and returns their keys.
func (s *Store) Rot(part []byte) (keys []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range s.keysLocked("") {
		o := s.objects[key]
		if i := bytes.Index(o.data, part); i >= 0 {
			o.data = slices.Clone(o.data)
			o.data[i] ^= 0xff
			s.objects[key], keys = o, append(keys, key)
		}
	}
	return keys
}

// Clone returns a healthy store with the objects that s has now.
func (s *Store) Clone() *Store {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &Store{
		objects: maps.Clone(s.objects), changed: make(chan struct{}),
		condition: Condition{Traits: s.condition.Traits, Ordered: s.condition.Ordered},
	}
}

// reach waits while the store hangs, and returns its condition.
func (s *Store) reach(ctx context.Context) (Condition, error) {
	for ctx.Err() == nil {
		s.mu.Lock()
		c, changed := s.condition, s.changed
		s.mu.Unlock()
		if c.Down {
			return c, syscall.ECONNREFUSED
		}
		if !c.Hung {
			return c, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return Condition{}, ctx.Err()
}

// transfer reads from r at the speed of the store.
func (s *Store) transfer(ctx context.Context, d shaper.Direction, r io.Reader, b []byte) (int, error) {
	c, err := s.reach(ctx)
	if err != nil {
		return 0, err
	}
	if c.Bandwidth > 0 {
		b = b[:min(int64(len(b)), c.Bandwidth)]
	}
	n, err := r.Read(b[:s.shaper.Chunk(len(b))])
	err = cmp.Or(s.shaper.Move(ctx, d, n), err)
	if c.Bandwidth > 0 {
		syncs.Sleep(ctx, time.Duration(n)*time.Second/time.Duration(c.Bandwidth))
		err = cmp.Or(ctx.Err(), err)
	}
	objects.ReportProgress(ctx)
	return n, err
}

// locked calls fn with the lock, if the store can be reached and is in use.
func (s *Store) locked(ctx context.Context, key string, isUnmarked bool, fn func() error) error {
	if _, err := s.reach(ctx); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.objects[objects.Marker]; !ok && key != objects.Marker && !isUnmarked {
		return objects.ErrNoMarker
	}
	return fn()
}

func (s *Store) infoLocked(key string) (objects.Info, error) {
	o, ok := s.objects[key]
	if !ok {
		return objects.Info{}, syscall.ENOENT
	}
	cold := s.condition.Cold > 0 && key != objects.Marker && !strings.HasPrefix(key, objects.Readable) &&
		(o.asked.IsZero() || time.Since(o.asked) < s.condition.Cold)
	return objects.Info{Key: key, Size: int64(len(o.data)), Modified: o.modified, Cold: cold}, nil
}

func (s *Store) putLocked(key string, data []byte) error {
	if _, ok := s.objects[key]; ok {
		return syscall.EEXIST
	}
	if room := s.condition.Capacity; room > 0 {
		for _, o := range s.objects {
			room -= int64(len(o.data))
		}
		if room < int64(len(data)) {
			return syscall.ENOSPC
		}
	}
	now, t := time.Now(), s.condition.Traits
	s.objects[key] = object{data: data, modified: now, locked: now.Add(t.Lock + t.Slack())}
	return nil
}

// storeClient is the [objects.Store] of a process.
type storeClient struct {
	objects.Basic
	p        *Process
	address  string
	throttle *objects.Throttle
	opts     objects.Options // those of the present call
}

func (c storeClient) String() string { return c.address }

func (c storeClient) Traits() objects.Traits {
	s := c.store()
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.condition.Traits
	t.Dates = s.condition.Dates
	return t
}

func (c storeClient) store() *Store { return c.p.Host.site.Store(c.address) }

func (c storeClient) call(op, key string, fn func() error) error {
	err := c.p.call(Call{Op: "store." + op, Name: key, Store: c.address}, fn)
	if err == io.EOF {
		return err
	}
	return env.Wrap(err, "%s: %s %s", c.address, strings.ToLower(op), key)
}

func (c storeClient) locked(ctx context.Context, op, key string, fn func(s *Store) error) error {
	direction := objects.Write
	if op == "Stat" || op == "List" {
		direction = objects.Read
	}
	_, done, err := c.admit(ctx, direction)
	if err != nil {
		return c.call(op, key, func() error { return err })
	}
	defer done()
	return c.admitted(ctx, op, key, fn)
}

// admit waits as the client of a bucket does, until the server takes another request. That must use
// the returned context, and lasts until done is called.
func (c storeClient) admit(ctx context.Context, d objects.Direction) (request context.Context, done func(), _ error) {
	s := c.store()
	var leave func()
	refusesAll := false
	attempt := func(ctx context.Context) error {
		request = ctx
		s.mu.Lock()
		defer s.mu.Unlock()
		refusesAll = s.condition.Busy || s.condition.BusyReads && d == objects.Read
		isServed := false
		if !refusesAll {
			leave, isServed = s.shaper.Admit()
		}
		if !isServed {
			return objects.ErrBusy
		}
		return nil
	}
	for attempts := 1; ; attempts++ {
		finish, err := c.throttle.Do(ctx, d, c.opts, attempt)
		if err == nil {
			return request, sync.OnceFunc(func() { leave(); finish() }), nil
		}
		_, isStarved := errors.AsType[objects.Starved](err)
		if isStarved || refusesAll || attempts == sdkAttempts || !syncs.Sleep(ctx, sdkPause) {
			return nil, nil, err
		}
	}
}

// The library of S3 repeats what the throttle has given up, for about three seconds.
const (
	sdkAttempts = 10
	sdkPause    = 300 * time.Millisecond
)

func (c storeClient) admitted(ctx context.Context, op, key string, fn func(s *Store) error) error {
	return c.call(op, key, func() error {
		s := c.store()
		return s.locked(ctx, key, c.opts.IsUnmarked, func() error { return fn(s) })
	})
}

// Put is one call for the hook, after the body was read: the call that makes the object appear.
func (c storeClient) Put(ctx context.Context, key string, body io.Reader, size int64, opts objects.Options) error {
	c.opts = opts
	s := c.store()
	data, err := io.ReadAll(container.ReaderFunc(func(b []byte) (int, error) {
		return s.transfer(ctx, shaper.Up, body, b)
	}))
	if err == nil && size >= 0 && int64(len(data)) != size {
		err = errors.New("the body does not have the size that was announced")
	}
	if err != nil {
		return fmt.Errorf("%s: put %s: %w", c.address, key, err)
	}
	return c.locked(ctx, "Put", key, func(s *Store) error { return s.putLocked(key, data) })
}

func (c storeClient) Open(ctx context.Context, key string, off, n int64, opts objects.Options) (io.ReadCloser, error) {
	c.opts = opts
	var data []byte
	request, done, err := c.admit(ctx, objects.Read)
	if err != nil {
		return nil, c.call("Open", key, func() error { return err })
	}
	err = c.admitted(ctx, "Open", key, func(s *Store) error {
		info, err := s.infoLocked(key)
		switch {
		case off < 0 || n < -1:
			return syscall.EINVAL
		case info.Cold:
			return objects.ErrCold
		}
		if data = s.objects[key].data[min(off, info.Size):]; n >= 0 {
			data = data[:min(n, int64(len(data)))]
		}
		s.served += int64(len(data))
		return err
	})
	if err != nil {
		done()
		return nil, err
	}
	return &download{c, ctx, key, bytes.NewReader(data), request, done, time.Now()}, nil
}

// download is the body of an object. It yields the link as that of a bucket does.
type download struct {
	storeClient
	ctx  context.Context
	key  string
	data *bytes.Reader

	request  context.Context
	done     func()
	answered time.Time
}

func (d *download) Read(b []byte) (n int, _ error) {
	if d.data.Len() > 0 && d.opts.MustYield(d.answered) {
		d.done()
		d.opts.AwaitTurn(d.ctx)
		request, done, err := d.admit(d.ctx, objects.Read)
		if err != nil {
			return 0, err
		}
		d.request = request
		d.done = done
		d.answered = time.Now()
	}
	err := d.call("Read", d.key, func() (err error) {
		n, err = d.store().transfer(d.request, shaper.Down, d.data, b)
		return err
	})
	return n, err
}

func (d *download) Close() error {
	d.done()
	return nil
}

func (c storeClient) Stat(ctx context.Context, key string, opts objects.Options) (info objects.Info, _ error) {
	c.opts = opts
	err := c.locked(ctx, "Stat", key, func(s *Store) (err error) { info, err = s.infoLocked(key); return err })
	return info, err
}

func (c storeClient) List(ctx context.Context, prefix string, opts objects.Options) iter.Seq2[objects.Info, error] {
	c.opts = opts
	return func(yield func(objects.Info, error) bool) {
		var list []objects.Info
		err := c.locked(ctx, "List", prefix, func(s *Store) error {
			for _, key := range s.keysLocked(prefix) {
				info, _ := s.infoLocked(key)
				list = append(list, info)
			}
			return nil
		})
		if err != nil {
			yield(objects.Info{}, err)
			return
		}
		for _, info := range list {
			if !yield(info, nil) {
				return
			}
		}
	}
}

func (c storeClient) Delete(ctx context.Context, key string, opts objects.Options) error {
	c.opts = opts
	return c.locked(ctx, "Delete", key, func(s *Store) error {
		if time.Now().Before(s.objects[key].locked) {
			return objects.ErrLocked
		}
		delete(s.objects, key)
		return nil
	})
}

// Positions tells the order of a store that has one, as the program of a tape library does.
func (c storeClient) Positions(ctx context.Context, prefix string, keys []string) (map[string]string, error) {
	positions := make(map[string]string)
	err := c.locked(ctx, "Positions", prefix, func(s *Store) error {
		for i, key := range slices.Sorted(slices.Values(keys)) {
			if at, ok := s.condition.Positions[key]; ok {
				positions[key] = at
			} else if s.condition.Ordered {
				positions[key] = fmt.Sprintf("%09d", len(keys)-i)
			}
		}
		return nil
	})
	return positions, err
}

func (c storeClient) Retain(ctx context.Context, key string, until time.Time) error {
	return c.locked(ctx, "Retain", key, func(s *Store) error {
		o, ok := s.objects[key]
		if !ok {
			return syscall.ENOENT
		}
		if o.locked.Before(until) {
			o.locked = until
			s.objects[key] = o
		}
		return nil
	})
}

func (c storeClient) Warm(ctx context.Context, key string, opts objects.Options) error {
	c.opts = opts
	return c.locked(ctx, "Warm", key, func(s *Store) error {
		info, err := s.infoLocked(key)
		if o := s.objects[key]; info.Cold && o.asked.IsZero() {
			o.asked = time.Now()
			s.objects[key] = o
		}
		return err
	})
}
