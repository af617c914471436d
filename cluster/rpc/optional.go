// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc

import (
	"syscall"

	"scoutfs/format"
)

// flagOf returns the flag by which a server offers a command, or 0 if calls need not check that.
func flagOf(cmd format.NetCmd) uint64 {
	switch cmd {
	case format.CmdTrim:
		return format.NetGreetingTrim
	case format.CmdChangeSlots:
		return format.NetGreetingSlots
	case format.CmdIntents:
		return format.NetGreetingIntents
	}
	return 0
}

// offer records the flags of the peer's greeting. The peer would close the connection at a command
// that they lack. So such requests fail with EOPNOTSUPP without being sent. Such responses are
// dropped: they are for a program that an older one has replaced.
func (s *session) offer(flags uint64) {
	var refused []*message
	s.mu.Lock()
	s.lacks = ^flags
	for k, m := range s.pending {
		if flagOf(k.cmd)&s.lacks != 0 {
			delete(s.pending, k)
			m.unlink()
			refused = append(refused, m)
		}
	}
	s.dropResponsesLocked(func(m *message) bool { return flagOf(m.hdr.Cmd)&s.lacks != 0 })
	s.mu.Unlock()
	fail(refused, syscall.EOPNOTSUPP)
}
