// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"scoutfs/btree"
	"scoutfs/cluster/lock"
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server/membership"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
	"scoutfs/txn"
)

// DropMerge forgets the log merge that runs, of which nothing was handed out, so
// that the next one takes its log trees too.
func (s *Server) DropMerge(ctx context.Context) error {
	return s.store.Update(ctx, func(h *store.Hold) error {
		for {
			var from format.Key
			it, err := btree.Next(s.cache, &s.store.Super().LogMerge, &from, nil)
			if errors.Is(err, btree.ErrNotFound) {
				return nil
			}
			if err != nil {
				return err
			}
			key := it.Key
			if err := h.Delete(&s.store.Super().LogMerge, &key); err != nil {
				return err
			}
		}
	})
}

// Lose drops a mount's connection as if its time to reconnect had passed.
func (s *Server) Lose(rid format.Rid) {
	s.disconnect(rid)
	s.requestFence(rid, netip.MustParseAddrPort("127.0.0.1:1"))
}

// HasSession reports whether package rpc still keeps the session of a mount.
func (s *Server) HasSession(rid format.Rid) bool {
	return slices.ContainsFunc(s.net().Clients(), func(c rpc.ClientInfo) bool { return c.Rid == rid })
}

// StartMerge begins a log merge of the log trees that are final.
func (s *Server) StartMerge(ctx context.Context) error {
	return s.store.Update(ctx, s.merge.start)
}

// AddLogTrees adds a final log tree for each rid, as a mount that has left leaves
// it behind, with what items returns and a bloom block that fill makes.
func (s *Server) AddLogTrees(
	ctx context.Context, rids []format.Rid, items func(seq uint64) []btree.Item, fill func([]byte),
) error {
	return s.store.Update(ctx, func(h *store.Hold) error {
		for _, rid := range rids {
			seq := s.store.NextSeq()
			list, i := items(seq), 0
			lt := format.LogTrees{
				Rid: rid, Nr: 1, GetTransSeq: seq, CommitTransSeq: seq, MaxItemSeq: seq,
				Flags: format.LogTreesFinalized,
			}
			_, err := h.PutItems(&lt.ItemRoot, func() (*btree.Item, bool) {
				i++
				return &list[min(i, len(list))-1], i <= len(list)
			})
			if err != nil {
				return err
			}
			blkno, err := h.AllocBlock()
			if err != nil {
				return err
			}
			b := h.Writer.New(blkno, txn.BloomKind)
			fill(b.Bytes())
			lt.BloomRef = b.Ref()
			b.Release()
			lt.FinalizeSeq = s.store.NextSeq()
			key := format.KeyLogTrees(rid, lt.Nr)
			if err := h.Insert(&s.store.Super().LogsRoot, &key, format.Bytes(&lt)); err != nil {
				return err
			}
		}
		return nil
	})
}

// PutFS puts items in fs_root, as many as a commit has room for.
func (s *Server) PutFS(ctx context.Context, next func() (*btree.Item, bool)) error {
	return s.store.Update(ctx, func(h *store.Hold) error {
		_, err := h.PutItems(&s.store.Super().FSRoot, next)
		return err
	})
}

// LackMeta begins a mount's request for metadata blocks, which takes none of them.
func (s *Server) LackMeta(ctx context.Context, rid format.Rid) error {
	_, err := s.space.beginRequest(ctx, rid, true)
	return err
}

// requestFence has a mount fenced whose connection is gone for good.
func (s *Server) requestFence(rid format.Rid, addr netip.AddrPort) {
	s.linkChanged(rid, addr, false)
	s.carryOut(s.members.event(func(t *membership.Table) []membership.Action { return t.Lost(rid, false) }))
}

// LockStats returns what the lock service has done.
func (s *Server) LockStats() lock.ServerStats {
	s.locks.mu.Lock()
	defer s.locks.mu.Unlock()
	return s.locks.state.Stats()
}
