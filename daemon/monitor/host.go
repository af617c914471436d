// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"cmp"
	"slices"

	"scoutfs/fence/proof"
	"scoutfs/mount"
)

// Host is what the host of a mount knows without the mount's daemon.
type Host struct {
	HasSystemd bool
	Unreadable error // why it is not known which volumes the host mounts at boot

	MountUnit     string // the unit that fstab or a service gives the mount; "" if there is none
	MountsAtBoot  bool
	MissingDevice string // a device of the line in fstab that does not exist
	GivesUp       bool   // the line has a time limit
	BlocksLogins  bool   // the line lacks nofail

	AgentUnit         string // the unit of the archive agent if it is enabled; otherwise ""
	StartsFenceDaemon bool   // the unit of the fence daemon is enabled

	Switches []proof.Switch // what the fence daemon has found out about the power switches
	NFS      NFS
	SMB      SMB
}

func (f *Facts) host() *Host { return cmp.Or(f.Host, &Host{}) }

// mountUnit returns the mount's unit as an argument, or "" unless systemd can mount the volume.
func (f *Facts) mountUnit() string {
	if !f.host().HasSystemd {
		return ""
	}
	return shellQuoted(f.host().MountUnit)
}

// agentCommand returns the command that gives the mount an archive agent.
func (f *Facts) agentCommand() string {
	if unit := f.host().AgentUnit; unit != "" {
		return "systemctl restart " + shellQuoted(unit)
	}
	return f.command("archive run")
}

func notMounted(f *Facts, found report) {
	const planned = "the host should have this volume, but it is not mounted"
	switch unit := f.mountUnit(); {
	case !f.Unmounted:
	case f.WaitsFor != "" && unit != "":
		found("journalctl -b -u "+unit, "the volume is not mounted yet, and the host keeps trying: %s", f.WaitsFor)
	case f.WaitsFor != "":
		found("journalctl -t scoutfs", "the volume is not mounted yet: %s", f.WaitsFor)
	case f.host().MissingDevice != "":
		found("lsblk", planned+", and device %s does not exist: check the storage and the paths to it",
			f.host().MissingDevice)
	case unit != "":
		found("systemctl start --no-block "+unit, planned+": start its unit, whose journal has any error")
	default:
		found("mount "+shellQuoted(f.Dir), planned+": mount it, or give its line in fstab the option noauto")
	}
}

// bootAtRisk reports what works now, and would not work after a boot.
func bootAtRisk(f *Facts, found report) {
	h := f.host()
	if !h.MountsAtBoot || f.Unmounted {
		return
	}
	if h.MissingDevice != "" {
		found("lsblk", "fstab names the device %s, which does not exist, so the next boot cannot mount the volume: "+
			"correct the line, or bring that name back", h.MissingDevice)
	}
	if h.HasSystemd && !h.StartsFenceDaemon && len(f.hostsToFence()) > 0 {
		found("systemctl enable scoutfs-fenced", "the next boot starts no fence daemon: enable its unit")
	}
}

// bootNotices reports what an administrator may have chosen, for example for a cluster manager.
func bootNotices(f *Facts, found report) {
	h := f.host()
	setup := f.onDevices("setup") + " " + shellQuoted(f.Dir)
	isShared := slices.ContainsFunc(f.Vitals.Mounts, func(p mount.Peer) bool {
		return onOtherHosts(&p, &f.Vitals.Mounts[0])
	})
	switch {
	case h.Unreadable != nil:
		found("sudo scoutfs health", "it is not known which volumes a boot mounts: %v", h.Unreadable)
	case !h.HasSystemd:
	case h.MountUnit == "" && isShared:
		found(setup, "the next boot does not mount the volume: set the host up")
	case !h.MountsAtBoot:
	case h.GivesUp:
		found(setup, "a boot gives up on the volume if the storage or the other hosts are late: repeat the setup, or "+
			"see man mount.scoutfs for a line in fstab that you have written")
	case h.BlocksLogins:
		found("man mount.scoutfs", "a boot allows no login until the volume is mounted: add nofail in fstab")
	case h.AgentUnit == "" && f.archiveHealth().HasArchive:
		found("systemctl cat scoutfs-archive@.service", "the next boot starts no archive agent: enable its unit")
	}
}
