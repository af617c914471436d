// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package setup makes a host mount a volume at each boot, with the services that a mount needs. It
// keeps no state besides fstab and the links of systemd. Each step looks at the host first, so a
// second run completes one that was interrupted.
package setup

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"scoutfs/base/text"
	"scoutfs/client/rundir"
	"scoutfs/daemon/fstab"
	"scoutfs/daemon/systemd"
	"scoutfs/host/hostdir"
	"scoutfs/host/procfs"
	"scoutfs/offline/devices"
)

// Volume has the arguments of the command.
type Volume struct {
	Meta, Data, Dir, Options string
	MayLackKey               bool // the administrator accepts a volume without a cluster key
}

// Host is one run of the command.
type Host struct {
	out        io.Writer
	dryRun     bool
	root       string // the parent of /etc, /dev, /run and /sys; empty except in tests
	hasSystemd bool
	systemctl  func(context.Context, ...string) (string, error)
	mounts     []procfs.Mount
	isChanged  bool
}

// ThisHost prepares a run that reports to out.
func ThisHost(out io.Writer, dryRun bool) (*Host, error) {
	if os.Geteuid() != 0 && !dryRun {
		return nil, fmt.Errorf("only root can set up a host: run the command as root: %w",
			text.Explained(syscall.EPERM))
	}
	mounts, err := procfs.Current.Mounts()
	return &Host{out: out, dryRun: dryRun, hasSystemd: systemd.Running(), systemctl: systemctl, mounts: mounts}, err
}

func (h *Host) say(format string, args ...any) { fmt.Fprintf(h.out, format+"\n", args...) }

func refuse(format string, args ...any) error {
	return fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), text.Explained(syscall.EINVAL))
}

// change makes a change and reports it. A dry run only reports it.
func (h *Host) change(verb, past, what string, do func() error) error {
	h.isChanged = true
	if h.dryRun {
		past = "would " + verb
	} else if err := do(); err != nil {
		return err
	}
	h.say("%s %s", past, what)
	return nil
}

// apply runs steps until one fails.
func (h *Host) apply(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	if !h.isChanged {
		h.say("nothing to change")
	}
	return nil
}

// Add sets a volume up. All checks come before the first change.
func (h *Host) Add(v Volume) error {
	slots, err := devices.ReadSlots(context.Background(), v.Meta, v.Data)
	if err != nil {
		return err
	}
	tab, old, err := h.find(&v)
	if err != nil {
		return err
	}
	if state := h.ask("is-enabled", fenceUnit); h.hasSystemd && (state == "" || state == "not-found") {
		return refuse("%s is not installed: install the package, or run make install", fenceUnit)
	}
	if err := checkKey(v); err != nil {
		return err
	}
	want, err := h.wanted(v, tab, old)
	if err != nil {
		return err
	}
	if err := h.describe(want, slots); err != nil {
		return err
	}
	h.adviseOnMultipath(v)
	return h.apply(
		func() error { return h.makeDir(v.Dir) },
		func() error { return h.writeLine(tab, old, want) },
		h.reload,
		func() error { return h.enable(fenceUnit) }, // the first leader may have to fence
		func() error { return h.startMount(v.Dir) },
		func() error { return h.enable(systemd.AgentUnit(v.Dir)) },
	)
}

// checkKey demands a choice for a volume without a cluster key, such as one of the kernel module.
func checkKey(v Volume) error {
	if v.MayLackKey {
		return nil
	}
	key, err := devices.KeyStatus(v.Meta)
	if err == nil && key.Mode.IsOff() {
		return refuse("the volume has no cluster key, so any process that reaches its port can destroy it: run "+
			"scoutfs cluster-key on --offline %s (or on a mount), or give --no-cluster-key if the kernel module or "+
			"a release before 0.3 must mount it too", v.Meta)
	}
	return err
}

// Remove undoes Add. The devices need not be given, and need not exist any more.
func (h *Host) Remove(v Volume) error {
	tab, old, err := h.find(&v)
	switch {
	case err != nil:
		return err
	case old != nil && !old.IsOurs:
		return refuse("line %d of %s was written or edited by hand, so nothing is removed: unmount %s, "+
			"delete the line, and run the command again", old.Nr, tab.Path, v.Dir)
	case h.mountOn(v.Dir) != nil && (old == nil || !h.hasSystemd):
		return refuse("setup has not mounted %s: unmount it, and run the command again", v.Dir)
	}
	var steps []func() error
	if old != nil && h.runs(systemd.MountUnit(v.Dir)) {
		steps = append(steps, func() error { return h.stopMount(v.Dir) })
	}
	if old != nil {
		steps = append(steps, func() error {
			return h.change("remove", "removed", "from "+tab.Path+": "+old.Line(),
				func() error { return tab.Replace(old, "") })
		})
	}
	agent := systemd.AgentUnit(v.Dir)
	wasSetUp := old != nil || h.ask("is-enabled", agent) == "enabled"
	if wasSetUp && !h.hasOtherVolume(tab, old, v.Dir) {
		steps = append(steps, func() error { return h.disable(fenceUnit) })
	}
	return h.apply(append(steps, func() error { return h.disable(agent) }, h.reload)...)
}

func (h *Host) hasOtherVolume(tab *fstab.Table, own *fstab.Entry, dir string) bool {
	services, _ := filepath.Glob(h.root + "/etc/systemd/system/*.wants/scoutfs@*") // the pattern is valid
	return services != nil ||
		slices.ContainsFunc(tab.Entries, func(e *fstab.Entry) bool { return e != own && e.IsVolume() }) ||
		slices.ContainsFunc(h.mounts, func(m procfs.Mount) bool {
			return m.Point != dir && rundir.IsVolumeType(m.Type)
		})
}

func (h *Host) mountOn(dir string) *procfs.Mount {
	for _, m := range slices.Backward(h.mounts) {
		if m.Point == dir {
			return &m
		}
	}
	return nil
}

// find resolves v.Dir, and returns its line in fstab, if any. It refuses a directory that has
// another use.
func (h *Host) find(v *Volume) (tab *fstab.Table, found *fstab.Entry, err error) {
	if v.Dir == "" {
		return nil, nil, refuse("the name of the directory is empty: give the mount point")
	}
	if v.Dir, err = rundir.Absolute(v.Dir); err != nil {
		return nil, nil, err
	}
	v.Dir = fstab.RealDir(v.Dir)
	if tab, err = fstab.Read(h.root + fstab.Path); err != nil {
		return nil, nil, err
	}
	for _, e := range tab.Entries {
		if !filepath.IsAbs(e.Dir) || fstab.RealDir(filepath.Clean(e.Dir)) != v.Dir {
			continue
		}
		if found != nil {
			return nil, nil, refuse("lines %d and %d of %s both mount %s: delete one", found.Nr, e.Nr, tab.Path, v.Dir)
		}
		if !e.IsVolume() || v.Data != "" && !(h.sameDevice(e.Source, v.Data) && h.sameDevice(e.Meta(), v.Meta)) {
			return nil, nil, refuse("line %d of %s mounts other devices on %s: choose another directory, "+
				"or remove that mount first", e.Nr, tab.Path, v.Dir)
		}
		found = e
	}
	m := h.mountOn(v.Dir)
	if m != nil && (!rundir.IsVolumeType(m.Type) || v.Data != "" && !h.sameDevice(m.Source, v.Data)) {
		return nil, nil, refuse("%s is mounted on %s: unmount it, or choose another directory", m.Source, v.Dir)
	}
	return tab, found, h.checkUnits(v.Dir)
}

func (h *Host) makeDir(dir string) error {
	if _, err := procfs.RealPath(dir); err == nil {
		return nil
	}
	return h.change("make", "made", dir, func() error { return hostdir.MkdirAll(dir, 0o755) })
}

func (h *Host) writeLine(tab *fstab.Table, old, want *fstab.Entry) error {
	if old != nil && !old.IsOurs {
		h.say("line %d of %s was written or edited by hand, and stays as it is", old.Nr, tab.Path)
	}
	if want.GivesUp() {
		h.say("warning: a boot gives up on %s if the storage or the other hosts are late: see man mount.scoutfs",
			want.Dir)
	}
	if old != nil && old.Line() == want.Line() {
		return nil
	}
	if h.mountOn(want.Dir) != nil {
		h.say("%s keeps its present options until it is mounted again", want.Dir)
	}
	return h.change("write", "wrote", "to "+tab.Path+": "+want.Line(),
		func() error { return tab.Replace(old, want.Line()+"\n") })
}
