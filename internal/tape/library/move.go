// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package library

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"scoutfs/internal/tape/cartridge"
	"scoutfs/internal/tape/scsi"
)

// withRobot calls fn with what the changer has now. Its errors say nothing against a drive.
func (l *Library) withRobot(fn func([]scsi.Element) error) (err error) {
	l.robot <- struct{}{}
	defer func() { <-l.robot }()
	if l.changer.Device == nil {
		l.changer.Device, err = l.opts.Open(l.opts.Changer)
	}
	var all []scsi.Element
	if err == nil {
		all, err = l.changer.Elements()
	}
	l.noteChanger(err)
	if err != nil {
		return cartridge.Local(fmt.Errorf("changer %s: %w", l.opts.Changer, err))
	}
	defer l.notePlaces(all)
	return fn(all)
}

func (l *Library) noteChanger(err error) {
	if err != nil && l.changer.Device != nil {
		l.changer.Close()
		l.changer.Device = nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.state.Fault = ""
	if err != nil {
		l.state.Errors++
		l.state.Fault = err.Error()
	}
}

// isStored reports whether a slot has a cartridge for data that was not ejected.
func isStored(e scsi.Element) bool {
	return e.Barcode != "" && !strings.HasPrefix(e.Barcode, "CLN") &&
		(e.Kind == scsi.Slot || e.Kind == scsi.MailSlot && e.IsImported)
}

func (l *Library) notePlaces(all []scsi.Element) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.places = make(map[string]string)
	for _, e := range all {
		if isStored(e) {
			l.places[e.Barcode] = fmt.Sprint("slot ", e.Address)
		}
	}
	for _, d := range l.drives {
		if bay := l.bayOf(d, all); bay != nil {
			d.Cartridge = bay.Barcode
		}
		if d.Cartridge != "" && !strings.HasPrefix(d.Cartridge, "CLN") {
			l.places[d.Cartridge] = "drive " + d.Serial
		}
	}
}

// noteLabel stands in for the barcode reader that a single drive lacks.
func (l *Library) noteLabel(d *drive, name string) {
	if l.IsManual() {
		l.mu.Lock()
		d.Cartridge = name
		l.mu.Unlock()
		l.notePlaces(nil)
	}
}

func find(all []scsi.Element, fits func(scsi.Element) bool) *scsi.Element {
	if i := slices.IndexFunc(all, fits); i >= 0 {
		return &all[i]
	}
	return nil
}

func (l *Library) bayOf(d *drive, all []scsi.Element) *scsi.Element {
	first := slices.IndexFunc(all, func(e scsi.Element) bool { return e.Kind == scsi.DriveBay })
	if first >= 0 && first == len(all)-1 && len(l.drives) == 1 {
		return &all[first]
	}
	return find(all, func(e scsi.Element) bool {
		return e.Kind == scsi.DriveBay && strings.Contains(e.Identifier, d.Serial)
	})
}

func (l *Library) move(all []scsi.Element, from, to *scsi.Element) error {
	err := l.changer.Move(all[0].Address, from.Address, to.Address)
	l.noteChanger(err)
	if err != nil { // the sense of a changer must not pass for a fault of the cartridge
		return fmt.Errorf("move it from element %d to %d: %v", from.Address, to.Address, err)
	}
	from.IsFull, to.IsFull = to.IsFull, from.IsFull
	from.Barcode, to.Barcode = to.Barcode, from.Barcode
	to.IsImported = false
	return nil
}

// putAway moves a cartridge to a free element of a kind.
func (l *Library) putAway(all []scsi.Element, from *scsi.Element, kind byte, what string) error {
	to := find(all, func(e scsi.Element) bool { return e.Kind == kind && !e.IsFull })
	if to == nil {
		return cartridge.Local(fmt.Errorf("the library has no free %s: take a cartridge out", what))
	}
	return l.move(all, from, to)
}

func (t *Turn) open() (err error) {
	if t.drive.unit.Device == nil {
		t.drive.unit.Device, err = t.library.opts.Open(t.drive.Serial)
	}
	return err
}

// Unload empties the drive. The turn cannot use its tape afterwards.
func (t *Turn) Unload() error {
	l, d := t.library, t.drive
	d.tape = nil
	err := t.open()
	if err == nil {
		err = d.unit.Unload()
	}
	if l.IsManual() {
		l.noteLabel(d, "")
		return err
	}
	if errors.Is(err, scsi.ErrReserved) || errors.Is(err, syscall.EBUSY) { // other software uses it
		return err
	}
	// Most libraries can also take a cartridge from a drive that does not answer this host.
	return l.withRobot(func(all []scsi.Element) error {
		if bay := l.bayOf(d, all); bay != nil && bay.IsFull {
			return l.putAway(all, bay, scsi.Slot, "slot")
		}
		return nil
	})
}

var errOccupied = errors.New("the drive has another cartridge")

// fetch has the changer bring the cartridge, unless the drive has it.
func (t *Turn) fetch(all []scsi.Element) error {
	l, d, name := t.library, t.drive, t.request.Cartridge
	bay := l.bayOf(d, all)
	from := find(all, func(e scsi.Element) bool { return isStored(e) && e.Barcode == name })
	switch {
	case bay == nil:
		return fmt.Errorf("changer %s has no drive %s: correct the configuration", l.opts.Changer, d.Serial)
	case bay.Barcode == name:
		return nil
	case from == nil:
		return cartridge.Local(ErrAbsent)
	case bay.IsFull:
		return errOccupied
	}
	return l.move(all, from, bay)
}

func (t *Turn) mount(ctx context.Context) error {
	d, name := t.drive, t.request.Cartridge
	if err := t.open(); err != nil {
		return err
	}
	isOther := func() bool { return name != "" && d.tape.Label.Name != name }
	if d.tape == nil || d.unit.Ready() != nil || isOther() && !t.library.IsManual() {
		if err := t.load(ctx); err != nil {
			return err
		}
	}
	if isOther() && t.library.IsManual() {
		return cartridge.Local(ErrAbsent)
	}
	t.Tape = d.tape
	return nil
}

func (t *Turn) load(ctx context.Context) error {
	l, d, start := t.library, t.drive, time.Now()
	d.tape = nil
	l.noteLabel(d, "")
	if !l.IsManual() {
		err := l.withRobot(t.fetch)
		if err == errOccupied {
			if err = t.Unload(); err == nil {
				err = l.withRobot(t.fetch)
			}
		}
		if err != nil {
			return err
		}
	}
	err := d.unit.Load(ctx)
	if err == scsi.ErrEmpty && l.IsManual() {
		return cartridge.Local(ErrAbsent)
	}
	for i := 0; err == scsi.ErrEmpty && i < 30; i++ { // the robot may finish before the drive notices
		time.Sleep(time.Second)
		err = d.unit.Load(ctx)
	}
	if err != nil {
		return err
	}
	tape, err := cartridge.Mount(d.unit)
	if err != nil {
		return err
	}
	d.tape = tape
	d.loadTime = time.Since(start)
	l.noteLabel(d, tape.Label.Name)
	l.opts.Log.Info("loaded", "cartridge", cmp.Or(t.request.Cartridge, tape.Label.Name), "drive", d.Serial)
	l.mu.Lock()
	defer l.mu.Unlock()
	d.Loads++
	return nil
}

// Eject moves a cartridge to a mail slot, or out of a single drive.
func (l *Library) Eject(ctx context.Context, name string) error {
	return l.withTurn(ctx, Request{Cartridge: name, Task: "eject"}, func(t *Turn) error {
		if name == "" || l.Places()[name] == "drive "+t.drive.Serial {
			if err := t.Unload(); err != nil || l.IsManual() {
				return err
			}
		} else if l.IsManual() {
			return cartridge.Local(ErrAbsent)
		}
		return cartridge.Local(l.withRobot(func(all []scsi.Element) error {
			from := find(all, func(e scsi.Element) bool { return e.Kind == scsi.Slot && e.Barcode == name })
			if from == nil {
				return errors.New("it is in no slot: see 'scoutfs tape ls'")
			}
			return l.putAway(all, from, scsi.MailSlot, "mail slot")
		}))
	})
}

// Reload unloads the cartridge and mounts it again. A single drive keeps it, and only rewinds.
func (t *Turn) Reload(ctx context.Context) error {
	t.drive.tape = nil
	if !t.library.IsManual() {
		if err := t.Unload(); err != nil {
			return err
		}
	}
	return t.mount(ctx)
}
