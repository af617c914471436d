// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/catalog"
	"scoutfs/archive/tape/library"
	"scoutfs/archive/tape/scsi"
)

// Status is the output of `scoutfs tape status --json`. All users may read it, so it has no keys.
type Status struct {
	Devices      []library.Device `json:"devices"` // the drives, and then the changer
	Pools        []Pool           `json:"pools"`
	Cartridges   []Cartridge      `json:"cartridges,omitempty"`
	SpoolSize    int64            `json:"spool_size"`
	SpoolUsed    int64            `json:"spool_used"`
	IsSpoolFull  bool             `json:"spool_full"` // a copy has lacked room in the last ten minutes
	Recalls      int              `json:"recalls"`    // objects that wait
	BytesWritten int64            `json:"written_bytes"`
	BytesRead    int64            `json:"read_bytes"`
	MinBlank     int              `json:"min_blank"`
	Unclear      []string         `json:"unclear_settings,omitempty"` // the values with two readings
}

// Pool is the state of the cartridges of one destination.
type Pool struct {
	Name    string `json:"name"`
	Objects int64  `json:"objects"`
	Bytes   int64  `json:"bytes"`
	Blank   int    `json:"blank"`      // the number of blank cartridges
	Commits int    `json:"commits"`    // objects that wait
	IsStuck bool   `json:"stuck"`      // the waiting objects have no cartridge
	Room    int64  `json:"room_bytes"` // on the cartridges at hand, as far as drives have told
}

// Cartridge is a line of `scoutfs tape ls`.
type Cartridge struct {
	Name      string `json:"name"`
	Pool      string `json:"pool"`
	State     string `json:"state"`
	Place     string `json:"place"`
	Objects   int64  `json:"objects"`
	Bytes     int64  `json:"bytes"`
	Written   int64  `json:"written_bytes"`
	Errors    int    `json:"errors"`
	Fault     string `json:"fault,omitempty"`
	IsChecked bool   `json:"read_back"`
	IsWanted  bool   `json:"wanted"`

	Barcode    string       `json:"barcode,omitempty"`    // only if it differs from the name
	Room       *int64       `json:"room_bytes,omitempty"` // without compression; nil until a drive has told
	VerifiedAt time.Time    `json:"verified_at,omitzero"`
	Alerts     []scsi.Alert `json:"alerts,omitempty"`
	Corrected  int64        `json:"corrected_errors"`
	Resting    string       `json:"resting,omitempty"` // the failure after which it is tried again later
}

func stateOf(c catalog.Cartridge) string {
	switch {
	case c.IsUnscanned:
		return "unscanned"
	case c.Fault == givenUp:
		return "given-up"
	case c.Fault != "":
		return "faulty"
	case c.IsFull:
		return "full"
	case c.IsReadOnly:
		return "read-only"
	case c.Last == 0:
		return "blank"
	}
	return "filling"
}

// The caller holds s.mu.
func (s *Server) lineOf(c catalog.Cartridge) Cartridge {
	barcode := s.barcode(c.Name)
	line := Cartridge{Name: c.Name, Pool: c.Pool, State: stateOf(c), Place: s.library.Places()[barcode],
		Objects: c.Objects, Bytes: c.Bytes, Written: c.Written, Errors: c.Errors, Fault: c.Fault,
		IsChecked: c.IsReadBack(), Room: c.Room, VerifiedAt: c.VerifiedAt, Alerts: c.Alerts.List(),
		Corrected: c.Corrected}
	if !s.has(c.Name) {
		line.Place = "shelf"
		line.IsWanted = time.Since(s.wanted[c.Name]) <= restTime
	}
	line.Place = cmp.Or(line.Place, "unknown") // the changer has not answered yet
	if barcode != c.Name {
		line.Barcode = barcode
	}
	if !c.IsWritable() {
		line.Room = new(int64)
	}
	if why := s.resting(c.Name); why != nil && !cartridge.IsLocal(why) { // a local error may name a key
		line.Resting = why.Error()
	}
	return line
}

// Status waits for no device.
func (s *Server) Status() *Status {
	st := &Status{Devices: s.library.Devices(), SpoolSize: s.config.SpoolSize.Bytes, MinBlank: s.config.MinBlank,
		BytesWritten: s.bytesWritten.Load(), BytesRead: s.bytesRead.Load(), Pools: []Pool{},
		Unclear: s.config.unclear.Lines()}
	st.SpoolUsed, st.IsSpoolFull = s.uploads.state()
	recalled, _ := s.recalls.state() // each large stage fills this half, so that is not reported
	st.SpoolUsed += recalled
	places, pools := maps.Clone(s.library.Places()), make(map[string]Pool)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.catalog.Cartridges() {
		line := s.lineOf(c)
		isHere := line.Place != "shelf"
		st.Cartridges = append(st.Cartridges, line)
		delete(places, cmp.Or(line.Barcode, c.Name))
		p := pools[c.Pool]
		p.Objects += c.Objects
		p.Bytes += c.Bytes
		if line.Room != nil && isHere {
			p.Room += *line.Room
		}
		if stateOf(c) == "blank" && (isHere || s.library.IsManual()) {
			p.Blank++
		}
		pools[c.Pool] = p
	}
	for _, name := range slices.Sorted(maps.Keys(places)) {
		st.Cartridges = append(st.Cartridges, Cartridge{Name: name, State: "unknown", Place: places[name]})
	}
	delete(pools, "")
	for _, name := range slices.Sorted(maps.Keys(pools)) {
		p := pools[name]
		p.Name = name
		if w := s.writers[name]; w != nil {
			p.Commits = len(w.queue)
			p.IsStuck = w.isStuck.Load()
		}
		st.Pools = append(st.Pools, p)
	}
	for _, r := range s.readers {
		st.Recalls += len(r.wants)
	}
	return st
}

// Objects returns the objects of a cartridge in their order.
func (s *Server) Objects(name string, fn func(catalog.Entry)) error {
	c, err := s.known(name)
	if err != nil {
		return err
	}
	for e, err := range s.catalog.On(c.Pool, name) {
		if err != nil {
			return err
		}
		if e.Exists() {
			fn(e)
		}
	}
	return nil
}
