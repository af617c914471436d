// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package library shares the drives among the tasks of the tape server, in the order of their
// requests, and moves cartridges. A library without a changer is one drive that an operator loads.
package library

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/scsi"
)

// ErrAbsent says that an operator must bring a cartridge.
var ErrAbsent = errors.New("it is not in the library or the drive: insert it")

// Options name the devices by their serial numbers.
type Options struct {
	Changer string // may be empty
	Drives  []string
	Open    func(serial string) (scsi.Device, error)
	Log     *slog.Logger
	// Report is told during a turn what the drive has recorded of a cartridge. The counts of errors
	// are those since the last call.
	Report func(*cartridge.Tape, scsi.Logs)
}

// Device is the state of a drive or the changer.
type Device struct {
	Serial        string       `json:"serial"`
	Cartridge     string       `json:"cartridge,omitempty"`
	Task          string       `json:"task,omitempty"`
	Fault         string       `json:"fault,omitempty"` // the error of the device's last use
	NeedsCleaning bool         `json:"needs_cleaning"`
	Errors        int          `json:"errors"`
	Loads         int          `json:"loads"`
	Waiting       string       `json:"waiting,omitempty"` // why the device is not ready
	Alerts        []scsi.Alert `json:"alerts,omitempty"`  // the flags of TapeAlert of the last day
	// The drive has counted these errors while it has read and written Bytes.
	Corrected   int64 `json:"corrected_errors"`
	Uncorrected int64 `json:"uncorrected_errors"`
	Bytes       int64 `json:"bytes"`
}

// ErrorRate returns the corrected errors for each GB. The first GB counts as a whole one.
func (d Device) ErrorRate() float64 { return float64(d.Corrected) / max(float64(d.Bytes)/1e9, 1) }

type drive struct {
	// These are under Library.mu.
	Device
	turn     *Turn
	freeAt   time.Time // the end of the last turn, or of the drive's rest after failures
	failedOn []string  // the cartridges since its last success
	bay      uint16    // its address in the changer, if hasBay
	hasBay   bool
	alerts   map[scsi.Alert]time.Time // when each flag was last raised

	// These belong to the turn.
	unit       scsi.Drive
	tape       *cartridge.Tape
	loadTime   time.Duration
	logs       scsi.Logs // the last reading since the load
	wasEmptied bool      // the next load resets the counts in the logs
	logsAt     time.Time
}

// Library is safe for concurrent use.
type Library struct {
	opts   Options
	drives []*drive

	robot   chan struct{} // a lock for the changer
	changer scsi.Changer

	searching chan struct{} // a lock for findBays, which guards searched
	searched  time.Time
	chores    sync.WaitGroup

	mu        sync.Mutex
	state     Device            // the state of the changer; guarded by mu
	places    map[string]string // keyed by barcode; guarded by mu
	waiting   []*Turn           // guarded by mu
	short     map[string]string // barcodes of eight characters by their first six; guarded by mu
	refused   map[pairing]bool  // drives that cannot use a cartridge; guarded by mu
	soiled    map[string]int    // how often in a row a cartridge has made a clean drive fail; guarded by mu
	cleanings int               // guarded by mu
}

type pairing struct {
	drive   *drive
	barcode string
}

// New opens the drives. One that fails is tried again when it is needed.
func New(o Options) *Library {
	l := &Library{opts: o, robot: make(chan struct{}, 1), state: Device{Serial: o.Changer},
		searching: make(chan struct{}, 1), refused: map[pairing]bool{}, soiled: map[string]int{}}
	for _, serial := range o.Drives {
		d := &drive{Device: Device{Serial: serial}, hasBay: l.IsManual(), freeAt: time.Now(),
			alerts: map[scsi.Alert]time.Time{}}
		if err := l.open(d); err != nil {
			d.Fault = err.Error()
		}
		l.drives = append(l.drives, d)
	}
	return l
}

// Close closes the devices after the last turn. The cartridges stay where they are.
func (l *Library) Close() {
	l.chores.Wait()
	for _, d := range l.drives {
		d.close()
	}
	if l.changer.Device != nil {
		l.changer.Close()
	}
}

func (l *Library) open(d *drive) error {
	if d.unit.Device != nil {
		return nil
	}
	device, err := l.opts.Open(d.Serial)
	if err == nil {
		d.unit.Device = watched{device, l, d}
	}
	return err
}

func (d *drive) close() {
	if d.unit.Device != nil {
		d.unit.Close()
	}
	d.unit.Device = nil
	d.tape = nil
}

// IsManual reports whether there is no changer.
func (l *Library) IsManual() bool { return l.opts.Changer == "" }

// Devices returns the state of the drives, and then that of the changer.
func (l *Library) Devices() (list []Device) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, d := range l.drives {
		maps.DeleteFunc(d.alerts, func(_ scsi.Alert, at time.Time) bool { return time.Since(at) > alertTime })
		d.Alerts = slices.SortedFunc(maps.Keys(d.alerts), func(x, y scsi.Alert) int { return x.Flag - y.Flag })
		list = append(list, d.Device)
	}
	if !l.IsManual() {
		list = append(list, l.state)
	}
	return list
}

// Places says where each cartridge is that can be loaded. The caller must not change the map.
func (l *Library) Places() map[string]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.places
}

// A barcode of LTO has six characters, and two for the generation that a library may leave out.
const shortBarcode, longBarcode = 6, 8

// Find returns a barcode in the length in which the library reports it.
func (l *Library) Find(barcode string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.places[barcode] != "" || l.IsManual():
		return barcode
	case len(barcode) == longBarcode && l.places[barcode[:shortBarcode]] != "":
		return barcode[:shortBarcode]
	}
	return cmp.Or(l.short[barcode], barcode)
}

// Has reports whether a cartridge can be loaded. None counts as absent until the changer has told
// what it has.
func (l *Library) Has(barcode string) bool {
	places := l.Places()
	return places[l.Find(barcode)] != "" || places == nil && !l.IsManual()
}

// Refresh looks for cartridges that an operator has brought or taken. It does not wait for a
// changer that is not ready. Failures go to the state of the device.
func (l *Library) Refresh(ctx context.Context) {
	if !l.IsManual() {
		_ = l.tryRobot(func([]scsi.Element) error { return nil })
	} else if l.Devices()[0].Task == "" { // otherwise that task has just read the label
		_ = l.Use(ctx, Request{IsOnce: true}, func(*Turn) error { return nil })
	}
}

// Inventory is like Refresh, but waits for the changer.
func (l *Library) Inventory(ctx context.Context) error {
	if l.IsManual() {
		l.Refresh(ctx)
		return nil
	}
	return l.withRobot(ctx, func([]scsi.Element) error { return nil })
}
