// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package devices

import (
	"fmt"

	"scoutfs/block/farspare"
	"scoutfs/format"
)

// findNewer plans the repair of a valid super block if a spare proves it to be outdated.
func (f *finder) findNewer(p *SuperPlan, old *format.Super) {
	newer := farspare.Newer(f.dev, f.dataDev, old)
	if newer == nil {
		return
	}
	p.doubtsData = true
	if len(farspare.FindRoots(f.dev, newer).Reused) > 0 {
		p.meta = new(*old)
		p.meta.Seq = newer.Seq + margin // no spare may stay ahead of the new super block
		p.meta.NextIno = max(old.NextIno, newer.NextIno)
		p.Steps = append(p.Steps, "keep the outdated super block of the metadata device")
		p.Risk = "the blocks of its newer spare were reused: the changes between the two are lost, " +
			"and files may have the data of newer ones"
		return
	}
	p.meta = newer
	// The stamp may have gone back too, and would make the device look stale.
	p.erasesStamp = f.far != nil && f.far.Super == *newer
	p.Steps = append(p.Steps, fmt.Sprintf("replace the outdated super block of the metadata device, which has the "+
		"sequence number %d, by its spare with %d, and %s", old.Seq, newer.Seq, slotsText(newer)))
	near, _ := f.state.Lead(old)
	elections, known := f.state.Elections(old.Hdr.Fsid)
	if near == nil || near.Super != *newer || !known || elections > near.Elections {
		p.Risk = "if the original or a release up to 0.3 has mounted the volume with the outdated super block, " +
			"its changes would be lost, and files may get the data of other ones"
	}
}
