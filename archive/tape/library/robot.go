// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package library

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/scsi"
)

// withRobot waits until the changer is ready, and calls fn with what it has.
func (l *Library) withRobot(ctx context.Context, fn func([]scsi.Element) error) error {
	return l.await(ctx, &l.state, func() error {
		err := l.tryRobot(fn)
		for i := 0; i < 3 && scsi.HasKey(err, scsi.UnitAttention); i++ { // a door was closed before the move
			err = l.tryRobot(fn)
		}
		return err
	})
}

// tryRobot calls fn with what the changer has now. Its own errors say nothing against a drive.
func (l *Library) tryRobot(fn func([]scsi.Element) error) (err error) {
	l.robot <- struct{}{}
	defer func() { <-l.robot }()
	if l.changer.Device == nil {
		l.changer.Device, err = l.opts.Open(l.opts.Changer)
	}
	var all []scsi.Element
	if err == nil {
		all, err = l.changer.Elements()
	}
	if err := l.noteChanger(err); err != nil {
		return cartridge.Local(fmt.Errorf("changer %s: %w", l.opts.Changer, err))
	}
	l.matchBays(all)
	defer l.notePlaces(all)
	return fn(all)
}

// noteChanger records the result of a command. It returns a failure without its sense, which must
// not pass for that of a drive.
func (l *Library) noteChanger(err error) error {
	l.noteWaiting(&l.state, err)
	if scsi.IsBusy(err) || scsi.HasKey(err, scsi.UnitAttention) {
		return err
	}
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
		return errors.New(l.state.Fault)
	}
	return nil
}

// IsCleaning reports whether a barcode is that of a cleaning cartridge.
func IsCleaning(barcode string) bool { return strings.HasPrefix(barcode, "CLN") }

// isStored reports whether a slot within reach has a cartridge for data that was not ejected.
func isStored(e scsi.Element) bool {
	return e.Barcode != "" && !IsCleaning(e.Barcode) && !e.IsClosed &&
		(e.Kind == scsi.Slot || e.Kind == scsi.MailSlot && e.IsImported)
}

func (l *Library) notePlaces(all []scsi.Element) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.places = make(map[string]string)
	for _, bay := range l.openBaysLocked(all) {
		if bay.Barcode != "" && !IsCleaning(bay.Barcode) {
			l.places[bay.Barcode] = "drive"
		}
	}
	for _, e := range all {
		if isStored(e) {
			l.places[e.Barcode] = fmt.Sprint("slot ", e.Address)
		}
	}
	for _, d := range l.drives {
		if bay := bayAt(all, d.bay); d.hasBay && bay != nil {
			d.Cartridge = bay.Barcode
		}
		if d.Cartridge != "" && !IsCleaning(d.Cartridge) {
			l.places[d.Cartridge] = "drive " + d.Serial
		}
	}
	l.short = make(map[string]string)
	for barcode := range l.places {
		if len(barcode) == longBarcode {
			short := barcode[:shortBarcode]
			if l.short[short] != "" { // two generations have the same number, so neither is meant
				barcode = short
			}
			l.short[short] = barcode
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

func (l *Library) move(all []scsi.Element, from, to *scsi.Element) error {
	err := l.changer.Move(all[0].Address, from.Address, to.Address)
	if err := l.noteChanger(err); err != nil {
		return fmt.Errorf("move it from element %d to %d: %w", from.Address, to.Address, err)
	}
	from.IsFull, to.IsFull = to.IsFull, from.IsFull
	from.Barcode, to.Barcode = to.Barcode, from.Barcode
	to.IsImported = false
	return nil
}

// ErrNoMailSlot says that an operator must empty the mail slots.
var ErrNoMailSlot = errors.New("the library has no free mail slot: take a cartridge out")

// putAway moves a cartridge to a free element of a kind, if possible the one from which it came.
func (l *Library) putAway(all []scsi.Element, from *scsi.Element, kind byte) error {
	isFree := func(e scsi.Element) bool { return e.Kind == kind && !e.IsFull && !e.IsClosed }
	home := find(all, func(e scsi.Element) bool { return isFree(e) && e.Address == from.Source })
	switch to := cmp.Or(home, find(all, isFree)); {
	case to != nil:
		return l.move(all, from, to)
	case kind == scsi.Slot:
		return cartridge.Local(errors.New("the library has no free slot: take a cartridge out, or put a magazine in"))
	case find(all, func(e scsi.Element) bool { return e.Kind == kind }) == nil:
		return cartridge.Local(errors.New("the library has no mail slots: take the cartridge from its magazine"))
	}
	return cartridge.Local(ErrNoMailSlot)
}

// emptyBay takes an ejected cartridge from a drive.
func (l *Library) emptyBay(ctx context.Context, address uint16) error {
	return l.withRobot(ctx, func(all []scsi.Element) error {
		if bay := bayAt(all, address); bay != nil && bay.IsFull {
			return l.putAway(all, bay, scsi.Slot)
		}
		return nil
	})
}

var errOccupied = errors.New("the drive has another cartridge")

// fillBay brings a cartridge to a drive, unless the drive has it.
func (l *Library) fillBay(ctx context.Context, address uint16, barcode string) error {
	return l.withRobot(ctx, func(all []scsi.Element) error {
		bay := bayAt(all, address)
		from := find(all, func(e scsi.Element) bool { return isStored(e) && e.Barcode == barcode })
		switch {
		case bay == nil:
			return fmt.Errorf("changer %s has lost the drive at element %d: check the library", l.opts.Changer, address)
		case bay.Barcode == barcode:
			return nil
		case from == nil:
			return cartridge.Local(ErrAbsent)
		case bay.IsFull:
			return errOccupied
		}
		return l.move(all, from, bay)
	})
}
