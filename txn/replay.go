// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"encoding/binary"
	"fmt"
	"slices"

	"scoutfs/alloc"
	"scoutfs/block"
	"scoutfs/format"
)

// Replay does for a dead mount what a commit would have done after its last record. If there are
// records, it makes their blocks durable and changes lt, which the caller has to commit. Until then
// Replay may be interrupted and repeated, since it writes no block of the log or of the last
// commit. lost counts the records that cannot be replayed because an earlier one is damaged.
func Replay(c *block.Cache, data block.Device, lt *format.LogTrees) (records, lost int, err error) {
	if lt.GetTransSeq <= lt.CommitTransSeq || lt.MetaAvail.FirstNr < leastForLog {
		return 0, 0, nil
	}
	files := block.NewWriteback(data)
	defer files.Discard()
	e := newEngine(Options{Cache: c, Data: files})
	defer e.discard()
	if err := e.space.install(lt); err != nil {
		return 0, 0, err
	}
	e.space.keepLog()
	blocks, err := e.space.logBlocks()
	if err != nil {
		return 0, 0, fmt.Errorf("txn: find the intent log: %w", err)
	}
	buf := block.AlignedBuf(format.IntentLogSize)
	defer block.FreeBuf(buf)
	list, lost, err := readLog(c.Device(), blocks, buf, format.FirstIntent(lt))
	if err != nil || len(list) == 0 {
		return 0, lost, err
	}
	next, err := e.replay(list, files)
	if err != nil {
		return 0, lost, fmt.Errorf("txn: replay %d intent records: %w", len(list), err)
	}
	*lt = next
	return len(list), lost, nil
}

// readLog returns the records up to the first place that has none. A record is written only when
// those before it are durable, so any further one proves damage.
func readLog(
	meta block.Device, blocks []format.Blkno, log []byte, place format.IntentPlace,
) (list []format.Intent, lost int, _ error) {
	ops := appendLogOps(nil, blocks, 0, log, false)
	_ = meta.Do(ops) // only the blocks that may have a record must be readable
	for _, op := range ops {
		if op.Err != nil {
			clear(op.Buf)
		}
	}
	for int(place.Off) < len(log) {
		r, size, ok := format.ParseIntent(log, place)
		first, last := int(place.Off)/format.IntentBlockSize, (int(place.Off)+size-1)/format.IntentBlockSize
		for _, op := range ops[first : last+1] {
			if op.Err != nil {
				return nil, 0, fmt.Errorf("txn: read the intent log: %w", op.Err)
			}
		}
		if !ok {
			break
		}
		list = append(list, r)
		place.Off += uint32(size)
	}
	for ; int(place.Off) < len(log); place.Off += format.SmallSize {
		_, _, ok := format.ParseIntent(log, place)
		if ok {
			lost++
		}
	}
	return list, lost, nil
}

// replay makes the changes of the records in the engine's transaction, and runs the steps of a
// commit that need no server.
func (e *Engine) replay(list []format.Intent, files *block.Writeback) (format.LogTrees, error) {
	var a attempt
	s := &e.space
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range list {
		if err := e.applyLocked(list[i].Changes); err != nil {
			return a.lt, err
		}
	}
	for _, step := range steps[:localSteps] {
		if err := step.do(e, &a); err != nil {
			return a.lt, fmt.Errorf("%s: %w", step.name, err)
		}
	}
	if len(s.frees) > 0 || len(s.srch) > 0 {
		return a.lt, alloc.ErrNoSpace
	}
	if err := writeData(files, list); err != nil {
		return a.lt, err
	}
	return a.lt, s.tree.Writer.WriteFlush()
}

// writeData writes the data of the records that follow the last flush of the data device.
func writeData(files *block.Writeback, list []format.Intent) error {
	for i, r := range slices.Backward(list) {
		if r.Flags&format.IntentFlushed != 0 {
			list = list[i:]
			break
		}
	}
	for _, r := range list {
		for i, blkno := range r.Blknos {
			buf := r.Data[i*format.SmallSize:][:format.SmallSize]
			op := block.Op{Write: true, Off: int64(blkno) << format.SmallShift, Buf: buf}
			if err := files.Buffer([]block.Op{op}); err != nil {
				return err
			}
		}
	}
	return files.Flush()
}

func (e *Engine) applyLocked(changes []byte) error {
	s, le := &e.space, binary.LittleEndian
	for len(changes) > 0 {
		kind, body, rest, ok := format.CutChange(changes)
		if !ok {
			return &format.CorruptError{Device: e.o.Cache.Device().Name(), Reason: "a record has an unknown change"}
		}
		changes = rest
		switch kind {
		case format.ChangeItem:
			e.applyItem(opForce, body)
		case format.ChangeDeletion:
			e.applyItem(opDeleteForce, body)
		case format.ChangeDelta:
			e.applyItem(opDelta, body)
		case format.ChangeAlloc:
			if err := s.data.Claim(&s.tree, format.Blkno(le.Uint64(body)), le.Uint64(body[8:])); err != nil {
				return err
			}
		case format.ChangeFree:
			s.frees = append(s.frees, extent{format.Blkno(le.Uint64(body)), le.Uint64(body[8:])})
		case format.ChangeInodes:
			s.inodes += int64(le.Uint64(body))
		case format.ChangeSrch:
			entry, _ := format.Load[format.SrchEntry](body)
			s.srch = append(s.srch, entry)
		case format.ChangeBloom:
			key, _ := format.Load[format.Key](body)
			e.blooms = append(e.blooms, key)
		}
	}
	return nil
}

func (e *Engine) applyItem(o op, body []byte) {
	key, _ := format.Load[format.Key](body)
	body = body[format.Size[format.Key]():]
	it := item{key: packKey(&key), seq: binary.LittleEndian.Uint64(body), val: body[8:]}
	e.cache.changeBlindly(o, &it, pkeyMin, pkeyMax, new(undoLog))
}

// discard frees the memory of an engine that was never opened.
func (e *Engine) discard() {
	e.cancel()
	e.space.pair.Close()
	e.space.tree.Writer.Discard()
	e.cache.clean()
	e.cache.drop(pkeyMin, pkeyMax)
}
