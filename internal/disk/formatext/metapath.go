// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package formatext

import "scoutfs/format"

// MetaPath is the number of META_PATH. Its argument receives the path of the metadata device, and
// the call returns its length. See doc/reference/interfaces.md#meta_path.
const MetaPath format.IoctlNr = 0x9000e883
