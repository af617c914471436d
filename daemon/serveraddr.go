// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"errors"
	"fmt"
	"strings"

	"scoutfs/mount/mountstate"

	"scoutfs/block"
	"scoutfs/mount"
	"scoutfs/quorum/slotaddr"
)

// parseOptions is [mount.ParseOptions], but its error for server_addr, an option of the original's
// first releases, names the quorum slot that has the address. [AutoSlot] counts as slot 0 until
// the daemon has read the slots.
func parseOptions(ours string) (mountstate.MountOptions, error) {
	o, err := mount.ParseOptions(withSlot(ours, 0))
	var wrong *mount.OptionError
	if !errors.As(err, &wrong) {
		return o, err
	}
	addr, ok := strings.CutPrefix(wrong.Option, "server_addr=")
	if !ok {
		return o, err
	}
	meta := ""
	list, _ := mount.SplitOptions(ours) // the same options were split without an error above
	for _, opt := range list {
		if one, err := mount.ParseOptions(opt); err == nil {
			meta = one.MetadevPath
		}
	}
	if advice, err := slotFor(meta, addr); err == nil {
		wrong.Reason = "the volume stores the addresses of its servers: " + advice
	}
	return o, wrong
}

// slotFor returns the advice for a server's address, from the slots on a metadata device.
func slotFor(meta, addr string) (string, error) {
	dev, err := block.Open(meta, block.OpenOptions{ReadOnly: true, NoRing: true})
	if err != nil {
		return "", err
	}
	defer dev.Close()
	super, err := block.ReadSuper(dev)
	if err != nil {
		return "", err
	}
	if !super.IsMeta() {
		return "", fmt.Errorf("%s is not a metadata device", meta)
	}
	return slotaddr.ForServerAddr(&super.Quorum, addr), nil
}
