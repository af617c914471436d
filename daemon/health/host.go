// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"scoutfs/mount/mountstate"

	"scoutfs/client/rundir"
	"scoutfs/daemon/fstab"
	"scoutfs/daemon/systemd"
	"scoutfs/fence/proof"
	"scoutfs/host/procfs"
	"scoutfs/mount"
)

// bootPlan is what a host does at boot.
type bootPlan struct {
	runDir     string
	hasSystemd bool
	enabled    []string
	volumes    []plannedMount
	err        error // why the plan is incomplete
}

// plannedMount is a volume of fstab, or of an enabled scoutfs@.service.
type plannedMount struct {
	dir, unit string
	line      *fstab.Entry // nil for a service
}

// isAutomatic reports whether the volume should be mounted at all times.
func (m *plannedMount) isAutomatic() bool {
	return m.line == nil || !m.line.Has("noauto") && !m.line.Has("x-systemd.automount")
}

var serviceDir = regexp.MustCompile(`(?m)^\s*DIR=["']?(/.*?)["']?\s*$`)

// readPlan reads the plan below root, which is empty except in tests. It accesses no volume.
func readPlan(root, runDir string) *bootPlan {
	p := &bootPlan{runDir: runDir, hasSystemd: systemd.Running(), enabled: systemd.EnabledUnits(root)}
	table, err := fstab.Read(root + fstab.Path)
	p.err = err
	if err != nil {
		return p
	}
	for _, e := range table.Entries {
		if e.IsVolume() && filepath.IsAbs(e.Dir) {
			dir := realDir(e.Dir)
			p.volumes = append(p.volumes, plannedMount{dir, systemd.MountUnit(dir), e})
		}
	}
	for _, unit := range p.enabled {
		name, isMount := strings.CutPrefix(strings.TrimSuffix(unit, ".service"), "scoutfs@")
		if !isMount {
			continue
		}
		conf, err := os.ReadFile(root + "/etc/scoutfs/" + name + ".conf")
		p.err = cmp.Or(p.err, err)
		if m := serviceDir.FindSubmatch(conf); m != nil {
			p.volumes = append(p.volumes, plannedMount{dir: realDir(string(m[1])), unit: unit})
		}
	}
	return p
}

func realDir(dir string) string {
	if dir = filepath.Clean(dir); isMounted(dir) {
		return dir
	}
	return fstab.RealDir(dir)
}

func isMounted(dir string) bool {
	return slices.ContainsFunc(rundir.MountTable(procfs.Current), func(m procfs.Mount) bool {
		return m.Point == dir && rundir.IsVolumeType(m.Type)
	})
}

// HostOf returns what this host knows about the mount on dir without asking its daemon.
func HostOf(runDir, dir string) *Host { return readPlan("", runDir).hostOf(dir) }

// AgentUnit returns the enabled unit of the archive agent for a path in a mount, or "".
func AgentUnit(path string) string {
	r, _ := rundir.Dir(mountstate.DefaultRunDir).RecordOf(path) // units know only that run directory
	if r == nil {
		return ""
	}
	return HostOf(mountstate.DefaultRunDir, r.Dir).AgentUnit
}

func (p *bootPlan) hostOf(dir string) *Host {
	h := &Host{HasSystemd: p.hasSystemd, Unreadable: p.err, Switches: proof.ReadSwitches(p.runDir)}
	h.StartsFenceDaemon = slices.Contains(p.enabled, systemd.FenceUnit)
	if unit := systemd.AgentUnit(dir); p.hasSystemd && slices.Contains(p.enabled, unit) {
		h.AgentUnit = unit
	}
	records := rundir.Dir(p.runDir).Records()
	if i := slices.IndexFunc(records, func(r *rundir.Record) bool { return r.Dir == dir && r.Lives() }); i >= 0 {
		table := rundir.MountTable(procfs.Current)
		h.NFS = readNFS("", table, records[i])
		h.SMB = readSMB("", table, records[i])
	}
	for _, m := range p.volumes {
		if m.dir != dir {
			continue
		}
		h.MountUnit = m.unit
		h.MountsAtBoot = m.isAutomatic()
		if m.line == nil {
			continue
		}
		h.GivesUp = m.line.GivesUp()
		h.BlocksLogins = !m.line.Has("nofail")
		for _, device := range []string{m.line.Meta(), fstab.DevicePath("", m.line.Source)} {
			if _, err := procfs.RealPath(device); errors.Is(err, fs.ErrNotExist) {
				h.MissingDevice = cmp.Or(h.MissingDevice, device)
			}
		}
	}
	return h
}

// complete adds the host to the facts of mounts, and facts for the planned volumes that are
// missing. If path is not empty, only a volume that has that path counts.
func (p *bootPlan) complete(facts []Facts, path string) []Facts {
	for _, m := range p.volumes {
		isKnown := slices.ContainsFunc(facts, func(f Facts) bool { return f.Dir == m.dir })
		if isKnown || !m.isAutomatic() || isMounted(m.dir) || path != "" && !rundir.IsBelow(path, []string{m.dir}) {
			continue
		}
		f := Facts{Dir: m.dir, Unmounted: true}
		if r := rundir.Dir(p.runDir).Retrying(m.dir); r != nil {
			f.WaitsFor = cmp.Or(r.Failure, starting)
		}
		facts = append(facts, f)
	}
	for i := range facts {
		facts[i].Host = p.hostOf(facts[i].Dir)
	}
	return facts
}

const starting = "its daemon is starting"

// addWait makes sure that a daemon that has not mounted its volume yet has a critical finding.
func addWait(r *rundir.Record, f *Facts) {
	if worst, _ := Judge(*f); worst < Critical && r.Waiting() && !isMounted(r.Dir) {
		f.Unmounted = true
		f.WaitsFor = starting
	}
}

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
