// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/volume"
)

// States of files: absent does not exist, tagged is empty and has an xattr that can be searched
// for. Any other state is the contents of the file.
const (
	absent = "absent"
	tagged = "tagged"
	tag    = "scoutfs.srch.tag"
)

// entry is a file that one host changes and all look at.
type entry struct {
	owner  string
	states []string // what it was since the last sync of its owner; the last one is what it is now
	past   int      // how many came before these
	vers   int      // odd while the owner changes it
}

func (e *entry) now() string { return e.states[len(e.states)-1] }

// forget drops states but the last ones, from number n on.
func (e *entry) forget(n int) {
	if n > e.past {
		e.states, e.past = e.states[n-e.past:], n
	}
}

// ledger has the states of files that the results of operations allow.
type ledger struct {
	// padded gives files a large xattr and lets workers list them, so that trees have many leaves
	// and mounts read ahead. It is set before the workers start.
	padded bool

	mu                  sync.Mutex
	entries             map[string]*entry
	ops, reads, syncs   int
	lost, kept, decided int // of what was not synced when a mount was killed
}

// workers is the number of workers of a host: one if fake time stands still while a goroutine
// waits for a mutex, because an operation may hold a mutex while it waits for the server.
var workers = 1

func init() {
	if syncs.FakeTime {
		workers = 2
	}
}

// worker changes some files of its host and looks at those of all.
type worker struct {
	c     *cluster
	p     *process
	v     *volume.Volume
	owner string
	nr    int // of the host's workers
	rng   *rand.Rand
}

// work lets the workers of a host work until all is quiet or the mount ends.
func (h *host) work(p *process, v *volume.Volume, rng *rand.Rand) {
	first := worker{c: h.c, p: p, v: v, owner: h.addr.String(), rng: rng}
	for _, name := range first.own() { // what an earlier mount of this host has left
		if !first.inspect(name) {
			return
		}
	}
	p.settled.Store(true)
	var wg sync.WaitGroup
	for i := range workers {
		w := first
		w.nr, w.rng = i, rand.New(rand.NewPCG(rng.Uint64(), 0))
		wg.Go(w.work)
	}
	wg.Wait()
}

func (w *worker) work() {
	for !w.c.quiet.Load() && w.p.ctx.Err() == nil {
		pause := time.Second
		if w.c.slow.Load() {
			pause *= 8
		}
		time.Sleep(time.Duration(1 + w.rng.Int64N(int64(pause))))
		var err error
		switch n := w.rng.IntN(100); {
		case n < 10:
			err = w.sync()
		case n < 50:
			err = w.look()
		default:
			err = w.change()
		}
		if err != nil && !w.c.excuse(err) {
			if !w.p.over() {
				w.c.errorf("host %s: %v", w.owner, err)
			}
			return
		}
	}
}

// excuse reports whether an error is one that a failing disk may cause, of this host
// or of the server's.
func (c *cluster) excuse(err error) bool {
	return c.ioErrors.Load() && errors.Is(err, syscall.EIO) || c.paused.Load() && errors.Is(err, syscall.ETIMEDOUT)
}

// again repeats what fails because of a disk.
func (c *cluster) again(do func() error) (err error) {
	for err = do(); c.excuse(err); err = do() {
		time.Sleep(time.Second)
	}
	return err
}

// over reports whether the process was killed, or has found out that it was fenced.
func (p *process) over() bool {
	return p.m.Load().IsShutOff() || p.ctx.Err() != nil // calls fail before Fenced is closed
}

func (w *worker) own() (names []string) {
	l := &w.c.files
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, e := range l.entries {
		if e.owner == w.owner {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// inspect finds out what a crash has left of a file. It returns false if the mount ended.
func (w *worker) inspect(name string) bool {
	got, err := w.read(name)
	if w.p.over() {
		return false
	}
	l := &w.c.files
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entries[name]
	if err != nil || !slices.Contains(e.states, got) {
		w.c.errorf("after a crash %s is %q, %v, not one of %q", name, got, err, e.states)
		return false
	}
	if len(e.states) > 1 {
		l.decided++
		if got == e.now() {
			l.kept++
		} else {
			l.lost++
		}
	}
	e.past += len(e.states) - 1
	e.states, e.vers = []string{got}, (e.vers+2)&^1
	return true
}

// sync makes everything that this mount has changed durable.
func (w *worker) sync() error {
	l := &w.c.files
	durable := make(map[*entry]int) // number of the state
	l.mu.Lock()
	for _, e := range l.entries {
		if e.owner == w.owner {
			durable[e] = e.past + len(e.states) - 1 - e.vers%2 // a change that is under way may be too late
		}
	}
	l.mu.Unlock()
	if err := w.v.Fsync(root, 0); err != nil {
		return fmt.Errorf("sync: %w", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.syncs++
	for e, n := range durable {
		e.forget(n)
	}
	return nil
}

// change creates, writes or removes a file of this host.
func (w *worker) change() error {
	name := fmt.Sprintf("%s-%d", w.owner, w.rng.IntN(15)*workers+w.nr)
	l := &w.c.files
	l.mu.Lock()
	e := l.entries[name]
	if e == nil {
		e = &entry{owner: w.owner, states: []string{absent}}
		l.entries[name] = e
	}
	was := e.now()
	next := w.next(was, fmt.Sprintf("%s %08d ", name, e.vers))
	e.states, e.vers = append(e.states, next), e.vers+1
	l.ops++
	l.mu.Unlock()
	err := w.make(name, was, next)
	got := next
	if w.c.excuse(err) { // it is done or not
		got, err = w.read(name)
	}
	if err != nil || got != next && got != was {
		return fmt.Errorf("make %s, which is %.20q, %.20q: %.20q, %w", name, was, next, got, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if got != next {
		e.states = append(e.states, got)
	}
	e.vers++
	return nil
}

// next is what a file may become with one operation.
func (w *worker) next(was, text string) string {
	n := w.rng.IntN(3)
	switch {
	case was == absent:
		return ""
	case n == 0:
		return absent
	case was == tagged:
		return ""
	case was == "" && n == 1:
		return tagged
	}
	return strings.Repeat(text, 200)[:2000]
}

// make turns a file into something else with one operation.
func (w *worker) make(name, was, next string) error {
	if next == absent {
		return w.v.Unlink(root, 1, name)
	}
	if was == absent {
		a, err := w.v.Create(root, 1, name, 0o600)
		if err == nil {
			defer w.v.Forget(a.Ino, 1)
		}
		if err == nil && w.c.files.padded {
			err = w.v.Setxattr(root, a.Ino, "user.padding", make([]byte, 6000), 0)
		}
		return err
	}
	a, err := w.v.Lookup(root, 1, name)
	if err != nil {
		return err
	}
	defer w.v.Forget(a.Ino, 1)
	switch tagged {
	case next:
		return w.v.Setxattr(root, a.Ino, tag, nil, 0)
	case was:
		return w.v.Removexattr(root, a.Ino, tag)
	}
	_, _, err = w.v.Write(root, a.Ino, 0, []byte(next), 0)
	return err
}

// look reads a file that no worker changes meanwhile.
func (w *worker) look() error {
	l := &w.c.files
	l.mu.Lock()
	names := slices.Sorted(maps.Keys(l.entries))
	if len(names) == 0 {
		l.mu.Unlock()
		return nil
	}
	name := pick(w.rng, names)
	e := l.entries[name]
	vers, want := e.vers, e.now()
	l.mu.Unlock()
	if l.padded && w.rng.IntN(4) == 0 {
		if err := w.list(); err != nil {
			return fmt.Errorf("list: %w", err)
		}
	}
	got, err := read(w.v, name)
	if err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reads++
	if vers%2 == 0 && vers == e.vers && got != want && w.c.alive(e.owner) && !w.p.over() {
		return fmt.Errorf("%s is %.40q of %d bytes, want %.40q", name, got, len(got), want)
	}
	return nil
}

// list brings all inodes into the mount's cache.
func (w *worker) list() error {
	return w.v.ReadDirPlus(root, 1, 0, func(_ *volume.DirEntry, a *volume.Attr) bool {
		if a != nil {
			w.v.Forget(a.Ino, 1)
		}
		return true
	})
}

// read returns the state of a file as soon as the disks let it.
func (w *worker) read(name string) (got string, err error) {
	err = w.c.again(func() error {
		got, err = read(w.v, name)
		return err
	})
	return got, err
}

// read returns the state of a file.
func read(v *volume.Volume, name string) (string, error) {
	a, err := v.Lookup(root, 1, name)
	if errors.Is(err, syscall.ENOENT) {
		return absent, nil
	}
	if err != nil {
		return "", err
	}
	defer v.Forget(a.Ino, 1)
	buf := make([]byte, 4096)
	n, err := v.Read(root, a.Ino, 0, buf)
	if n > 0 || err != nil {
		return string(buf[:n]), err
	}
	_, err = v.Getxattr(root, a.Ino, tag, nil)
	if errors.Is(err, syscall.ENODATA) {
		return "", nil
	}
	return tagged, err
}
