// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import "scoutfs/format"

// GetVersion is [Volume.Getattr] for a caller that passes the data version on to a program.
func (v *Volume) GetVersion(c *Caller, ino format.Ino) (Attr, error) {
	return v.Getattr(c, ino)
}
