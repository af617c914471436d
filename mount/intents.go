// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/txn"
)

// intents is the mount's part in the intent log. See doc/reference/protocol.md#intent-log.
type intents struct{ m *Mount }

func (m *Mount) intentService() txn.IntentService {
	if m.o.NoIntentLog {
		return nil
	}
	return intents{m}
}

// PermitRecords implements [txn.IntentService]. Without a cluster key the answer is known.
func (i intents) PermitRecords(ctx context.Context, seq uint64) bool {
	return i.m.HasClusterKey() && i.m.client.Load().PermitRecords(ctx, seq)
}

// anyMetadata stands for a write that needs a lease.
var anyMetadata = []block.Op{{Write: true, Off: int64(format.FirstMetaBlkno) << format.LargeShift}}

// ConfirmRecord implements [txn.IntentService]. No server replays the records of a mount that may
// still write.
func (i intents) ConfirmRecord() error {
	meta := i.m.dev.meta
	if err := i.m.mayWrite(meta, anyMetadata); err != nil {
		return err
	}
	if meta.shut.Load() || i.m.ctx.Err() != nil {
		return block.ErrShut
	}
	return nil
}

// publish is [volume.Options].Publish.
func (m *Mount) publish(ctx context.Context, isPatient bool) error {
	if !m.HasClusterKey() {
		return nil
	}
	return m.client.Load().Publish(ctx, isPatient)
}
