// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package stamp

import (
	"context"
	"slices"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/format"
)

// AcceptOption is the mount option with which an administrator accepts a stale device.
const AcceptOption = "accept_stale_device"

// moments is how far apart two copies of a mounted volume may be taken, in seconds.
const moments = 15

type verdict uint8

const (
	together  verdict = iota // the devices belong together, or the stamps cannot tell
	near                     // copies of a volume that was being changed, taken moments apart
	staleData                // the data device lacks changes
	staleMeta
)

// Reading has the stamps of both devices at one moment.
type Reading struct {
	pair  *Pair
	meta  Stamp
	data  dataSide
	valid bool // otherwise nothing can be told
}

// Read reads the stamps, also while a leader writes them. A block that cannot be read or is damaged
// is no reason to refuse a volume: such a reading accepts the pair.
func (p *Pair) Read() *Reading {
	r := &Reading{pair: p}
	for range 10 {
		var err error
		if r.meta, err = p.readMeta(); err != nil {
			return r
		}
		if r.data, err = p.readData(); err != nil {
			return r
		}
		again, err := p.readMeta()
		if err != nil {
			return r
		}
		if again == r.meta {
			r.valid = !r.data.damaged[r.meta.Slot%format.QuorumSlots]
			break
		}
	}
	return r
}

// verdict judges the pair. metaSeq is the seq of the metadata device's super block.
func (r *Reading) verdict(metaSeq uint64) verdict {
	m, d := &r.meta, &r.data.newest
	switch {
	case !r.valid, m.State == d.State:
		return together
	case d.Parent == m.State && d.Beat == d.State.Changed && d.Beat != 0: // the leader stopped between the devices
		return together
	case m.Beat == 0 && metaSeq >= d.MetaSeq: // the start of the metadata device was overwritten
		return together
	case m.Beat != 0 && r.data.seq > m.DataSeq && r.data.seq != d.DataSeq: // the data device is newly prepared
		return together
	}
	older, newer, stale := d, m, staleData
	if d.State.Changed > m.State.Changed {
		older, newer, stale = m, d, staleMeta
	}
	related := older.State.Branch == newer.State.Branch || older.State.Branch == newer.ParentBranch
	apart := max(newer.Time-older.Time, older.Time-newer.Time)
	// If just one device is the very one that the leader had, the two were not copied together.
	mixed := (r.pair.Paths[0] == newer.Paths[0]) != (r.pair.Paths[1] == newer.Paths[1])
	if related && apart <= moments && !older.Closed && !newer.Closed && !mixed {
		return near
	}
	return stale
}

// Check returns a *[block.DeviceError] if one device is a stale copy. super is that of the metadata
// device. With accept it only refuses a pair of which one device is in use without the other.
// warning is empty if the devices fit exactly. Check takes some seconds if the stamps of one device
// lag.
func (r *Reading) Check(super *format.Super, accept bool) (warning string, err error) {
	if err := r.Stale(super); err != nil && !accept {
		return "", err
	}
	if err := r.checkLag(); err != nil {
		return "", err
	}
	switch r.verdict(super.Seq) {
	case near:
		warning = "the devices were copied moments apart while the volume was being changed: " +
			"check the files that were written at that time"
	case staleData, staleMeta:
		warning = "one device is a stale copy, which " + AcceptOption + " accepts: check the contents of all files " +
			"that were written since that copy, as scoutfs archive scrub does, and do not use the option again"
	}
	return warning, nil
}

// Stale is [Reading.Check] for devices that are not in use. It does not wait.
func (r *Reading) Stale(super *format.Super) error {
	meta, data := r.pair.Meta.Name(), r.pair.Data.Name()
	switch r.verdict(super.Seq) {
	case staleData:
		return block.Refuse(syscall.EINVAL, "data device %s is a stale copy (%s) beside metadata device %s (%s), "+
			"so files would have wrong contents: name the volume's current data device, or accept the damage with "+
			"one mount with -o %s", data, r.data.newest.age(), meta, r.meta.age(), AcceptOption)
	case staleMeta:
		return block.Refuse(syscall.EINVAL, "metadata device %s is a stale copy (%s) beside data device %s (%s), "+
			"so files would be missing or have wrong contents: name the volume's current metadata device, or accept "+
			"the damage with one mount with -o %s", meta, r.meta.age(), data, r.data.newest.age(), AcceptOption)
	}
	return nil
}

func (s *Stamp) age() string {
	if s.Beat == 0 {
		return "no mount is recorded"
	}
	return "last mounted " + time.Unix(s.Time, 0).UTC().Format("2006-01-02 15:04:05 UTC")
}

// follows reports whether the writer of an earlier stamp has completed a stamp since.
func (s *Stamp) follows(earlier *Stamp) bool {
	return s.Rid == earlier.Rid && s.Term == earlier.Term && s.Beat >= earlier.Beat+2
}

const (
	stampWait = 3 * Interval // how long to wait for stamps of a leader that may be alive
	watchPoll = Interval / 10
	joinPoll  = time.Millisecond // the first pause, which doubles up to watchPoll
)

// checkLag fails if a leader stamps one device and not the other. A mount with such a pair must not
// even vote, since it might be elected.
func (r *Reading) checkLag() error {
	m, d := &r.meta, &r.data.newest
	if lags := m.Beat > d.Beat && !m.Closed || d.Beat > m.Beat+1 && !d.Closed; !r.valid || !lags {
		return nil
	}
	for end := time.Now().Add(stampWait); time.Now().Before(end); {
		time.Sleep(watchPoll)
		now := r.pair.Read()
		switch metaRests, dataRests := now.meta == *m, now.data.newest == *d; {
		case !now.valid, !metaRests && !dataRests:
			return nil
		case dataRests && now.meta.follows(m):
			return notInUse("data", r.pair.Data, r.pair.Meta)
		case metaRests && now.data.newest.follows(d):
			return notInUse("metadata", r.pair.Meta, r.pair.Data)
		}
	}
	return nil
}

func notInUse(what string, stale, live block.Device) error {
	return block.Refuse(syscall.EINVAL, "%s device %s is a stale copy: the volume on %s is mounted with another "+
		"%[1]s device; name that device, or unmount the volume everywhere to use the copy", what, stale.Name(),
		live.Name())
}

// Confirm is for a mount that has greeted a leader which writes stamps. It waits for a stamp that
// is newer than the reading, and fails if the data device lacks it. That finds even a copy of a
// moment ago. A leader that cannot stamp for some seconds is no reason to refuse the pair.
func (r *Reading) Confirm(ctx context.Context) error {
	target := r.meta.Beat + 1
	if r.data.newest.Beat == target { // a copy can have the stamp that was under way
		target++
	}
	end := time.Now().Add(stampWait)
	for pause := joinPoll; r.valid && time.Now().Before(end); pause = min(2*pause, watchPoll) {
		if m, err := r.pair.readMeta(); err == nil && m.Beat >= target {
			return r.confirm(&m)
		}
		if !syncs.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
	return nil
}

func (r *Reading) confirm(m *Stamp) error {
	side, err := r.pair.readData()
	d := &side.newest
	switch {
	case err != nil, slices.Contains(side.damaged[:], true):
	case d.Rid == m.Rid && d.Beat >= m.Beat:
	case d.Term > m.Term && *d != r.data.newest: // the next leader has begun
	default:
		return notInUse("data", r.pair.Data, r.pair.Meta)
	}
	return nil
}
