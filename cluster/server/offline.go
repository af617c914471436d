// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"scoutfs/alloc"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// Offline changes an unmounted volume, for tools: its commits are those of a server, so
// that a power cut leaves all of a change or nothing. The caller makes sure that no mount
// starts meanwhile. It is not safe for concurrent use.
type Offline struct{ store *store.Store }

// OpenOffline reads the volume on a metadata device, which stays the caller's.
func OpenOffline(meta block.Device) (*Offline, error) {
	sup, err := block.ReadSuper(meta)
	if err != nil {
		return nil, err
	}
	st := store.New(store.Options{
		Meta: meta, Cache: block.NewCache(meta, block.CacheOptions{Fsid: sup.Hdr.Fsid}), Fsid: sup.Hdr.Fsid,
		Counters: new(store.Counters), Reserve: func() uint64 { return alloc.MetaReserve(0) },
	})
	if err := st.Load(); err != nil {
		return nil, err
	}
	return &Offline{st}, nil
}

// Commit lets fn change the super and the trees that it refers to, and makes that
// durable in one write of the super. fn should end when t's allocator returns an
// error that matches alloc.ErrAgain, and do the rest in a further commit. After an
// error of fn nothing is written, after any error only Close may be called.
func (o *Offline) Commit(fn func(t *btree.Tx, super *format.Super) error) error {
	return o.store.Commit(func(h *store.Hold) error { return fn(&h.Tx, o.store.Super()) })
}

// NextSeq takes the next sequence number of the volume, which is greater than that of any item.
// The next commit makes it durable.
func (o *Offline) NextSeq() uint64 { return o.store.NextSeq() }

// Replayed is the result of the replay for one mount.
type Replayed struct {
	Rid           format.Rid
	Records, Lost int // see [Replayer]
	Err           error
}

// Replay commits the intent records of all mounts, which must be dead, and returns the mounts that
// have any. It clears the mark unless that has failed for one of them. After an error only Close
// may be called.
func (o *Offline) Replay(data block.Device, replay Replayer) (list []Replayed, _ error) {
	var trees []format.LogTrees
	err := store.WalkLogTrees(o.store.Cache(), &o.store.Super().LogsRoot, func(lt *format.LogTrees) error {
		trees = append(trees, *lt)
		return nil
	})
	if err != nil {
		return nil, err
	}
	hasFailed := false
	for _, lt := range trees {
		r := Replayed{Rid: lt.Rid}
		r.Records, r.Lost, r.Err = replay(o.store.Cache(), data, &lt)
		if r.Records > 0 {
			if err := o.store.Commit(func(h *store.Hold) error { return o.commitFor(h, &lt) }); err != nil {
				return list, err
			}
		}
		if r != (Replayed{Rid: lt.Rid}) {
			list = append(list, r)
		}
		hasFailed = hasFailed || r.Err != nil
	}
	if hasFailed {
		return list, nil
	}
	return list, o.store.Commit(func(h *store.Hold) error {
		h.Super().Marks = 0
		return nil
	})
}

// commitFor ends the open transaction of a dead mount.
func (o *Offline) commitFor(h *store.Hold, lt *format.LogTrees) error {
	if err := h.DirtyLogTrees(lt, true); err != nil {
		return err
	}
	lt.CommitTransSeq = lt.GetTransSeq
	o.store.RaiseSeq(lt.MaxItemSeq)
	return h.StoreLogTrees(lt, nil)
}

// Close drops what was not committed.
func (o *Offline) Close() { o.store.Close() }

// ChangeSuper lets fn change fields of the super block of an unmounted volume, in one write
// and a flush. After an error of fn nothing is written.
func ChangeSuper(meta block.Device, fn func(super *format.Super) error) error {
	sup, err := block.ReadSuper(meta)
	if err != nil {
		return err
	}
	if err := fn(sup); err != nil {
		return err
	}
	sup.Hdr.Seq++
	return block.WriteSuper(meta, sup)
}
