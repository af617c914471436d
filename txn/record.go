// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"errors"
	"time"

	"scoutfs/block"
	"scoutfs/format"
)

const (
	// recordLife is the time from the first record of a transaction to its commit.
	recordLife = time.Second
	// replayShare is how many metadata blocks a replay may need beyond those of the commit. It
	// takes each extent out of the tree by itself, where the mount has taken large pieces.
	replayShare = 256
)

// recorder writes the records of the open transaction. Only Open and commitLoop use it, so no
// record is written during a commit.
type recorder struct {
	data    *block.Writeback // nil: the engine writes no records
	refused time.Time        // when the server has last permitted none

	place  format.IntentPlace // of the next record
	blocks []format.Blkno     // of the log; nil until the server has permitted records
	blooms int                // how many of the engine's are in records

	record format.Intent // the last one, for its memory
	ops    []block.Op
}

// errNeedsCommit is the usual reason why there is no record.
var errNeedsCommit = errors.New("txn: only a commit can make the transaction durable")

// record makes all operations that have ended durable. If it does not succeed, only a commit can.
func (e *Engine) record() (ok bool) {
	if e.intents.isWhole() {
		return true
	}
	err := e.tryRecord()
	if err == nil {
		return true
	}
	e.ForgoRecords()
	if err != errNeedsCommit && !e.dead.Load() {
		e.stats.RecordFailed.Add(1) // the commit meets the same device, and reports it
	}
	return false
}

func (e *Engine) tryRecord() error {
	w, r := &e.recorder, &e.recorder.record
	if !e.intents.isOn.Load() || e.short(replayShare) {
		return errNeedsCommit
	}
	if err := e.startLog(); err != nil {
		return err
	}
	changes, epoch, ok := e.intents.take(r.Changes)
	if !ok {
		return errNeedsCommit
	}
	r.Changes = e.appendBlooms(changes)
	// The data is taken after the changes, so it includes all that they refer to.
	r.Blknos, r.Data, ok = w.data.TakeRecent(r.Blknos[:0], r.Data[:0])
	if int(w.place.Off)+r.Size() > format.IntentLogSize {
		return errNeedsCommit
	}
	r.Flags = 0
	if !ok {
		r.Flags = format.IntentFlushed
		if err := w.data.Flush(); err != nil {
			return err
		}
	}
	if err := w.write(e.o.Cache.Device()); err != nil {
		return err
	}
	// A mount that was stopped for long may have been fenced and replayed before its write.
	if err := e.o.Intents.ConfirmRecord(); err != nil {
		return err
	}
	if r.Flags&format.IntentFlushed != 0 {
		w.data.ForgetLogged()
	}
	e.stats.Records.Add(1)
	e.stats.RecordBytes.Add(int64(r.Size()))
	e.noteDurable(epoch)
	return nil
}

// startLog gets the permission for the first record, and finds the blocks of the log.
func (e *Engine) startLog() (err error) {
	w := &e.recorder
	if w.blocks != nil {
		return nil
	}
	if !e.o.Intents.PermitRecords(e.ctx, w.place.Seq) {
		w.refused = time.Now()
		return errNeedsCommit
	}
	w.blocks, err = e.space.logBlocks()
	return err
}

func (e *Engine) appendBlooms(changes []byte) []byte {
	e.bloomMu.Lock()
	defer e.bloomMu.Unlock()
	for i := e.recorder.blooms; i < len(e.blooms); i++ {
		changes = format.AppendChange(changes, format.ChangeBloom, format.Bytes(&e.blooms[i]))
	}
	e.recorder.blooms = len(e.blooms)
	return changes
}

// write appends the record to the log, and flushes that.
func (w *recorder) write(meta block.Device) error {
	r := &w.record
	buf := block.AlignedBuf(r.Size())
	defer block.FreeBuf(buf)
	r.Encode(buf, w.place)
	w.ops = appendLogOps(w.ops[:0], w.blocks, int(w.place.Off), buf, true)
	if err := meta.Do(w.ops); err != nil {
		return err
	}
	if err := meta.Flush(); err != nil {
		return err
	}
	w.place.Off += uint32(len(buf))
	return nil
}

// appendLogOps appends the operations that transfer buf, which stands for a log from an offset on.
func appendLogOps(ops []block.Op, blocks []format.Blkno, at int, buf []byte, write bool) []block.Op {
	for len(buf) > 0 {
		within := at % format.IntentBlockSize
		n := min(len(buf), format.IntentBlockSize-within)
		start := int64(blocks[at/format.IntentBlockSize]) << format.LargeShift
		ops = append(ops, block.Op{Write: write, Off: start + format.SmallSize + int64(within), Buf: buf[:n]})
		at += n
		buf = buf[n:]
	}
	return ops
}
