// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package proof

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"scoutfs/base/text"
	"scoutfs/format"
)

// The history of fences is on the metadata device, so that all hosts and all later leaders have the
// same one. No server takes it for a proof. See doc/design/fencing.md#the-history.

// HistoryBlkno and the next block have the same entries, so that a torn write loses none.
const HistoryBlkno format.Blkno = 5

// HistoryFile is the status file with the events as JSON. A write adds to them.
const HistoryFile = "fence_history.json"

// Event is the fence of one mount, or what one process knows of it. Its JSON is output of the
// command fence, so its field names must not change.
type Event struct {
	Time time.Time  `json:"time"`
	Rid  string     `json:"rid"`
	Host netip.Addr `json:"host"`
	By   netip.Addr `json:"by"`
	Why  string     `json:"why"`
	How  string     `json:"how"`

	Power   string    `json:"power,omitempty"`
	Level   uint8     `json:"level,omitempty"`   // the level of the table that has switched the host off
	PowerOn time.Time `json:"power_on,omitzero"` // the time of the first attempt to switch the host on
	Closed  bool      `json:"closed,omitempty"`  // the host is back, or is not expected any more

	// Awaited says that a server could still ask for this fence. It is not stored.
	Awaited bool `json:"awaited,omitempty"`
}

// The values of Why that no request has, of How, and of Power. See
// doc/guide/fencing.md#see-past-fences.
const (
	WhyStalled = "device_stalled"

	HowAnnounced   = "announced"
	HowExited      = "exited"
	HowAgent       = "agent"
	HowConfirmed   = "confirmed"
	HowSSH         = "ssh"
	HowKilled      = "killed"
	HowReservation = "reservation"
	HowPower       = "power_off"

	PowerFoundOff = "found_off"
	PowerDue      = "due"
	PowerFailed   = "failed"
	PowerKeptOff  = "kept_off"
	PowerOn       = "on"
)

// The device has the indexes into these lists. Of two reports on a mount the later word counts, so
// reports may be repeated and arrive in any order.
var (
	whys = []string{"", "client_recovery", "client_reconnect", "quorum_block_leader", WhyStalled}
	hows = []string{
		"", HowAnnounced, HowExited, HowAgent, HowConfirmed, HowSSH, HowKilled, HowReservation, HowPower,
	}
	powers = []string{"", PowerFoundOff, PowerDue, PowerFailed, PowerKeptOff, PowerOn}
)

// IsOff reports whether the host is still off, although its table wants it on.
func (e Event) IsOff() bool { return e.Power != "" && e.Power != PowerOn && !e.Closed }

// Mount is the rid as a number, or 0.
func (e Event) Mount() format.Rid {
	rid, _ := strconv.ParseUint(e.Rid, 16, 64)
	return format.Rid(rid)
}

// stored is an event on the device.
type stored struct {
	Rid                    format.Rid
	Time, PowerOn          int64 // milliseconds since 1970, or 0
	Host, By               [16]byte
	Why, How, Power, Level uint8
	Closed                 bool
	_                      [3]byte
}

func (s *stored) merge(e Event) {
	index := func(words []string, word string) uint8 { return uint8(max(slices.Index(words, word), 0)) }
	// A slot keeps the rid of a mount that was fenced long ago, and an agent names that one too.
	isOfUnknownMount := e.How != "" && !e.Host.IsValid()
	if isOfUnknownMount && e.Time.Sub(time.UnixMilli(s.Time)) > time.Minute {
		return
	}
	if how := index(hows, e.How); how > s.How {
		s.How = how
		s.By = e.By.As16()
	}
	s.Time = cmp.Or(s.Time, max(e.Time.UnixMilli(), 0))
	s.PowerOn = cmp.Or(s.PowerOn, max(e.PowerOn.UnixMilli(), 0))
	s.Why = max(s.Why, index(whys, e.Why))
	s.Power = max(s.Power, index(powers, e.Power))
	s.Level = max(s.Level, e.Level)
	s.Closed = s.Closed || e.Closed
}

func (s stored) event() Event {
	word := func(words []string, i uint8) string {
		if int(i) >= len(words) {
			return ""
		}
		return words[i]
	}
	e := Event{
		Time: time.UnixMilli(s.Time), Rid: text.Hex16(s.Rid), Host: addrOf(s.Host), By: addrOf(s.By),
		Why: word(whys, s.Why), How: word(hows, s.How), Power: word(powers, s.Power), Level: s.Level, Closed: s.Closed,
	}
	if s.PowerOn != 0 {
		e.PowerOn = time.UnixMilli(s.PowerOn)
	}
	return e
}

func (b Blocks) readHistory() ([]stored, error) {
	_, list, err := read[stored](b, HistoryBlkno)
	if list != nil {
		return list, nil
	}
	_, list, spareErr := read[stored](b, HistoryBlkno+1)
	if list != nil {
		return list, nil
	}
	return nil, cmp.Or(err, spareErr)
}

// History returns the last fences, the oldest first.
func (b Blocks) History() ([]Event, error) {
	list, err := b.readHistory()
	events := make([]Event, len(list))
	for i, s := range list {
		events[i] = s.event()
	}
	return events, err
}

// AddHistory durably merges events into the history. Only an event with a Host makes a new entry.
// Like [Blocks.AddDead] it looks again after a pause.
func (b Blocks) AddHistory(events ...Event) error {
	for try := range addTries {
		old, err := b.readHistory()
		if err != nil {
			return err
		}
		list := merged(slices.Clone(old), events)
		// The first try always writes, since an earlier call may have failed before its flush.
		if len(list) == 0 || try > 0 && slices.Equal(list, old) {
			return nil
		}
		for i := range format.Blkno(2) {
			if err := write(b, HistoryBlkno+i, 1, list); err != nil {
				return err
			}
		}
		time.Sleep(settleTime)
	}
	return errOverwritten
}

// PowerWindow is the time for which it counts that a host was switched on.
const PowerWindow = 24 * time.Hour

func merged(list []stored, events []Event) []stored {
	// A daemon that keeps crashing must not push out what is known of the power of other hosts.
	isSpent := func(s stored) bool { return !s.event().IsOff() && time.Since(s.event().PowerOn) > PowerWindow }
	for _, e := range events {
		i := slices.IndexFunc(list, func(s stored) bool { return s.Rid == e.Mount() })
		if i < 0 && e.Host.IsValid() {
			if len(list) == capacity[stored]() {
				oldest := max(slices.IndexFunc(list, isSpent), 0)
				list = slices.Delete(list, oldest, oldest+1)
			}
			i = len(list)
			list = append(list, stored{Rid: e.Mount(), Host: e.Host.As16()})
		}
		if i >= 0 {
			list[i].merge(e)
		}
	}
	return list
}
