// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package library shares the drives among the tasks of the tape server, in the order of their
// requests, and moves cartridges. A library without a changer is one drive that an operator loads.
package library

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"scoutfs/internal/tape/cartridge"
	"scoutfs/internal/tape/scsi"
)

// ErrAbsent says that an operator must bring a cartridge.
var ErrAbsent = errors.New("it is not in the library or the drive: insert it")

// Options name the devices by their serial numbers.
type Options struct {
	Changer string // may be empty
	Drives  []string
	Open    func(serial string) (scsi.Device, error)
	Log     *slog.Logger
}

// Device is the state of a drive or the changer.
type Device struct {
	Serial        string `json:"serial"`
	Cartridge     string `json:"cartridge,omitempty"`
	Task          string `json:"task,omitempty"`
	Fault         string `json:"fault,omitempty"` // the error of the device's last use
	NeedsCleaning bool   `json:"needs_cleaning"`
	Errors        int    `json:"errors"`
	Loads         int    `json:"loads"`
}

type drive struct {
	// These are under Library.mu.
	Device
	turn     *Turn
	freeAt   time.Time // the end of the last turn, or of the drive's rest after failures
	failedOn []string  // the cartridges since its last success

	// These belong to the turn.
	unit     scsi.Drive
	tape     *cartridge.Tape
	loadTime time.Duration
}

// Library is safe for concurrent use.
type Library struct {
	opts   Options
	drives []*drive

	robot   chan struct{} // a lock for the changer
	changer scsi.Changer

	mu      sync.Mutex
	state   Device            // the state of the changer; guarded by mu
	places  map[string]string // keyed by barcode; guarded by mu
	waiting []*Turn           // guarded by mu
}

// New opens the drives. One that fails is tried again when it is needed.
func New(o Options) *Library {
	l := &Library{opts: o, robot: make(chan struct{}, 1), state: Device{Serial: o.Changer}}
	for _, serial := range o.Drives {
		d := &drive{Device: Device{Serial: serial}}
		var err error
		if d.unit.Device, err = o.Open(serial); err != nil {
			d.Fault = err.Error()
		}
		l.drives = append(l.drives, d)
	}
	return l
}

// Close closes the devices after the last turn. The cartridges stay where they are.
func (l *Library) Close() {
	for _, d := range l.drives {
		d.close()
	}
	if l.changer.Device != nil {
		l.changer.Close()
	}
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

// Has reports whether a cartridge can be loaded.
func (l *Library) Has(name string) bool { return l.Places()[name] != "" }

// Refresh looks for cartridges that an operator has brought or taken. Failures go to the state of
// the device.
func (l *Library) Refresh(ctx context.Context) {
	if !l.IsManual() {
		_ = l.withRobot(func([]scsi.Element) error { return nil })
		return
	}
	if l.Devices()[0].Task == "" { // otherwise that task has just read the label
		_ = l.Use(ctx, Request{}, func(*Turn) error { return nil })
	}
}
