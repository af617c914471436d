// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package library

import (
	"fmt"
	"slices"
	"strings"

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

// IsCleaning reports whether a barcode is that of a cleaning cartridge.
func IsCleaning(barcode string) bool { return strings.HasPrefix(barcode, "CLN") }

// isStored reports whether a slot has a cartridge for data that was not ejected.
func isStored(e scsi.Element) bool {
	return e.Barcode != "" && !IsCleaning(e.Barcode) && (e.Kind == scsi.Slot || e.Kind == scsi.MailSlot && e.IsImported)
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
		if d.Cartridge != "" && !IsCleaning(d.Cartridge) {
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
	if first >= 0 && first == len(all)-1 && len(l.drives) == 1 { // an only bay needs no serial number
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
