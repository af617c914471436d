// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package formatext

import "scoutfs/format"

// CmdChangeSlots asks the server for other quorum slots.
const CmdChangeSlots format.NetCmd = 131

// NetGreetingSlots is in the greeting of a server that has [CmdChangeSlots].
const NetGreetingSlots = 64
