// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package devices

import (
	"slices"
	"sync"

	"scoutfs/block"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/txn"
)

// Replay commits the intent records of a volume whose mounts are all dead, as its next server
// would. It does nothing unless the super blocks fit together and have the mark.
func Replay(meta, data block.Device) ([]server.Replayed, error) {
	if !isMarked(meta, data) {
		return nil, nil
	}
	v, err := server.OpenOffline(meta)
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return v.Replay(data, txn.Replay)
}

func isMarked(meta, data block.Device) bool {
	super, _, err := block.ReadSupers(meta, data)
	return err == nil && super.Marks != 0
}

// PreviewReplay is [Replay] in memory. It returns the metadata device as that would leave it.
func PreviewReplay(meta, data block.Device) (block.Device, []server.Replayed, error) {
	if !isMarked(meta, data) {
		return meta, nil, nil
	}
	after := newPreview(meta)
	list, err := Replay(after, newPreview(data))
	return after, list, err
}

// preview is a device whose writes stay in memory.
type preview struct {
	block.Device

	mu      sync.RWMutex
	written map[int64][]byte // blocks of 4 KiB by their offsets; guarded by mu
}

func newPreview(d block.Device) *preview {
	return &preview{Device: d, written: make(map[int64][]byte)}
}

// Do implements [block.Device].
func (p *preview) Do(ops []block.Op) (first error) {
	for i := range ops {
		if ops[i].Write {
			ops[i].Err = p.write(&ops[i])
		} else {
			p.read(ops[i : i+1])
		}
		if first == nil {
			first = ops[i].Err
		}
	}
	return first
}

func (p *preview) write(op *block.Op) error {
	if err := block.CheckOp(op, p.Size()); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for at := 0; at < len(op.Buf); at += format.SmallSize {
		p.written[op.Off+int64(at)] = slices.Clone(op.Buf[at:][:format.SmallSize])
	}
	return nil
}

func (p *preview) read(one []block.Op) {
	_ = p.Device.Do(one) // the operation keeps its error
	op := &one[0]
	p.mu.RLock()
	defer p.mu.RUnlock()
	for at := 0; at < len(op.Buf); at += format.SmallSize {
		copy(op.Buf[at:], p.written[op.Off+int64(at)])
	}
}

// Flush implements [block.Device].
func (p *preview) Flush() error { return nil }
