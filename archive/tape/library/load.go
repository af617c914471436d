// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package library

import (
	"cmp"
	"context"
	"errors"
	"syscall"
	"time"

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/scsi"
)

// eject has a drive give up its cartridge.
func (l *Library) eject(ctx context.Context, d *drive) error {
	d.tape = nil
	d.wasEmptied = true
	if err := l.open(d); err != nil {
		return err
	}
	return l.await(ctx, &d.Device, d.unit.Unload)
}

// isForeign reports whether other software uses a drive.
func isForeign(err error) bool {
	return errors.Is(err, scsi.ErrReserved) || errors.Is(err, syscall.EBUSY)
}

// Unload empties the drive. The turn cannot use its tape afterwards.
func (t *Turn) Unload(ctx context.Context) error {
	l, d := t.library, t.drive
	err := l.eject(ctx, d)
	l.noteLabel(d, "")
	if l.IsManual() || isForeign(err) || err != nil && ctx.Err() != nil {
		return err
	}
	// Most libraries can also take a cartridge from a drive that does not answer this host.
	return l.emptyBay(ctx, t.bay())
}

// mount sets t.Tape. If the drive is still ready with the right cartridge, the tape keeps its
// position from the last turn.
func (t *Turn) mount(ctx context.Context) error {
	d, name := t.drive, t.request.Cartridge
	if err := t.library.open(d); err != nil {
		return err
	}
	isOther := func() bool { return name != "" && t.library.Places()[name] != "drive "+d.Serial }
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
		err := l.fillBay(ctx, t.bay(), t.request.Cartridge)
		if err == errOccupied {
			if err = t.Unload(ctx); err == nil {
				err = l.fillBay(ctx, t.bay(), t.request.Cartridge)
			}
		}
		if err != nil {
			return err
		}
	}
	err := l.await(ctx, &d.Device, d.unit.Load)
	if scsi.IsEmpty(err) && l.IsManual() {
		return cartridge.Local(ErrAbsent)
	}
	if scsi.IsEmpty(err) && l.awaitCartridge(ctx, d) != nil {
		err = l.await(ctx, &d.Device, d.unit.Load)
	}
	if err == nil && d.wasEmptied { // the drive counts its errors from 0 again
		d.wasEmptied = false
		d.logs = scsi.Logs{}
	}
	if err == nil {
		err = t.inspect()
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
	r := Request{Cartridge: name, Task: "eject"}
	return l.withTurn(ctx, &Turn{request: r}, func(t *Turn) error {
		name := t.request.Cartridge
		if name == "" || l.Places()[name] == "drive "+t.drive.Serial {
			if err := t.Unload(ctx); err != nil || l.IsManual() {
				return err
			}
		} else if l.IsManual() {
			return cartridge.Local(ErrAbsent)
		}
		return cartridge.Local(l.withRobot(ctx, func(all []scsi.Element) error {
			from := find(all, func(e scsi.Element) bool {
				return e.Kind == scsi.Slot && !e.IsClosed && e.Barcode == name
			})
			if from == nil {
				return errors.New("it is in no slot: see 'scoutfs tape ls'")
			}
			return l.putAway(all, from, scsi.MailSlot)
		}))
	})
}

// Reload unloads the cartridge and mounts it again. A single drive keeps it, and only rewinds.
func (t *Turn) Reload(ctx context.Context) error {
	t.drive.tape = nil
	if !t.library.IsManual() {
		if err := t.Unload(ctx); err != nil {
			return err
		}
	}
	return t.mount(ctx)
}
