// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package simtape has the libraries of the tape server's tests: a simulator with a clock, buffers
// that get lost, resets and bad spots, and the virtual library of the program tgtd.
package simtape

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"scoutfs/archive/tape/scsi"
)

// Times are what the mechanics take. The zero value takes no time.
type Times struct {
	Rate                                    float64 // bytes a second
	Flush, Move, Load, Unload, Seek, Rewind time.Duration
}

// LTO9 has the average times of a full-height drive.
var LTO9 = Times{Rate: 400e6, Flush: 3 * time.Second, Move: 10 * time.Second, Load: 17 * time.Second,
	Unload: 30 * time.Second, Seek: 45 * time.Second, Rewind: 55 * time.Second}

// Changer is the serial number of the changer.
const Changer = "CHANGER"

// DriveName returns the serial number of a drive.
func DriveName(i int) string { return fmt.Sprint("DRIVE", i) }

// Barcode returns the name of a cartridge.
func Barcode(i int) string { return fmt.Sprintf("A%05dL9", i) }

// Record is a record, or a filemark if its length is 0.
type Record struct {
	Length int
	Data   []byte // the record's bytes, without most zeros at their end
	IsBad  bool
}

// Cartridge is a simulated cartridge.
type Cartridge struct {
	Name          string
	Records       []Record
	Capacity      int // records before the early warning
	BadFrom       int // the first record that cannot be written, or 0
	IsProtected   bool
	MayErase      bool // the next write at the beginning is intended
	IsPartitioned bool
	Generation    int  // a drive refuses a cartridge of a later generation than its own
	Soils         bool // each of its medium errors makes the drive ask for cleaning
	lacksEnd      bool
	source        uint16
}

// File returns the records of a tape file.
func (c *Cartridge) File(n int) []Record {
	for rest := c.Records; ; n-- {
		end := slices.IndexFunc(rest, func(r Record) bool { return r.Length == 0 })
		if end < 0 {
			return nil
		} else if n == 0 {
			return rest[:end]
		}
		rest = rest[end+1:]
	}
}

// Library is a simulated library. Use its fields within [Library.With] while a server runs.
type Library struct {
	Times      Times
	Drives     []*Drive
	Cartridges []*Cartridge
	// Before runs before each command, like the function of With. Its error replaces the command.
	// The drive is nil for the changer.
	Before func(d *Drive, cdb []byte) error

	// The changer answers NOT READY until OpenUntil, as while its door is open.
	OpenUntil     time.Time
	ClosedSlots   int  // the robot cannot reach so many of the first slots
	HidesSerials  bool // the changer refuses to name its drives
	ShortBarcodes bool // the changer reports six characters
	Cleans        bool // the library cleans a dirty drive when it is emptied

	Loads        int
	Reads, Seeks int      // the records that were read, and the moves over more than one filemark
	Backwards    int      // rewinds of a tape that had moved
	Erased       []string // the writes that have destroyed records

	mu       sync.Mutex
	elements [5][]*Cartridge // indexed by kind; the address is 1000 times the kind, plus the index
}

// New returns a library with blank cartridges and two mail slots.
func New(times Times, drives, cartridges, capacity int) *Library {
	l := &Library{Times: times}
	for i := range cartridges {
		l.Cartridges = append(l.Cartridges, &Cartridge{Name: Barcode(i), Capacity: capacity})
	}
	for range drives {
		l.Drives = append(l.Drives, &Drive{library: l, attention: 0x2900})
	}
	l.elements = [5][]*Cartridge{nil, {nil}, slices.Clone(l.Cartridges), {nil, nil}, make([]*Cartridge, drives)}
	return l
}

// With calls fn between two commands.
func (l *Library) With(fn func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fn()
}

// Import moves the cartridges of the mail slots to free slots, as an operator does.
func (l *Library) Import() {
	for i, c := range l.elements[scsi.MailSlot] {
		if slots := l.elements[scsi.Slot]; c != nil {
			slots[slices.Index(slots, nil)] = c
			l.elements[scsi.MailSlot][i] = nil
		}
	}
}

// Export takes the cartridges from the mail slots for good, and returns their names.
func (l *Library) Export() (names []string) {
	for _, c := range l.elements[scsi.MailSlot] {
		if c != nil {
			names = append(names, c.Name)
		}
	}
	clear(l.elements[scsi.MailSlot])
	return names
}

// AddSlots adds empty slots after the others.
func (l *Library) AddSlots(n int) {
	l.elements[scsi.Slot] = append(l.elements[scsi.Slot], make([]*Cartridge, n)...)
}

func (l *Library) isClosed(address uint16) bool {
	return address/1000 == scsi.Slot && int(address%1000) < l.ClosedSlots
}

// Open is like [scsi.Open].
func (l *Library) Open(serial string) (scsi.Device, error) {
	for i, d := range l.Drives {
		if serial == DriveName(i) {
			return device{l, d}, nil
		}
	}
	if serial != Changer {
		return nil, fmt.Errorf("no device %s", serial)
	}
	return device{l, nil}, nil
}

type device struct {
	library *Library
	drive   *Drive
}

func (device) Close() error { return nil }

func (d device) Do(c scsi.Command) (err error) {
	var took time.Duration
	d.library.With(func() {
		if d.library.Before != nil {
			err = d.library.Before(d.drive, c.CDB)
		}
		if err == nil && d.drive != nil {
			took, err = d.drive.do(c)
		} else if err == nil {
			took, err = d.library.do(c)
		}
	})
	time.Sleep(took)
	return err
}

// sense goes through the bytes that a device sends. key includes the flags of its byte.
func sense(key byte, code uint16) error {
	return scsi.Result(2, []byte{0x70, 0, key, 7: 10, 12: byte(code >> 8), byte(code), 17: 0})
}

var be = binary.BigEndian

func (l *Library) do(c scsi.Command) (time.Duration, error) {
	if time.Now().Before(l.OpenUntil) {
		return 0, sense(2, 0x0483)
	} else if !l.OpenUntil.IsZero() {
		l.OpenUntil = time.Time{}
		return 0, sense(6, 0x2800)
	}
	switch c.CDB[0] {
	case 0x1a: // MODE SENSE
		b := []byte{23, 0, 0, 0, 0x1d, 18}
		for kind := 1; kind <= 4; kind++ {
			b = be.AppendUint16(be.AppendUint16(b, uint16(1000*kind)), uint16(len(l.elements[kind])))
		}
		copy(c.In, b)
		return 0, nil
	case 0xb8: // READ ELEMENT STATUS
		if l.HidesSerials && c.CDB[6]&1 != 0 {
			return 0, sense(5, 0x2400)
		}
		copy(c.In, l.describe(c.CDB))
		return 0, nil
	case 0xa5: // MOVE MEDIUM
		return l.Times.Move, l.move(be.Uint16(c.CDB[4:]), be.Uint16(c.CDB[6:]))
	}
	return 0, sense(5, 0x2000)
}

func (l *Library) describe(cdb []byte) []byte {
	kind, first, n := cdb[1]&0xf, be.Uint16(cdb[2:]), be.Uint16(cdb[4:])
	b := []byte{cdb[2], cdb[3], cdb[4], cdb[5], 8: kind, cdb[1] & 0x10 << 3, 0, 52, 15: 0}
	for i, c := range l.elements[kind][first%1000:][:n] {
		d := make([]byte, 52)
		be.PutUint16(d, first+uint16(i))
		if c != nil {
			d[2] = 1
			d[9] = 0x80
			be.PutUint16(d[10:], c.source)
		}
		if !l.isClosed(first + uint16(i)) {
			d[2] |= 0x08
		}
		if cdb[6]&1 != 0 {
			copy(d[12:], fmt.Sprintf("\x02\x01\x00\x22%-8s%-16s%-10s", "SIM", "LTO-9", DriveName(i)))
		} else if c != nil && l.ShortBarcodes {
			copy(d[12:], fmt.Sprintf("%-32.6s", c.Name))
		} else if c != nil {
			copy(d[12:], fmt.Sprintf("%-32s", c.Name))
		}
		b = append(b, d...)
	}
	return b
}

func (l *Library) move(source, target uint16) error {
	from, to := &l.elements[source/1000][source%1000], &l.elements[target/1000][target%1000]
	switch {
	case l.isClosed(source) || l.isClosed(target):
		return sense(5, 0x3b12)
	case *from == nil:
		return sense(5, 0x3b0e)
	case *to != nil:
		return sense(5, 0x3b0d)
	case source/1000 == scsi.DriveBay && l.Drives[source%1000].Tape != nil:
		return sense(5, 0x5301)
	case source/1000 == scsi.DriveBay:
		d := l.Drives[source%1000]
		d.ejected = nil
		if d.IsDirty && l.Cleans {
			d.IsDirty = false
			d.Pause(0x3003, 2*time.Minute)
		}
	case target/1000 == scsi.DriveBay:
		l.Drives[target%1000].Insert(*from)
	}
	(*from).source = source
	*from, *to = *to, *from
	return nil
}
