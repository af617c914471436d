// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"time"

	"scoutfs/block"
	"scoutfs/format"
)

// JointCommitter is a [Service] whose server may run in this process, on the same open metadata
// device. See doc/reference/protocol.md#joint-commits.
type JointCommitter interface {
	// CommitJointly is w.WriteFlush and CommitLogTrees with one flush less. It commits only if
	// ready reports that the file data is durable. If ok is false both calls are still to be made.
	CommitJointly(lt format.LogTrees, w *block.Writer, ready func() bool) (ok bool)
}

// The commits of all other mounts wait for a joint commit, so it has to be short.
const (
	jointBlocks = 64                    // most dirty metadata blocks
	jointWait   = 25 * time.Millisecond // longest wait for the data device
)

// dataFlush is a flush of the data device in the background.
type dataFlush struct {
	done chan struct{}
	err  error         // valid once done is closed
	took time.Duration // valid once done is closed

	awaited time.Duration // how long the commit has waited for nothing else
}

func startFlush(d block.Device) *dataFlush {
	f := &dataFlush{done: make(chan struct{})}
	go func() {
		defer close(f.done)
		start := time.Now()
		f.err = d.Flush()
		f.took = time.Since(start)
	}()
	return f
}

// ready reports whether the flush succeeds within jointWait.
func (f *dataFlush) ready() bool {
	defer f.countWait(time.Now())
	timer := time.NewTimer(jointWait)
	defer timer.Stop()
	select {
	case <-f.done:
		return f.err == nil
	case <-timer.C:
		return false
	}
}

func (f *dataFlush) wait() {
	defer f.countWait(time.Now())
	<-f.done
}

func (f *dataFlush) countWait(start time.Time) { f.awaited += time.Since(start) }

// writeDevices makes metadata and file data durable, at the same time, in a joint commit if it can.
func (e *Engine) writeDevices(a *attempt, w *block.Writer) (meta, data error) {
	f := startFlush(e.o.Data)
	if s, ok := e.o.Service.(JointCommitter); ok && !e.skipJoint && w.DirtyBlocks() <= jointBlocks {
		a.committed = s.CommitJointly(a.lt, w, f.ready)
	}
	if !a.committed {
		meta = w.WriteFlush()
	}
	f.wait()
	a.dataWait += f.awaited
	e.skipJoint = !a.committed && (meta != nil || f.err != nil || f.took >= jointWait)
	return meta, f.err
}
