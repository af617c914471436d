// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package library

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"scoutfs/internal/tape/cartridge"
	"scoutfs/internal/tape/scsi"
)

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

// mount sets t.Tape. If the drive is still ready with the right cartridge, the tape keeps its
// position from the last turn.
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
