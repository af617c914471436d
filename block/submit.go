// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

// Submitter is a [Device] that lets a caller submit an operation on an io_uring of its own. Neither
// method blocks.
//
// A device that wraps another one implements it only if it applies all rules of its Do.
type Submitter interface {
	// BeginOp returns the descriptor on which the caller performs op at once. The kernel takes
	// the operation without blocking. If ok is false, op has to go through Do.
	BeginOp(op *Op) (fd int, ok bool)
	// EndOp follows a successful BeginOp when the kernel has completed op, and op.Err is set. Close
	// waits for it.
	EndOp(op *Op)
}

// BeginOp is [Submitter.BeginOp] for any device.
func BeginOp(d Device, op *Op) (fd int, ok bool) {
	if s, ok := d.(Submitter); ok {
		return s.BeginOp(op)
	}
	return 0, false
}

// EndOp follows a successful [BeginOp].
func EndOp(d Device, op *Op) { d.(Submitter).EndOp(op) }

// BeginOp implements [Submitter]. The descriptor is the one that has the file's locks. So they last
// until the operation is complete, also if the process is killed.
func (f *File) BeginOp(op *Op) (fd int, ok bool) {
	if !f.how.nowait || !f.mu.TryRLock() {
		return 0, false
	}
	if f.check(op) != nil {
		f.mu.RUnlock()
		return 0, false
	}
	return f.fd, true
}

// EndOp implements [Submitter].
func (f *File) EndOp(*Op) { f.mu.RUnlock() }

// BeginOp implements [Submitter] for operations that touch no dirty block, and write no logged one.
func (w *Writeback) BeginOp(op *Op) (fd int, ok bool) {
	if w.Overlaps([]Op{*op}) || w.IsLogged(*op) {
		return 0, false
	}
	return BeginOp(w.Device, op)
}

// EndOp implements [Submitter].
func (w *Writeback) EndOp(op *Op) {
	if hasWritten(*op) {
		w.ExpectWrites()
	}
	w.ahead.forget(*op)
	EndOp(w.Device, op)
}
