// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package scsi

import (
	"errors"
	"math/bits"
	"slices"
)

// Changer is the robot of a library.
type Changer struct{ Device }

// The kinds of elements.
const (
	Robot = iota + 1
	Slot
	MailSlot
	DriveBay
)

// Element is a place for a cartridge.
type Element struct {
	Kind       byte
	Address    uint16
	IsFull     bool
	IsImported bool   // an operator has put the cartridge into this mail slot
	IsClosed   bool   // the robot cannot reach this slot, as in a magazine that is pulled out
	Source     uint16 // the address from which the cartridge has come, or 0
	Barcode    string
	Identifier string // a drive's identifier, which contains its serial number

	hasAccess bool
}

// Elements returns the first robot, and then all slots and drives.
func (c Changer) Elements() ([]Element, error) {
	const addressPage = 0x1d
	page, err := modePage(c, addressPage, 18, insist)
	if err != nil {
		return nil, err
	}
	if page == nil {
		return nil, errors.New("the device does not tell the addresses of its slots: check that it is a changer")
	}
	all := []Element{{Kind: Robot, Address: be.Uint16(page[2:])}}
	for kind := byte(Slot); kind <= DriveBay; kind++ {
		first, count := be.Uint16(page[4*kind-2:]), int(be.Uint16(page[4*kind:]))
		for done := 0; done < count; {
			list, err := c.describe(kind, first, min(count-done, 500))
			if err != nil {
				return nil, err
			}
			if len(list) == 0 {
				break
			}
			all = append(all, list...)
			done += len(list)
			first = list[len(list)-1].Address + 1
		}
	}
	// Some virtual libraries never set the bit Access.
	if slices.ContainsFunc(all, func(e Element) bool { return e.hasAccess }) {
		for i, e := range all {
			all[i].IsClosed = e.IsClosed || !e.hasAccess
		}
	}
	return all, nil
}

var errShortElement = errors.New("the changer describes its slots in too few bytes")

// describe asks for barcodes and identifiers apart, since not all libraries return both at once.
func (c Changer) describe(kind byte, first uint16, n int) ([]Element, error) {
	const volumeTags, deviceIDs = 0x10, 1
	list, err := c.readStatus(kind|volumeTags, 0, first, n)
	if err != nil || kind != DriveBay {
		return list, err
	}
	named, err := c.readStatus(kind, deviceIDs, first, n)
	for i := range min(len(list), len(named)) {
		list[i].Identifier = named[i].Identifier
	}
	if errors.Is(err, errShortElement) { // the drives can be told apart without their identifiers
		return list, nil
	}
	return list, optional(err)
}

// readStatus sends READ ELEMENT STATUS for one kind of elements.
func (c Changer) readStatus(kind, flags byte, first uint16, n int) (list []Element, _ error) {
	b := make([]byte, 0xfffc)
	cdb := []byte{opReadElementStatus, kind, 6: flags, 11: 0}
	be.PutUint16(cdb[2:], first)
	be.PutUint16(cdb[4:], uint16(n))
	be.PutUint16(cdb[8:], uint16(len(b)))
	if err := insist(c, Command{CDB: cdb, In: b, Timeout: motionTime}); err != nil {
		return nil, err
	}
	n = min(n, int(be.Uint16(b[2:])))
	hasTags, size := b[9]&0x80 != 0, int(be.Uint16(b[10:]))
	idAt := 12 + 36*bits.OnesCount8(b[9]&0xc0) // the identifier follows the primary and the alternate tag
	if n > 0 && size < idAt {
		return nil, errShortElement
	}
	for d := b[16:]; len(list) < n && len(d) >= size; d = d[size:] {
		e := Element{Kind: kind & 0xf, Address: be.Uint16(d), IsFull: d[2]&1 != 0, IsImported: d[2]&2 != 0}
		const access, disabled, sourceValid = 0x08, 0x08, 0x80
		e.hasAccess = d[2]&access != 0
		e.IsClosed = d[9]&disabled != 0
		if d[9]&sourceValid != 0 {
			e.Source = be.Uint16(d[10:])
		}
		if hasTags && e.IsFull {
			e.Barcode = trim(d[12:44])
		}
		if id := d[idAt:size]; len(id) > 4 {
			e.Identifier = trim(id[4:min(4+int(id[3]), len(id))])
		}
		list = append(list, e)
	}
	return list, nil
}

// Move sends MOVE MEDIUM. It fails after a unit attention, since the slots may have changed.
func (c Changer) Move(robot, from, to uint16) error {
	cdb := []byte{opMoveMedium, 11: 0}
	be.PutUint16(cdb[2:], robot)
	be.PutUint16(cdb[4:], from)
	be.PutUint16(cdb[6:], to)
	return run(c, Command{CDB: cdb, Timeout: LoadTime})
}
