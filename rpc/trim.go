// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc

import (
	"syscall"

	"scoutfs/format"
)

// offerTrim records whether the server has TRIM. If not, those requests fail with EOPNOTSUPP
// without being sent, since the server would close the connection.
func (s *session) offerTrim(offered bool) {
	var refused []*message
	s.mu.Lock()
	s.noTrim = !offered
	for k, m := range s.pending {
		if k.cmd == format.CmdTrim && !offered {
			delete(s.pending, k)
			m.unlink()
			refused = append(refused, m)
		}
	}
	s.mu.Unlock()
	fail(refused, syscall.EOPNOTSUPP)
}
