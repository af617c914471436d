// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package repair

import (
	"fmt"

	"scoutfs/offline/check"
	"scoutfs/quorum/clusterkey"
)

// advices say how to handle findings that no tool can repair without a guess, by rule of
// doc/reference/format.md#check-rules.
var advices = []struct {
	first, last int // a range of rule numbers
	text        string
}{
	{1, 1, "the supers of the two devices do not fit together: see that META and DATA are of one volume and in " +
		"this order; " +
		"if only their format versions differ, run change-format-version again; " +
		"if DATA is the right device for sure, " +
		"but its super block is lost, add --yes --data-super"},
	{2, 2, "a device is smaller than the volume: rescan it if the volume has grown, otherwise give it its old size " +
		"back before anything is written"},
	{3, 3, "the root of a tree is impossible: run scoutfs check --salvage; if that leaves the finding or refuses " +
		"the super block, restore the volume from its archive or from images"},
	{4, 4, "a later release has set volume options that this program does not know: use that release"},
	{5, 5, "the quorum slots need different addresses of one family: " +
		"give the volume other slots with change-quorum-config"},
	{6, 20, "metadata is damaged: run scoutfs check --salvage; do not write to the volume before that, " +
		"since space may be given out twice"},
	{21, 21, "data blocks have two owners, so the files that are named may have wrong contents: copy them to another " +
		"file system; where both owners are files, remove only one, and write nothing else; " +
		"then unmount, and run scoutfs check --salvage; after the next mount, run scoutfs archive scrub"},
	{23, 23, "nothing to do: the next mount takes over log trees that lost theirs"},
	{22, 24, "changes that were not merged yet are damaged: run scoutfs check --salvage"},
	{25, 34, "the inodes that are named are damaged: copy what can be read of them, " +
		"then run scoutfs check --salvage"},
	{35, 37, "an index or a total does not fit the xattrs: run scoutfs check --salvage"},
	{38, 38, "a quota rule is damaged: run scoutfs check --salvage, which drops it, then add it again"},
	{39, 39,
		"next_ino or the format version do not fit the inodes: do not create files here, copy them to a new volume"},
	{40, 40, "searches for xattrs may miss files: run scoutfs check --salvage"},
}

const keyAdvice = "a block of the cluster key is damaged: write a new key with scoutfs cluster-key rotate " +
	"--offline META"

// Other slots are no remedy: the block may record a mount, so the offline commands refuse the
// volume.
const unreadableSlotAdvice = "the metadata device cannot read a quorum block: check the path to the device; " +
	"if a sector is bad, stop all mounts, copy the device to an empty one with ddrescue, " +
	"run scoutfs check --repair on the copy, and use only the copy from then on"

// Advice returns an advice for each kind of finding that the plan does not repair. Known oddities
// need none.
func Advice(r *check.Report) (lines []string) {
	given := map[string]bool{}
	for _, f := range r.Findings {
		if f.Repairable || f.Severity == check.Oddity || f.Severity == check.Leak {
			continue
		}
		for _, a := range advices {
			if f.Rule < a.first || f.Rule > a.last {
				continue
			}
			if f.Structure == clusterkey.Structure {
				a.text = keyAdvice
			} else if f.Rule == 5 && f.Block != 0 {
				a.text = unreadableSlotAdvice
			}
			if !given[a.text] {
				given[a.text] = true
				lines = append(lines, fmt.Sprintf("rule %d: %s", f.Rule, a.text))
			}
			break
		}
	}
	return append(lines, r.Plan.Kept...)
}
