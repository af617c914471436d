// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quorum_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/quorum"
)

// putSuper writes the super block of a volume that has the slots of super.
func (d *memDev) putSuper(super *format.Super) {
	s := *super
	s.Hdr = format.BlockHeader{Magic: format.MagicSuper, Fsid: fsid, Blkno: format.SuperBlkno}
	s.Flags, s.TotalMetaBlocks, s.TotalDataBlocks = format.SuperFlagMeta, format.MinMetaBlocks, format.MinDataBlocks
	buf := make([]byte, format.SmallSize)
	copy(buf, format.Bytes(&s))
	format.SetChecksum(buf)
	d.mu.Lock()
	defer d.mu.Unlock()
	copy(d.data[int(format.SuperBlkno)<<format.SmallShift:], buf)
}

// changes are what an offline tool may have done to a volume whose member began in the
// same moment, or was thought to be dead.
var changes = map[string]func(s *format.Super){
	"slots":          func(s *format.Super) { s.Quorum.Version++ },
	"format version": func(s *format.Super) { s.FmtVers = 2 },
}

// TestReconfigured: a leader with old slots may not write the super block, and its member
// does not stand for election again.
func TestReconfigured(t *testing.T) {
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dev, super, h := newDev(t), testSuper(1), newHub()
				super.FmtVers = 1
				dev.putSuper(super)
				m := startMember(t, dev, super, h, 0, 7)
				leaderOf(t, m)
				time.Sleep(100 * time.Millisecond)
				l := quorum.Leader{Slot: 0, Term: 1, Rid: 7}
				if err := quorum.MayWrite(t.Context(), dev, super, l); err != nil {
					t.Fatal(err)
				}
				next := *super
				change(&next)
				dev.putSuper(&next)
				if err := quorum.MayWrite(t.Context(), dev, super, l); !errors.Is(err, quorum.ErrReconfigured) {
					t.Errorf("MayWrite = %v", err)
				}
				m.srv.Stop() // as a server does that may not write
				<-m.Done()
				if err := m.Close(); !errors.Is(err, quorum.ErrReconfigured) {
					t.Errorf("Close = %v", err)
				}
				qb, err := quorum.ReadSlot(dev, fsid, 0)
				if err != nil || qb.InUse() || qb.Events[format.QuorumElect].Term != 1 {
					t.Errorf("block %+v, %v", qb, err)
				}
			})
		})
	}
}

// lateMount is a mount that has missed the news of a change.
type lateMount struct {
	known, stored format.QuorumConfig
}

func (s *lateMount) TakeSlots() format.QuorumConfig { return s.known }

func (s *lateMount) ReadSlots() error {
	s.known = s.stored
	return nil
}

// TestMissedChange: a member that could win alone by its table finds at its election that it needs
// a second vote, and gets that from a slot that it has not known.
func TestMissedChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dev, old, next, h := newDev(t), testSuper(2), testSuper(3), newHub()
		old.FmtVers = 1
		next.FmtVers = 1
		next.Quorum.Version++
		dev.putSuper(next)
		late := startMember(t, dev, old, h, 0, 7, func(o *quorum.Options) {
			o.Slots = &lateMount{old.Quorum, next.Quorum}
		})
		time.Sleep(time.Minute)
		if late.IsLeader() {
			t.Error("the member leads with its old slots")
		}
		added := startMember(t, dev, next, h, 2, 8)
		leaderOf(t, late, added)
		if err := errors.Join(late.Close(), added.Close()); err != nil {
			t.Error(err)
		}
	})
}
