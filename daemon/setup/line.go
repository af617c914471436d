// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package setup

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"scoutfs/mount/mountstate"

	"scoutfs/client/rundir"
	"scoutfs/daemon"
	"scoutfs/daemon/fstab"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/quorum/slotaddr"
)

// wanted returns the line that fstab should have. old is the one that it has, or nil.
func (h *Host) wanted(v Volume, tab *fstab.Table, old *fstab.Entry) (*fstab.Entry, error) {
	given, err := mount.SplitOptions(v.Options)
	switch {
	case err != nil:
		return nil, err
	case old == nil:
		if err := h.checkUnused(v, tab); err != nil {
			return nil, err
		}
	case given == nil && old.IsOurs:
		e := *h.updated(old)
		for _, option := range h.patienceFor(v, e.Options) {
			others, checksum, _ := strings.CutLast(e.Options, ",")
			e.Options = others + "," + option + "," + checksum
		}
		return &e, nil
	case !old.IsOurs:
		for _, o := range given {
			if !strings.Contains(","+old.Options+",", ","+o+",") {
				return nil, refuse("line %d of %s was written or edited by hand, and lacks %s: add the option there, "+
					"or leave it out here", old.Nr, tab.Path, o)
			}
		}
		if h.patienceFor(v, old.Options) != nil {
			return nil, refuse("line %d of %s was written or edited by hand, and a slow failover of multipath would "+
				"have this host fenced: add %s there", old.Nr, tab.Path, multipathPatience)
		}
		return old, nil
	}
	return h.newEntry(v, given)
}

// earlierWaits matches the options by which release 0.4 has made systemd wait. That release wrote
// the options of the administrator after them.
var earlierWaits = regexp.MustCompile(`^(metadev_path=(?:"[^"]*"|[^,]*)(?:,` + daemon.AutoSlot +
	`|,_netdev|,nofail)*)(,x-systemd.mount-timeout=10min)?,x-systemd.requires(?:-mounts-for)?=[^,]*(.*)`)

// updated returns a line of setup with the options that this release gives it.
func (h *Host) updated(old *fstab.Entry) *fstab.Entry {
	m := earlierWaits.FindStringSubmatch(old.Options)
	if m == nil {
		return old
	}
	options := []string{m[1]}
	if m[2] != "" {
		options = append(options, fstab.NoMountLimit)
	}
	e := *old
	e.Options = strings.Join(append(options, h.waitOptions(e.Meta(), e.Source)...), ",") + m[3]
	return &e
}

// checkUnused refuses devices that fstab has elsewhere, and files that the mount would hide.
func (h *Host) checkUnused(v Volume, tab *fstab.Table) error {
	for _, e := range tab.Entries {
		for _, device := range []string{v.Meta, v.Data} {
			if h.sameDevice(e.Source, device) || h.sameDevice(e.Meta(), device) {
				return refuse("line %d of %s uses %s for %s: name that directory, or remove that mount first",
					e.Nr, tab.Path, device, e.Dir)
			}
		}
	}
	if h.mountOn(v.Dir) != nil {
		return nil
	}
	files, err := os.ReadDir(v.Dir)
	if len(files) > 0 {
		return refuse("the mount would hide the files in %s: choose an empty or new directory", v.Dir)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (h *Host) newEntry(v Volume, given []string) (*fstab.Entry, error) {
	for _, name := range []string{"metadev_path", "remount", "accept_stale_device", "x-systemd.automount"} {
		if _, found := fstab.Option(v.Options, name); found {
			return nil, refuse("setup does not take the option %s: leave it out", name)
		}
	}
	meta, err := h.stableName(v.Meta)
	if err != nil {
		return nil, err
	}
	data, err := h.stableName(v.Data)
	if err != nil {
		return nil, err
	}
	if strings.ContainsFunc(meta+data+v.Dir+v.Options, unicode.IsControl) || strings.Contains(meta, `"`) {
		return nil, refuse("fstab cannot take control characters, or a quote in the name of META: use other names")
	}
	options := []string{"metadev_path=" + meta}
	if strings.Contains(meta, ",") {
		options[0] = `metadev_path="` + meta + `"`
	}
	for _, usual := range []string{daemon.AutoSlot, "_netdev", "nofail", fstab.NoMountLimit} {
		name, _, _ := strings.Cut(usual, "=")
		if _, found := fstab.Option(v.Options, name); !found {
			options = append(options, usual)
		}
	}
	options = slices.Concat(options, h.waitOptions(meta, data), given, h.patienceFor(v, v.Options))
	return &fstab.Entry{Source: data, Dir: v.Dir, Kind: "scoutfs", Options: strings.Join(options, ",")}, nil
}

// describe checks the options of a line, and prints the slot and the ports that follow from them.
func (h *Host) describe(e *fstab.Entry, slots *format.QuorumConfig) error {
	o, isAuto, err := daemon.ParseOptions(e.Options)
	if err != nil {
		return err
	}
	own, ownErr := slotaddr.Own(slots)
	if isAuto && ownErr != nil {
		return ownErr
	}
	if isAuto {
		o.QuorumSlot = own
	}
	if o.QuorumSlot == mountstate.NoSlot {
		h.say("this host has no quorum slot, so its mount does not vote")
	} else if addr := slots.Slots[o.QuorumSlot].AddrPort(); addr.IsValid() {
		h.say("this host has quorum slot %d, at %s", o.QuorumSlot, addr)
		h.say("open port %d, TCP and UDP, to all hosts that mount the volume", addr.Port())
	} else {
		return refuse("the volume has no quorum slot %d: use %s", o.QuorumSlot, daemon.AutoSlot)
	}
	if r, process, err := rundir.Dir(h.root + mountstate.DefaultRunDir).Find(fstab.RealDir(e.Dir)); err == nil {
		process.Close()
		if now, err := rundir.ReadStatus[int](r.StatusTree() + "/mount_options/quorum_slot_nr"); err == nil {
			r.Options.QuorumSlot = *now
		}
		if r.Options.QuorumSlot != o.QuorumSlot {
			h.say("warning: the running mount does not match that: unmount %s, and run the command again", e.Dir)
		}
	}
	if ownErr == nil && own != o.QuorumSlot {
		h.say("warning: that does not fit the addresses of this host: check them, or use %s", daemon.AutoSlot)
	}
	if _, port, err := net.SplitHostPort(o.MetricsAddr); err == nil {
		h.say("open port %s, TCP, to Prometheus", port)
	}
	for nr := range slots.Slots {
		if addr := slots.Slots[nr].AddrPort(); addr.IsValid() && nr != o.QuorumSlot {
			h.say("let this host reach %s, TCP and UDP", addr)
		}
	}
	return nil
}
