// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"regexp"
	"strings"

	"scoutfs/block"
	"scoutfs/tests/rig/testvolume"
)

// foreignOddity matches what the checker tolerates only because the original writes it.
var foreignOddity = regexp.MustCompile(`oddity: rule (8|29|33|40): `)

// checkForOriginal checks what the original assumes of the files of an unmounted volume.
func (v *volume) checkForOriginal() {
	var devices [2]block.Device
	for i, path := range []string{v.meta, v.data} {
		dev, err := block.Open(path, block.OpenOptions{ReadOnly: true, NoRing: true})
		if !noError(v.t, "open", err) {
			return
		}
		defer dev.Close()
		devices[i] = dev
	}
	if v.mayHaveLostWrites(devices[0]) {
		devices[1] = nil
	}
	noError(v.t, "the original would misread the volume", testvolume.FitsOriginal(devices[0], devices[1]))
}

var lostWrites = regexp.MustCompile(`mount is reclaimed|forced unmount|request failed with EIO`)

// mayHaveLostWrites reports whether a mount has died, or a call has failed on a device.
func (v *volume) mayHaveLostWrites(meta block.Device) bool {
	log := v.log()
	for _, peer := range v.peers {
		log += peer.log()
	}
	super, err := block.ReadSuper(meta)
	mounts := strings.Count(log, "msg=mounted ")
	return err != nil || super.MountedClients.Height != 0 || lostWrites.MatchString(log) ||
		mounts == 0 || mounts != strings.Count(log, "msg=unmounted ")
}
