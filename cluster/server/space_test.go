// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

// takeMeta allocates metadata blocks, up to most and as far as the transaction can
// still be committed.
func (m *mount) takeMeta(most int) (taken []format.Blkno) {
	m.t.Helper()
	for len(taken) < most {
		if avail, _ := m.pair.Room(); avail < 40 {
			break
		}
		b, err := m.pair.AllocBlock()
		must(m.t, err)
		taken = append(taken, b)
	}
	return taken
}

// freeMeta frees as many of the blocks as the transaction has room for and
// returns the others.
func (m *mount) freeMeta(blocks []format.Blkno) []format.Blkno {
	m.t.Helper()
	for len(blocks) > 0 {
		if _, freed := m.pair.Room(); freed < 40 {
			break
		}
		must(m.t, m.pair.FreeBlock(blocks[0]))
		blocks = blocks[1:]
	}
	return blocks
}

// TestMetadataLow fills a volume up to the reserve and makes sure that it counts
// as low then and not before, whichever of the two trees has the blocks, and that
// it does no more when they are free again.
func TestMetadataLow(t *testing.T) {
	const (
		reserved = 34681
		lists    = 3 * format.AllocListNr // of the server and the mount; their blocks are free too
		batch    = 3000
	)
	v := newVolumeOf(t, 1, 90000, 1<<20)
	m := v.mount(v.start(), 7, 0, nil)
	var taken []format.Blkno
	low := func() bool { return m.lt.MetaAvail.Flags&format.AllocFlagLow != 0 }
	for must(t, m.open(t.Context())); !low(); must(t, m.open(t.Context())) {
		taken = append(taken, m.takeMeta(batch)...)
		must(t, m.write(1, 0))
		must(t, m.commit(t.Context(), 1))
	}
	st, err := m.l.Statfs(t.Context())
	must(t, err)
	if st.FreeMeta > reserved+lists || st.FreeMeta < reserved {
		t.Errorf("low with %d free blocks, %d reserved", st.FreeMeta, reserved)
	}
	for len(taken) > 0 {
		taken = m.freeMeta(taken)
		must(t, m.commit(t.Context(), 1))
		must(t, m.open(t.Context()))
	}
	must(t, m.commit(t.Context(), 1))
	must(t, m.open(t.Context()))
	if low() {
		t.Error("low after all was freed")
	}
	v.audit()
}

// TestProperty41_FreedMetadataComesBack lets a mount write all of its blocks anew in every
// transaction, where there are hardly more: what it frees must come back, and the
// server must keep what its own commits need.
func TestProperty41_FreedMetadataComesBack(t *testing.T) {
	for _, c := range []struct {
		blocks int64
		uses   int
	}{{9000, 1500}, {30000, format.AllocListNr}} {
		t.Run(fmt.Sprint(c.blocks), func(t *testing.T) {
			v := newVolumeOf(t, 1, c.blocks, 1<<20)
			m := v.mount(v.start(), 7, 0, nil)
			var taken []format.Blkno
			for range testenv.Bulk(200) {
				must(t, m.open(t.Context()))
				old := taken
				taken = m.takeMeta(c.uses)
				if left := m.freeMeta(old); len(left) > 0 {
					t.Fatalf("no room to free %d blocks", len(left))
				}
				must(t, m.commit(t.Context(), 1))
			}
			must(t, m.open(t.Context()))
			m.freeMeta(taken)
			must(t, m.commit(t.Context(), 1))
			v.audit()
		})
	}
}

// TestMountAfterCrash leaves nearly all free blocks to a mount that dies. The next
// one must get them, and not hear that the volume is full.
func TestMountAfterCrash(t *testing.T) {
	v := newVolumeOf(t, 1, 6000, 1<<20)
	s := v.start()
	m := v.mount(s, 7, 0, nil)
	must(t, m.open(t.Context()))
	s.Stop()
	m = v.mount(v.start(allDead), 8, 0, nil)
	err := m.open(t.Context())
	for errors.Is(err, syscall.ENOMEM) { // what mounts do with every other error
		err = m.open(t.Context())
	}
	must(t, err)
	must(t, m.commit(t.Context(), 1))
	v.audit()
}

// TestFillFreed has both lists of freed blocks filled. The server goes on, and empties them.
func TestFillFreed(t *testing.T) {
	v := newVolumeOf(t, 1, 60000, dataBlocks)
	fill, most := true, uint64(0)
	s := v.start(func(o *server.Options) {
		o.FillFreed = func() (now bool) { now, fill = fill, false; return now }
		o.Check = func() error { // before each super block
			l := v.readSuper().ServerMetaFreed
			most = max(most, min(l[0].TotalNr, l[1].TotalNr))
			return nil
		}
	})
	m := v.mount(s, 7, 0, nil)
	for range 5 {
		must(t, m.open(t.Context()))
		must(t, m.write(10, 100))
		must(t, m.commit(t.Context(), 1))
	}
	s.Stop()
	if most < format.AllocListNr {
		t.Errorf("at most %d blocks were in both lists", most)
	}
	if sup, _ := v.audit(); max(sup.ServerMetaFreed[0].TotalNr, sup.ServerMetaFreed[1].TotalNr) >= format.AllocListNr {
		t.Errorf("freed blocks are not used: %+v", sup.ServerMetaFreed)
	}
}
