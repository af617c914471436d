// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"encoding/binary"
	"testing"
)

func TestNegotiateSyncfs(t *testing.T) {
	le := binary.LittleEndian
	for _, c := range []struct {
		mode           SyncMode
		minor, offered uint32
		asks, direct   bool
	}{
		{RelaySync, 47, initSyncfs, true, true},
		{BlockSync, 47, initSyncfs, true, true},
		{NoSync, 47, initSyncfs, false, false},
		{RelaySync, 46, initSyncfs >> 1, false, false},
		{BlockSync, 45, 0, false, true},
		{BlockSync, 44, 0, false, false},
	} {
		request, reply, s := make([]byte, inHeaderSize+64), make([]byte, 64), syncState{mode: c.mode}
		le.PutUint32(request[inHeaderSize+4:], c.minor)
		le.PutUint32(request[inHeaderSize+16:], c.offered)
		s.negotiate(request, reply)
		flags := uint64(le.Uint32(reply[32:]))<<32 | uint64(le.Uint32(reply[12:]))
		if (flags == 1<<44|1<<30) != c.asks || !c.asks && flags != 0 || s.direct.Load() != c.direct {
			t.Errorf("%+v: flags %#x, direct %v", c, flags, s.direct.Load())
		}
	}
}
