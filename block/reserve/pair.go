// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package reserve

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Pair is the metadata disk and the data disk of a volume.
type Pair [2]Disk

// Close closes the disks that are there.
func (p Pair) Close() {
	for _, d := range p {
		if d != nil {
			_ = d.Close() // nothing was written through it
		}
	}
}

func (p Pair) states() (s [2]State, err error) {
	for i, d := range p {
		if s[i], err = d.State(); err != nil {
			return s, err
		}
	}
	return s, nil
}

// Enable reserves both disks. The caller has made sure that the volume is not mounted. It can be
// repeated after a crash, and leaves the disks as they were after an error.
func (p Pair) Enable() error {
	before, err := p.ownStates()
	if err != nil {
		return err
	}
	for _, d := range p {
		if err = enable(d); err != nil {
			break
		}
	}
	for i, d := range p {
		if err != nil && !before[i].IsReserved() {
			_ = run(d, Command{Op: Clear, Own: commandKey}) // a conflict if this disk was not reached
		}
	}
	return err
}

func enable(d Disk) error {
	if err := register(d, commandKey); err != nil {
		return fmt.Errorf("%w (the disk must keep keys over a power cut)", err)
	}
	// NVMe reports a conflict if the disk is reserved already.
	if err := run(d, Command{Op: Reserve, Own: commandKey}); err != nil && !errors.Is(err, errConflict) {
		return err
	}
	// No host has this key. A disk that lacks the command could never fence.
	if err := remove(d, PreemptAbort, commandKey, kindCommand); err != nil {
		return fmt.Errorf("%w (a disk that lacks this command cannot fence: use a fence agent)", err)
	}
	return nil
}

// ownStates fails if other software uses the reservations of a disk.
func (p Pair) ownStates() ([2]State, error) {
	states, err := p.states()
	if err != nil {
		return states, err
	}
	for i, s := range states {
		if !s.IsReserved() && (s.Type != 0 || slices.ContainsFunc(s.Keys, func(k Key) bool { return !k.isOurs() })) {
			return states, fmt.Errorf("%s has a reservation or keys of other software (%s): remove them with that "+
				"software, sg_persist or nvme", p[i].Name(), keyList(s))
		}
	}
	return states, nil
}

// Disable removes the reservations and all keys. It can be repeated after a crash.
func (p Pair) Disable() error {
	states, err := p.ownStates()
	if err != nil {
		return err
	}
	for i, d := range p {
		if len(states[i].Keys) == 0 {
			continue
		}
		if err := register(d, commandKey); err != nil {
			return err
		}
		if err := run(d, Command{Op: Clear, Own: commandKey}); err != nil {
			return err
		}
	}
	return nil
}

// Describe returns a line for each disk, and whether both are reserved.
func (p Pair) Describe() (text string, reserved bool, err error) {
	states, err := p.states()
	if err != nil {
		return "", false, err
	}
	for i, s := range states {
		if s.IsReserved() {
			text += fmt.Sprintf("%s is reserved, with the keys %s\n", p[i].Name(), keyList(s))
		} else {
			text += p[i].Name() + " is not reserved\n"
		}
	}
	return text, states[0].IsReserved() && states[1].IsReserved(), nil
}

func keyList(s State) string {
	var names []string
	for _, k := range s.distinct() {
		names = append(names, k.String())
	}
	return strings.Join(names, " ")
}

// Admit lets a command of this host write to a reserved disk. No mount of this host may be able to
// write to the disk: a fenced one would get its access back.
func Admit(d Disk) error { return register(d, commandKey) }
