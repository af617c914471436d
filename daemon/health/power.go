// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"time"

	"scoutfs/fence/proof"
	"scoutfs/mount"
)

// powerOnWait is the time within which a fence daemon switches a host on, or records why not.
const powerOnWait = 3 * time.Minute

var whyOff = map[string]string{
	proof.PowerKeptOff: "stays off, since it keeps failing: find the cause, then switch it on",
	proof.PowerFailed:  "its switch has failed to switch it on: read the log of scoutfs-fenced, and switch it on",
	proof.PowerDue:     "no fence daemon has switched it on: check scoutfs-fenced, and switch it on",
	proof.PowerFoundOff: "stays off, since it was off already and may be suspended: " +
		"discard any saved memory of the machine, then start it",
}

func hostStaysOff(f *Facts, found report) {
	off := f.Vitals.HostsOff
	named := make(map[string]bool)
	for _, e := range slices.Backward(off) {
		host := e.Host.String()
		isBack := slices.ContainsFunc(f.Vitals.Mounts,
			func(p mount.Peer) bool { return p.Answers && p.Address == host })
		if !isBack && !named[host] && (e.Power != proof.PowerDue || time.Since(e.Time) > powerOnWait) {
			named[host] = true
			found.about(host)(f.command("fence --history -p"), "host %s was fenced, and %s", host, whyOff[e.Power])
		}
	}
}
