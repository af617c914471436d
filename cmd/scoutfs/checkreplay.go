// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"slices"

	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/cluster/server"
	"scoutfs/offline/check"
	"scoutfs/offline/devices"
)

// logTreesRule is the rule of the format that intent records belong to.
const logTreesRule = 22

var errStaleRecords = errors.New("the intent records of dead mounts cannot be replayed beside a stale device: " +
	"give the current devices, or mount once with accept_stale_device")

// replayed returns the metadata device with the intent records of dead mounts, and findings for
// those that cannot be replayed. The replay is made in memory unless the command may write.
func (v *checkedVolume) replayed() (meta block.Device, findings []check.Finding) {
	var list []server.Replayed
	var err error
	note := "records: mount %s has died with %s, which the next mount replays, and this check includes"
	if v.mayReplay {
		meta, note = v.meta, "repair: mount %s has died with %s, which are now committed"
		list, err = devices.Replay(v.meta, v.data)
	} else {
		meta, list, err = devices.PreviewReplay(v.meta, v.data)
	}
	fail := func(structure, message string) {
		findings = append(findings,
			check.Finding{Rule: logTreesRule, Severity: check.Error, Structure: structure, Message: message})
	}
	for _, r := range list {
		rid := text.Hex16(r.Rid)
		if r.Records > 0 {
			v.noteOnce(fmt.Sprintf(note, rid, text.Counted(r.Records, "intent record", "intent records")))
		}
		if r.Lost > 0 {
			fail("intent log "+rid, fmt.Sprintf("a record is damaged, so it and the %d behind it are lost: "+
				"they have what the mount has synced in its last second", r.Lost))
		}
		if r.Err != nil {
			fail("intent log "+rid, cannotReplay(r.Err))
		}
	}
	if err != nil {
		fail("intent logs", cannotReplay(err))
	}
	return meta, findings
}

func cannotReplay(err error) string {
	return fmt.Sprintf("%v: no mount can start, and a salvage drops what was synced in the last second", err)
}

// noteOnce prints a line, although a command may check the volume several times.
func (v *checkedVolume) noteOnce(line string) {
	if !slices.Contains(v.noted, line) {
		v.noted = append(v.noted, line)
		fmt.Fprintln(v.notes, text.SafeLine(line))
	}
}
