// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import (
	"fmt"
	"strconv"
	"strings"
)

// DamageName is the xattr that has the [Damage] of a file.
const DamageName = "scoutfs.hide.archive.damaged.online"

// KeyPrefix starts the xattrs in which the archiver's state directory has the keys of encrypted
// destinations. Only a caller with CAP_SYS_ADMIN can read them.
const KeyPrefix = "scoutfs.hide.archive.key."

// Damage says that the online data of a file is wrong. The archiver sets it, and mounts keep it up
// to date while the file changes. See doc/reference/semantics.md#known-damage.
type Damage struct {
	Version  uint64 // the data version in which the damage was found; 0 if there is none
	Replaced uint64 // the bytes from the start of the file that were written again since
	// NeedsDecision says that wrong bytes may lie where no checksum or copy can show them.
	NeedsDecision bool
	// IsLost says that the data was lost with its device, so that no part of it is worth keeping.
	// The text has it only while the other two fields are zero.
	IsLost bool
}

const lostWord = "lost"

// ParseDamage decodes the value of the xattr.
func ParseDamage(value string) (d Damage) {
	version, rest, _ := strings.Cut(value, " ")
	replaced, rest, _ := strings.Cut(rest, " ")
	d.Version, _ = strconv.ParseUint(version, 10, 64)
	d.Replaced, _ = strconv.ParseUint(replaced, 10, 64)
	d.NeedsDecision = rest != ""
	d.IsLost = replaced == lostWord
	return d
}

// String returns the value of the xattr.
func (d Damage) String() string {
	switch {
	case d.NeedsDecision:
		return fmt.Sprintf("%d %d undecided", d.Version, d.Replaced)
	case d.Replaced > 0:
		return fmt.Sprintf("%d %d", d.Version, d.Replaced)
	case d.IsLost:
		return fmt.Sprintf("%d %s", d.Version, lostWord)
	}
	return strconv.FormatUint(d.Version, 10)
}
