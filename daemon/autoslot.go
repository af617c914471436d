// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"scoutfs/mount/mountstate"

	"scoutfs/mount"
	"scoutfs/offline/devices"
	"scoutfs/quorum/slotaddr"
)

// AutoSlot is the option by which a mount takes the slot whose address its host has. The daemon
// replaces it, since the next program of an upgrade may know only numbers.
const AutoSlot = "quorum_slot_nr=auto"

func isAutoSlot(option string) bool {
	return strings.EqualFold(strings.ReplaceAll(strings.TrimSpace(option), `"`, ""), AutoSlot)
}

func hasAutoSlot(options string) bool {
	list, _ := mount.SplitOptions(options) // the parser reports the error
	return slices.ContainsFunc(list, isAutoSlot)
}

// withSlot replaces [AutoSlot] in a list of options.
func withSlot(options string, slot int) string {
	list, _ := mount.SplitOptions(options) // the parser reports the error
	i := slices.IndexFunc(list, isAutoSlot)
	if i < 0 {
		return options
	}
	list[i] = fmt.Sprint("quorum_slot_nr=", slot)
	if slot == mountstate.NoSlot {
		list = slices.Delete(list, i, i+1)
	}
	return strings.Join(list, ",")
}

// successorArgs is the mount command for the next program of an upgrade, which must keep the slot
// whatever has happened to the host's addresses.
func (d *Daemon) successorArgs(slot int) []string {
	a := *d.args
	list, _ := mount.SplitOptions(strings.Join(a.Options, ",")) // the mount has accepted them
	list = slices.DeleteFunc(list, func(option string) bool {
		o, _ := mount.WithOptions(mount.DefaultOptions(), strings.TrimSpace(option)) // other layers have options too
		isPlainRoot := strings.EqualFold(strings.TrimSpace(option), plainRootOption)
		return o.QuorumSlot != mountstate.NoSlot || isAutoSlot(option) || isPlainRoot
	})
	a.Options = []string{withSlot(strings.Join(append(list, AutoSlot), ","), slot)}
	return a.commandLine()
}

// findSlot sets the slot with which a mount with [AutoSlot] starts.
func (d *Daemon) findSlot(ctx context.Context) error {
	slots, err := devices.ReadSlots(ctx, d.opts.MetadevPath, d.args.Data)
	if err != nil {
		return err
	}
	d.opts.QuorumSlot, err = slotaddr.Own(slots)
	if err == nil && d.opts.QuorumSlot == mountstate.NoSlot {
		d.log.Info("this host has the address of no quorum slot, so the mount does not vote")
	}
	return err
}
