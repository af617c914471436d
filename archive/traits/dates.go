// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package traits

// Dates says what the date that a store gives to a key proves.
type Dates int

const (
	// LooseDates prove nothing: any writer of a directory can set them.
	LooseDates Dates = iota
	// ServerDates are set by a server, but a key gets a new one when it is written again.
	ServerDates
	// FixedDates are those of the first versions of the keys.
	FixedDates
)

// DatesOf returns the kind of dates that a store has.
func DatesOf(store any) Dates {
	if s, ok := store.(interface{ Dates() Dates }); ok {
		return s.Dates()
	}
	return LooseDates
}
