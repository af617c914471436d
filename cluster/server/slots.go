// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/cluster/messages"
	"scoutfs/cluster/server/membership"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
	"scoutfs/quorum"
	"scoutfs/quorum/slotchange"
)

// This file changes the quorum slots. See doc/reference/protocol.md#changing-the-slots.

const (
	slotPatience = 5 * time.Second // how long a change waits for mounts that reconnect or leave
	slotPoll     = 100 * time.Millisecond
)

// checkSlots fails if an earlier leader has changed the slots since this one was elected. The
// search for earlier leaders may then have missed a slot.
func (s *Server) checkSlots() error {
	if s.o.AcceptSlots != nil && s.Super().Quorum != s.o.Super.Quorum {
		return fmt.Errorf("server: %w", quorum.ErrReconfigured)
	}
	return nil
}

func (s *Server) handleChangeSlots(ctx context.Context, _ format.Rid, _ uint64, req []byte, reply func([]byte, error)) {
	r, err := slotchange.DecodeRequest(req)
	if err != nil || s.o.AcceptSlots == nil {
		reply(nil, syscall.EINVAL)
		return
	}
	select {
	case s.slotTurn <- struct{}{}:
		defer func() { <-s.slotTurn }()
	case <-ctx.Done():
		return
	}
	err = s.changeSlots(r)
	var obstacle *slotchange.Obstacle
	if s.ctx.Err() == nil && (err == nil || errors.As(err, &obstacle)) {
		reply(slotchange.EncodeResult(&s.Super().Quorum, obstacle), nil)
		return
	}
	reply(nil, cmp.Or(err, errStopped))
}

// changeSlots makes steps until the volume has the wanted table. The survey after the last step
// only spreads the news.
func (s *Server) changeSlots(r slotchange.Request) error {
	for stepped := time.Now(); ; {
		mounts, cluster, err := s.surveySlots()
		if cluster.Slots == r.Slots {
			return nil
		}
		if err == nil {
			err = s.stepSlots(r, mounts, &cluster)
		}
		if err == nil {
			stepped = time.Now()
			continue
		}
		if !errors.Is(err, syscall.EAGAIN) || time.Since(stepped) >= slotPatience {
			return err
		}
		if !syncs.Sleep(s.ctx, slotPoll) {
			return errStopped
		}
	}
}

// surveySlots has all listed mounts read the table. It fails unless all of them confirm that.
func (s *Server) surveySlots() (mounts messages.Mounts, c slotchange.Cluster, err error) {
	s.store.Lock()
	mounts = maps.Clone(s.mounted)
	s.store.Unlock()
	table := &s.Super().Quorum
	c.Slots = slotchange.TableOf(table)
	responses := s.askAboutSlots(mounts)
	for _, rid := range slices.Sorted(maps.Keys(mounts)) {
		resp, responded := responses[rid]
		a, follows := slotchange.ParseAnswer(resp)
		switch {
		case responded && !follows:
			return nil, c, slotchange.Obstaclef(syscall.EOPNOTSUPP, "%s runs the original or a release before 0.4, "+
				"which cannot follow a change of the slots: upgrade or unmount it", messages.NameMount(mounts, rid))
		case !responded || a.Version != table.Version:
			err = slotchange.Obstaclef(syscall.EAGAIN, "%s does not answer, or cannot read the slots: it has to "+
				"return or be fenced first (see scoutfs health)", messages.NameMount(mounts, rid))
		}
		c.Mounted |= a.Slot
		if a.Votes && s.members.state(rid) != membership.Unresponsive {
			c.Voting |= a.Slot
		}
		if s.members.leaving(rid) {
			c.Leaving |= a.Slot
		}
	}
	return mounts, c, err
}

// askAboutSlots returns the responses that arrive in time.
func (s *Server) askAboutSlots(mounts messages.Mounts) map[format.Rid][16]uint64 {
	type response struct {
		rid format.Rid
		format.NetOpenInoMap
	}
	arrived := make(chan response, len(mounts))
	for rid := range mounts {
		s.passInfoRequest(slotchange.Question(rid), func(r format.NetOpenInoMap, _ error) {
			arrived <- response{rid, r}
		})
	}
	ctx, cancel := context.WithTimeout(s.ctx, slotPatience)
	defer cancel()
	responses := make(map[format.Rid][16]uint64)
	for range mounts {
		select {
		case r := <-arrived:
			if !r.IsAbsent() {
				responses[r.rid] = r.Bits
			}
		case <-ctx.Done():
		}
	}
	return responses
}

// stepSlots adds or removes one slot, if the volume still has exactly the mounts of the survey.
func (s *Server) stepSlots(r slotchange.Request, mounts messages.Mounts, c *slotchange.Cluster) error {
	slot, obstacle := c.Next(r)
	if obstacle != nil {
		return obstacle
	}
	have := s.Super()
	next := *have
	next.Quorum.Version++
	next.Quorum.Slots[slot] = format.Inet{}
	adds := !c.Slots[slot].IsValid()
	if adds {
		next.Quorum.Slots[slot] = format.InetOf(r.Slots[slot])
		if err := s.clearSlot(slot); err != nil {
			return err
		}
	}
	// Until the commit is durable, the members that stay must be enough for both tables.
	s.members.setVotes(max(votesNeeded(have), votesNeeded(&next)))
	begun := false
	err := s.store.Update(s.ctx, func(h *store.Hold) error {
		if !s.hasExactlyLocked(mounts) {
			return slotchange.Obstaclef(syscall.EAGAIN, "mounts come and go: try again when they have finished")
		}
		s.o.AcceptSlots(have.Quorum, next.Quorum)
		h.Super().Quorum = next.Quorum
		begun = true
		return nil
	})
	if err != nil && begun { // only the next server can tell which table the device has
		s.fail(fmt.Errorf("server: change quorum slot %d: %w", slot, err))
		return err
	}
	s.members.setVotes(votesNeeded(s.Super()))
	if err == nil {
		s.o.AcceptSlots(next.Quorum, next.Quorum)
		s.o.Log.Info("changed the quorum slots", "version", next.Quorum.Version, "slot", slot, "added", adds)
	}
	return err
}

// hasExactlyLocked reports whether no mount has joined or was let go. The server's own mount must
// be there too, or its slot would look vacant.
func (s *Server) hasExactlyLocked(mounts messages.Mounts) bool {
	for rid := range mounts {
		if !s.knows(rid) {
			return false
		}
	}
	_, hasOwn := mounts[s.o.Rid]
	return hasOwn && maps.Equal(mounts, s.mounted)
}

// clearSlot empties the block of a slot that the table lacks. It may be damaged, or have terms from
// before an offline change that would hide this leader from the next one.
func (s *Server) clearSlot(slot int) error {
	old, err := quorum.ReadSlot(s.o.Meta, s.o.Super.Hdr.Fsid, slot)
	if damaged := new(format.CorruptError); err != nil && !errors.As(err, &damaged) {
		return err
	}
	qb := format.QuorumBlock{WriteNr: old.WriteNr + 1, Hdr: format.BlockHeader{
		Magic: format.MagicQuorum, Fsid: s.o.Super.Hdr.Fsid, Seq: 1, Blkno: format.QuorumBlkno + format.Blkno(slot),
	}}
	qb.Events[format.QuorumElect].WriteNr = old.Events[format.QuorumElect].WriteNr // see durable.Supers.Elections
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	clear(buf)
	copy(buf, format.Bytes(&qb))
	format.SetChecksum(buf)
	if err := s.store.MayWrite(); err != nil {
		s.fail(err)
		return err
	}
	off := int64(qb.Hdr.Blkno) << format.SmallShift
	return block.WriteFlushAt(s.o.Meta, buf, off)
}
