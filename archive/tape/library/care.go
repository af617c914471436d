// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package library

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"scoutfs/archive/tape/scsi"
)

// This file reads what the drives record, and lets the library clean them.

const (
	inspectTime = 5 * time.Minute  // how often a long turn reads the logs of its drive
	alertTime   = 24 * time.Hour   // how long the state of a drive shows a flag of TapeAlert
	idleTime    = 15 * time.Minute // how long a cartridge stays in a drive without work
	// maxSoiled is how many clean drives in a row may fail with a cartridge and ask for cleaning,
	// before the cartridge counts as the cause.
	maxSoiled = 2
)

// ErrDirty replaces the medium errors of a drive that asks to be cleaned.
var ErrDirty = errors.New("the drive must be cleaned")

// watched is the device of a drive. It counts the bytes, and turns the medium errors of a dirty
// drive into errors of the drive, so that no caller holds them against a cartridge or an object.
type watched struct {
	scsi.Device
	library *Library
	drive   *drive
}

func (w watched) Do(c scsi.Command) error {
	err := w.Device.Do(c)
	w.library.mu.Lock()
	if err == nil {
		w.drive.Bytes += int64(c.Bytes())
	}
	t := w.drive.turn
	w.library.mu.Unlock()
	if t == nil || !scsi.IsMediumError(err) {
		return err
	}
	wasDirty := t.isDirty
	if logErr := t.inspect(); logErr != nil {
		return fmt.Errorf("%v, and then %v", err, logErr)
	}
	w.library.mu.Lock()
	defer w.library.mu.Unlock()
	if t.isDirty && !wasDirty {
		w.library.soiled[t.request.Cartridge]++
		t.hasSoiled = w.library.soiled[t.request.Cartridge] > maxSoiled
	}
	if t.isDirty && !t.hasSoiled {
		return fmt.Errorf("%v in drive %s: %w", err, w.drive.Serial, ErrDirty)
	}
	return err
}

// inspect reads the logs of the drive. After an error the tape must be mounted again, since that
// may have been the only report of a reset.
func (t *Turn) inspect() error {
	l, d := t.library, t.drive
	logs, err := scsi.Drive{Device: d.unit.Device.(watched).Device}.Logs()
	if err != nil {
		d.tape = nil
		return err
	}
	last := d.logs
	d.logs = logs
	d.logsAt = time.Now()
	if logs.Corrected >= last.Corrected && logs.Uncorrected >= last.Uncorrected {
		logs.Corrected -= last.Corrected
		logs.Uncorrected -= last.Uncorrected
	}
	t.isDirty = t.isDirty || logs.NeedsCleaning
	if t.isDirty {
		logs.Alerts &^= scsi.TransferAlerts
	}
	l.noteLogs(t, logs)
	t.alerts |= logs.Alerts & scsi.CartridgeAlerts // some are raised before the label is read
	if d.tape != nil {
		logs.Alerts = t.alerts
		l.opts.Report(d.tape, logs)
	}
	return nil
}

func (l *Library) noteLogs(t *Turn, logs scsi.Logs) {
	d := t.drive
	for _, a := range logs.Alerts.List() {
		l.opts.Log.Warn("a drive has raised a flag of TapeAlert", "drive", d.Serial, "cartridge", t.request.Cartridge,
			"nr", a.Flag, "meaning", a.Meaning)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range (logs.Alerts &^ scsi.CartridgeAlerts).List() {
		d.alerts[a] = time.Now()
	}
	d.Corrected += logs.Corrected
	d.Uncorrected += logs.Uncorrected
	if d.NeedsCleaning && !t.isDirty {
		l.cleanings++
		d.failedOn = nil
		d.Fault = ""
		d.freeAt = time.Now()
	}
	d.NeedsCleaning = t.isDirty
}

// Cleanings returns how often a drive has stopped asking to be cleaned.
func (l *Library) Cleanings() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cleanings
}

// Tidy starts to empty the drives that are idle, and asks the dirty ones whether they were cleaned.
func (l *Library) Tidy(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, d := range l.drives {
		isIdle := !l.IsManual() && d.Cartridge != "" && !IsCleaning(d.Cartridge) && time.Since(d.freeAt) >= idleTime
		if d.turn != nil || !isIdle && !d.NeedsCleaning {
			continue
		}
		t := &Turn{request: Request{Cartridge: d.Cartridge}, library: l, drive: d}
		d.turn = t
		l.chores.Go(func() {
			defer t.leave()
			if isIdle {
				if err := t.Unload(ctx); err != nil { // a success does not prove the drive
					t.judge(ctx, err)
				}
			}
			if err := l.open(d); err != nil {
				return
			}
			err := t.inspect()
			if scsi.HasKey(err, scsi.UnitAttention) { // the drive has reported a change in place of its logs
				_ = t.inspect() // the next call tries again
			}
		})
	}
}

// IsIdle reports whether a drive is free, and no task waits for one.
func (l *Library) IsIdle() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.waiting) == 0 && slices.ContainsFunc(l.drives, (*drive).isFree)
}
