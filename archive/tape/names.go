// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"cmp"

	"scoutfs/archive/tape/catalog"
)

// The label names a cartridge, and the barcode only finds it. Both are the same, until a library
// reports barcodes in another length, or a cartridge gets a new sticker.

// noBarcode stands for the barcode of a cartridge whose sticker was found on another one.
const noBarcode = "(unknown)"

// barcode returns what the library calls a cartridge. A single drive knows only labels.
func (s *Server) barcode(name string) string {
	if s.library.IsManual() {
		return name
	}
	return s.library.Find(cmp.Or(s.catalog.Cartridge(name).Barcode, name))
}

// has reports whether a cartridge can be loaded.
func (s *Server) has(name string) bool { return s.library.Has(s.barcode(name)) }

// namesByBarcode maps barcodes to the names in the catalogue.
func (s *Server) namesByBarcode() map[string]string {
	names := make(map[string]string)
	for _, c := range s.catalog.Cartridges() {
		if barcode := s.barcode(c.Name); names[barcode] == "" || c.ID != "" {
			names[barcode] = c.Name
		}
	}
	return names
}

// Name returns the name of the cartridge that a user has called by its name or its barcode.
func (s *Server) Name(given string) string {
	if s.catalog.Cartridge(given).Name != "" {
		return given
	}
	return cmp.Or(s.namesByBarcode()[s.library.Find(given)], given)
}

// setBarcode records under which barcode a label was found.
func (s *Server) setBarcode(tx *catalog.Tx, name, barcode string) {
	if s.library.IsManual() {
		return
	}
	for _, other := range s.catalog.Cartridges() {
		switch {
		case other.Name == name || s.barcode(other.Name) != barcode:
		case other.Pool == "": // it has only stood in for the unread label
			*tx.Cartridge(other.Name) = catalog.Cartridge{}
		default:
			tx.Cartridge(other.Name).Barcode = noBarcode
		}
	}
	if s.library.Find(name) == barcode {
		barcode = ""
	}
	tx.Cartridge(name).Barcode = barcode
}
