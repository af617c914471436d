// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package reserve fences mounts with the persistent reservations of SCSI and NVMe.
//
// A reserved disk takes writes only from the paths that have registered a key. Each mount registers
// its rid, and the leader removes the key of a mount to fence it. The reservation is the only
// setting: nothing about it is stored in the volume. See doc/design/fencing.md#reservations.
package reserve

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
)

// Key is what a host registers. Its low 24 bits say what has registered it.
type Key uint64

const (
	kindMask Key = 1<<24 - 1

	kindCommand Key = 0x5c07f0 // a command that writes to an unmounted volume
	kindTesting Key = 0x5c07f1 // a host in [Pair.Test]
	kindTested  Key = 0x5c07f2 // the same, after the disks have refused its writes
	kindMount   Key = 0x5c07f5

	commandKey = 1<<24 | kindCommand
)

// MountKey makes the rid of a mount that registers from a random number. Such a rid is the mount's
// promise that it has written nothing before it registered, and that it never registers again.
func MountKey(random uint64) Key { return Key(random)&^kindMask | kindMount }

// IsMount reports whether the key, or rid, is one that [MountKey] makes.
func (k Key) IsMount() bool { return k&kindMask == kindMount }

func (k Key) isOurs() bool {
	return k.IsMount() || k&kindMask >= kindCommand && k&kindMask <= kindTested
}

// String formats the key like a rid.
func (k Key) String() string { return fmt.Sprintf("%016x", uint64(k)) }

// AllRegistrants is the type "write exclusive, all registrants" in the numbering of Linux. Such a
// reservation lasts as long as any key is registered.
const AllRegistrants = 5

// State is what a disk reports.
type State struct {
	Type int   // the type of the reservation; 0 if there is none
	Keys []Key // a key appears once for each path that has registered it
}

// IsReserved reports whether the disk has a reservation of this program. Other cluster software may
// manage reservations too, and those are left alone.
func (s State) IsReserved() bool {
	return s.Type == AllRegistrants && slices.ContainsFunc(s.Keys, Key.isOurs)
}

// Has reports whether any path has registered the key.
func (s State) Has(k Key) bool { return slices.Contains(s.Keys, k) }

// distinct returns each key once, in ascending order.
func (s State) distinct() []Key { return slices.Compact(slices.Sorted(slices.Values(s.Keys))) }

// Op is one of the ioctls of linux/pr.h.
type Op uint8

// The operations, with the meanings of the fields of a [Command].
const (
	// Register gives all working paths of the host the key Other, whatever key they have. NVMe adds
	// a registration if Own is 0, and otherwise replaces one.
	Register     Op = iota
	Reserve         // reserves the disk with the key Own
	Preempt         // removes the key Other
	PreemptAbort    // removes the key Other, and aborts its commands that the disk has queued
	Clear           // removes the reservation and all keys
)

// String names the operation.
func (o Op) String() string {
	return [...]string{"register", "reserve", "preempt", "preempt and abort", "clear"}[o]
}

// Command changes the keys or the reservation of a disk.
type Command struct {
	Op         Op
	Own, Other Key
}

// StatusConflict is the result of a command that the keys or the reservation do not allow.
const StatusConflict = 0x18

// isConflict also knows the status of NVMe, which older kernels pass on.
func isConflict(status int) bool { return status&0xff == StatusConflict || status&0x7ff == 0x83 }

// Disk is one host's access to the reservation of a device. Its methods may hang like the device,
// and are safe for concurrent use.
type Disk interface {
	Name() string
	// State returns an error that matches [ErrUnsupported] if the disk has no reservations.
	State() (State, error)
	// Do returns the result of the ioctl. The command has succeeded only if status is 0 too.
	Do(c Command) (status int, err error)
	// Close does not wait for commands.
	Close() error
}

var (
	// ErrUnsupported says that a device cannot be reserved.
	ErrUnsupported = errors.New("the device has no persistent reservations")
	// ErrRefused is the cause of an I/O error that a reservation has caused.
	ErrRefused = errors.New("a reservation of the disk keeps this host or path out (see scoutfs reserve)")

	errConflict = errors.New("reservation conflict")
)

// IsRefusal reports whether a reservation has caused an I/O error.
func IsRefusal(err error) bool { return errors.Is(err, ErrRefused) || errors.Is(err, syscall.EBADE) }

// attempts limits how often a command is sent. A SCSI disk fails one command on a path for each
// event that it has to report there, such as a key that was removed.
const attempts = 5

// run sends a command, and turns its status into an error.
func run(d Disk, c Command) (err error) {
	for range attempts {
		var status int
		status, err = d.Do(c)
		switch {
		case err != nil:
		case status == 0:
			return nil
		case isConflict(status):
			err = errConflict
		default:
			err = fmt.Errorf("status %#x: %w", status, syscall.EIO)
			continue
		}
		break
	}
	return fmt.Errorf("%s on %s: %w", c.Op, d.Name(), err)
}

// register gives this host the key, in place of any other one.
func register(d Disk, key Key) (err error) {
	// Add, replace, and add again: another host may remove the old key between the first two.
	for _, own := range []Key{0, key, 0} {
		if err = run(d, Command{Register, own, key}); !errors.Is(err, errConflict) {
			break
		}
	}
	return err
}

// ErrFenced says that the caller's own key was removed.
var ErrFenced = errors.New("another host has removed the key of this host")

// remove takes a key from a disk. A conflict may mean that the key was gone already, or that the
// caller's own key is, so the list of keys decides.
func remove(d Disk, op Op, own, other Key) error {
	if err := run(d, Command{op, own, other}); err != nil && !errors.Is(err, errConflict) {
		return err
	}
	s, err := d.State()
	switch {
	case err != nil:
		return err
	case !s.IsReserved():
		return fmt.Errorf("%s is not reserved", d.Name())
	case !s.Has(own):
		return fmt.Errorf("%s: %w", d.Name(), ErrFenced)
	case s.Has(other):
		return fmt.Errorf("%s still lists key %s after a %s", d.Name(), other, op)
	}
	return nil
}
