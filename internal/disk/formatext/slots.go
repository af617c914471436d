// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package formatext

import "scoutfs/format"

// A mount sends CmdChangeSlots only to a server whose greeting has NetGreetingSlots.
const (
	CmdChangeSlots   format.NetCmd = 131
	NetGreetingSlots               = 64
)
