// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simdisk

import (
	"maps"
	"slices"
	"sync"
	"syscall"

	"scoutfs/block/reserve"
)

// Protocol decides the details in which the reservations of SCSI and NVMe differ.
type Protocol uint8

// The protocols.
const (
	SCSI Protocol = iota // each path registers; "reserve" can be repeated
	NVMe                 // a host registers for all its paths, and "register" does not replace a key
)

// reservation is the state of a disk's persistent reservation. It follows what the targets of
// Linux do with the type "write exclusive, all registrants".
type reservation struct {
	mu       sync.Mutex
	reserved bool                  // guarded by mu
	keys     map[*Path]reserve.Key // guarded by mu
}

// Path is a connection from a host to a disk. Its fields are guarded by the disk's reservation.
type Path struct {
	down      bool // it fails, or is not in the host's multipath device
	attention bool // SCSI has yet to report that its key was removed
	aborts    int  // how often its queued commands were ended
}

// Port is a host's multipath device for a disk. It implements [reserve.Disk].
type Port struct {
	d        *Disk
	name     string
	protocol Protocol

	// Guarded by the disk's reservation.
	paths []*Path
	next  int // writes use the paths in turn
	fault func(*reserve.Command) error
}

var _ reserve.Disk = (*Port)(nil)

// Port connects a new host to the disk, by one path.
func (d *Disk) Port(name string, protocol Protocol) *Port {
	return &Port{d: d, name: name, protocol: protocol, paths: []*Path{{}}}
}

// Opener returns a device whose writes and flushes the reservation may refuse.
func (p *Port) Opener(name string) *Opener { return &Opener{d: p.d, name: name, port: p} }

// LoseReservation drops the reservation and all keys, as a disk may that loses its power.
func (d *Disk) LoseReservation() {
	d.held.mu.Lock()
	defer d.held.mu.Unlock()
	d.held.reserved, d.held.keys = false, nil
}

func (p *Port) locked(fn func()) {
	p.d.held.mu.Lock()
	defer p.d.held.mu.Unlock()
	fn()
}

// AddPath adds a path, which has no key if the protocol is SCSI.
func (p *Port) AddPath() *Path {
	path := new(Path)
	p.locked(func() { p.paths = append(p.paths, path) })
	return path
}

// SetDown makes a path fail, or work again. The disk keeps its key.
func (p *Port) SetDown(path *Path, down bool) { p.locked(func() { path.down = down }) }

// SetFault makes fn be asked before each command, and with nil before the state is read. It may
// wait, and its error is the result.
func (p *Port) SetFault(fn func(*reserve.Command) error) { p.locked(func() { p.fault = fn }) }

func (p *Port) ask(c *reserve.Command) error {
	var fault func(*reserve.Command) error
	p.locked(func() { fault = p.fault })
	if fault == nil {
		return nil
	}
	return fault(c)
}

// workingLocked returns the paths that register and write.
func (p *Port) workingLocked() []*Path {
	if p.protocol == NVMe {
		return p.paths[:1]
	}
	return slices.DeleteFunc(slices.Clone(p.paths), func(path *Path) bool { return path.down })
}

// queued is a write or flush that the disk has accepted.
type queued struct {
	port   *Port
	path   *Path
	aborts int
}

// admit checks a write or flush when it arrives at the disk. p may be nil.
func (p *Port) admit() (queued, error) {
	if p == nil {
		return queued{}, nil
	}
	r := &p.d.held
	r.mu.Lock()
	defer r.mu.Unlock()
	paths := p.workingLocked()
	p.next++
	path := paths[p.next%len(paths)]
	path.attention = false // the kernel repeats the request
	if r.reserved && r.keys[path] == 0 {
		return queued{}, syscall.EBADE
	}
	return queued{p, path, path.aborts}, nil
}

// perform calls do, unless the command was aborted. A plain preemption does not stop it.
func (q queued) perform(do func()) (err error) {
	if q.port == nil {
		do()
		return nil
	}
	q.port.locked(func() {
		if q.path.aborts != q.aborts {
			err = syscall.EBADE
		} else {
			do()
		}
	})
	return err
}

// Name implements [reserve.Disk].
func (p *Port) Name() string { return p.name }

// Close does nothing, since the keys belong to the host.
func (p *Port) Close() error { return nil }

// State implements [reserve.Disk].
func (p *Port) State() (s reserve.State, err error) {
	if err := p.ask(nil); err != nil {
		return s, err
	}
	r := &p.d.held
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.reserved {
		s.Type = reserve.AllRegistrants
	}
	s.Keys = slices.Sorted(maps.Values(r.keys))
	return s, nil
}

// statusIOError is the result of a command that the disk has failed.
const statusIOError = 0x2

// Do implements [reserve.Disk].
func (p *Port) Do(c reserve.Command) (status int, err error) {
	if err := p.ask(&c); err != nil {
		return 0, err
	}
	r := &p.d.held
	r.mu.Lock()
	defer r.mu.Unlock()
	defer func() { r.reserved = r.reserved && len(r.keys) > 0 }()
	if c.Op == reserve.Register {
		return r.registerLocked(p, c), nil
	}
	for _, path := range p.workingLocked() { // the first path that succeeds is enough
		if status = r.doLocked(p, path, c); status == 0 {
			break
		}
	}
	return status, nil
}

// registerLocked registers the working paths. The others keep the keys that they have.
func (r *reservation) registerLocked(p *Port, c reserve.Command) (status int) {
	if r.keys == nil {
		r.keys = make(map[*Path]reserve.Key)
	}
	for _, path := range p.workingLocked() {
		old := r.keys[path]
		switch {
		case path.attention:
			path.attention = false
			return statusIOError
		case p.protocol == NVMe && (c.Own == 0 && old != 0 && old != c.Other || c.Own != 0 && old == 0):
			return reserve.StatusConflict
		}
		r.keys[path] = c.Other
	}
	return 0
}

func (r *reservation) doLocked(p *Port, from *Path, c reserve.Command) (status int) {
	switch {
	case from.attention:
		from.attention = false
		return statusIOError
	case r.keys[from] == 0 || r.keys[from] != c.Own, c.Op == reserve.Reserve && r.reserved && p.protocol == NVMe:
		return reserve.StatusConflict
	case c.Op == reserve.Reserve:
		r.reserved = true
		return 0
	}
	status = reserve.StatusConflict
	for path, key := range r.keys {
		if c.Op == reserve.Clear || key == c.Other {
			delete(r.keys, path)
			path.attention, status = p.protocol == SCSI && path != from, 0
			if c.Op == reserve.PreemptAbort {
				path.aborts++
			}
		}
	}
	return status
}
