// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"strings"
)

// reservationFaulty reports what keeps the disks of a reserved volume from fencing, or this mount
// from writing.
func reservationFaulty(f *Facts, found report) {
	r := f.Vitals.Reservation
	if r == nil {
		return
	}
	if r.PathRefused {
		found("multipath -ll", "a device refuses writes on a path that has not registered the key of this mount: "+
			"mount again, which registers all paths")
	}
	if r.MultipathWarning != "" {
		found("multipathd show config", "%s", r.MultipathWarning)
	}
	if !r.Enforced {
		found(f.onDevices("reserve"), "%s has no reservation, so the disks cannot fence a lost host: "+
			"unmount on all hosts, and reserve the volume again", strings.Join(r.Unreserved, " and "))
		return
	}
	for _, p := range f.Vitals.Mounts {
		if !r.Covers(p.Rid) {
			found.about(p.Rid)(f.command("mounts -p"),
				"mount %s on %s has not registered a key, so the disks cannot fence it: "+
					"mount it again with this version", p.Rid, cmp.Or(p.Host, p.Address))
		}
	}
}
