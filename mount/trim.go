// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"errors"
	"syscall"
	"time"

	"scoutfs/block"
	"scoutfs/cluster/messages"
	"scoutfs/cluster/server"
	"scoutfs/format"
)

var (
	_ messages.TrimDevice = (*block.File)(nil)
	_ messages.TrimDevice = (*fencedDevice)(nil)
)

// Trim implements [messages.TrimDevice] for the server, which checks its own lease. The mount's
// check would wait for a replaced server to stop, and then let the discard pass. A discard that
// hangs makes the device count as stalled, but one that fails does not.
func (g *fencedDevice) Trim(off, n int64) error {
	d, ok := g.Device.(messages.TrimDevice)
	switch {
	case g.shut.Load():
		return block.ErrShut
	case !ok:
		return syscall.EOPNOTSUPP
	}
	g.discards.Begin(true)
	err := d.Trim(off, n)
	g.discards.End(true, nil)
	g.keeper.NoteError(err)
	return err
}

// sparseMeta returns nil unless the metadata device is a file with holes. A file that has all its
// space keeps it, so that no commit can find the host's disk full.
func (d *devices) sparseMeta() server.SparseFile {
	f, ok := d.metaFile.(*block.File)
	if !ok || !f.IsSparse() {
		return nil
	}
	return sparseFile{d.meta, f}
}

// sparseFile makes holes only while its device is not shut off.
type sparseFile struct {
	messages.TrimDevice
	file *block.File
}

func (f sparseFile) NextData(off int64) (start, end int64, err error) { return f.file.NextData(off) }

// trim is [volume.Options].Trim.
func (m *Mount) trim(ctx context.Context, r messages.TrimRange) (uint64, error) {
	began := time.Now()
	bytes, err := messages.RunTrim(ctx, r, func(ctx context.Context, req []byte) ([]byte, error) {
		resp, err := m.client.Load().Call(ctx, format.CmdTrim, req)
		if errors.Is(err, syscall.EOPNOTSUPP) {
			m.log.Warn("fstrim is refused because the leader's program cannot discard: upgrade the leader's mount; " +
				"scoutfs quorum-status names it")
		}
		return resp, err
	})
	if err == nil {
		m.log.Info("fstrim has discarded free space", "bytes", bytes, "took", time.Since(began).Round(time.Millisecond))
	}
	return bytes, err
}
