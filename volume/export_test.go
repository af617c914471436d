// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import "scoutfs/format"

// OverwriteInPlace switches the relocation off for the next writes to a file.
func (v *Volume) OverwriteInPlace(ino format.Ino) { v.versions.create(ino, v.engine.Seq()) }

// IgnoreChecksums makes the mount change a file as release 0.5 does, until it loses the lock.
func (v *Volume) IgnoreChecksums(ino format.Ino) {
	v.versions.withoutSums.add(ino)
	v.versions.withoutDamage.add(ino)
	v.versions.withoutWatches.add(ino)
}
