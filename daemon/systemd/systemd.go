// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package systemd places the daemon of a mount among the units of systemd.
package systemd

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/unit"
	"github.com/godbus/dbus/v5"

	"scoutfs/host/mountpoint"
	"scoutfs/host/process"
)

// systemd ends the processes of a login session or service with it, and at shutdown it stops all
// units in parallel, except for their ordering. A mount's daemon must outlive the shell or unit
// that ran the mount command, and must end after the programs that use the mount and before the
// network and the devices. So it moves to a scope of its own, and records for libmount that the
// mount needs the network, from which systemd orders the mount's unit. Units stop in the reverse
// order of their start:
//
//	network.target, iscsid.service, ... -> scope -> DIR.mount -> remote-fs.target -> programs

const (
	systemdRunning = "/run/systemd/system" // exists where systemd is the init process
	systemdPrivate = "unix:path=/run/systemd/private"
	systemdName    = "org.freedesktop.systemd1"
	systemdManager = systemdName + ".Manager"
	systemdWait    = 5 * time.Second // the time limit for each answer
	scopeStopTime  = 2 * time.Minute // longer than other units take by default

	// followUpWait limits the calls without which a mount is not restarted or not exported. After a
	// crash, systemd on a busy host has much else to do.
	followUpWait = 2 * time.Minute
)

// storageUnits are the units that a mount's devices and its connection to the leader may need.
var storageUnits = []string{
	"network.target", "network-online.target", "remote-fs-pre.target", "blk-availability.service",
	"iscsid.service", "iscsi.service", "open-iscsi.service", "multipathd.service",
	"nvmf-autoconnect.service", "nvmefc-boot-connections.service", "rbdmap.service",
}

// MountUnit is systemd's name for the unit of a mount point.
func MountUnit(dir string) string {
	// The library writes a byte below 0x10 with one digit, and systemd with two. Such a byte passes
	// the library as NUL, which no path has, and a byte with the same second digit.
	var marked []byte
	for _, c := range []byte(dir) {
		if c < 0x10 {
			marked, c = append(marked, 0), c|0x10
		}
		marked = append(marked, c)
	}
	return strings.ReplaceAll(unit.UnitNamePathEscape(string(marked)), `\x0\x1`, `\x0`) + ".mount"
}

// Running reports whether systemd is the init process.
func Running() bool {
	_, err := os.Stat(systemdRunning)
	return err == nil
}

// JoinScope moves this process to a scope of its own if systemd runs. The mount works without it.
func JoinScope(dir string, log *slog.Logger) {
	if !Running() {
		return
	}
	if err := startScope(dir); err != nil {
		log.Warn("this daemon stays in the session or service that ran the mount command, and may be ended with "+
			"it: mount from fstab or with scoutfs@.service", "err", err)
	}
}

// startScope makes systemd create a scope with this process. It does not wait until the scope has
// started: the scope may need a unit that waits for this mount.
func startScope(dir string) error {
	m, err := openManager(systemdWait)
	if err != nil {
		return err
	}
	defer m.close()
	name := MountUnit(dir)
	after := storageUnits
	if m.isLocalUnit(name) {
		after = nil // the network starts after such a mount: that would be a cycle
	}
	return m.startUnit(daemonUnit(dir, "scope"), []unitProperty{
		{"Description", dbus.MakeVariant("ScoutFS daemon of " + dir)},
		{"Slice", dbus.MakeVariant("system.slice")},
		{"PIDs", dbus.MakeVariant([]uint32{0})}, // the caller, in any PID namespace
		{"Before", dbus.MakeVariant([]string{name})},
		{"After", dbus.MakeVariant(after)},
		{"TimeoutStopUSec", dbus.MakeVariant(uint64(scopeStopTime / time.Microsecond))},
		// a mount that is still in use gets more time at the end of the shutdown
		{"SendSIGKILL", dbus.MakeVariant(false)},
		{"TasksMax", dbus.MakeVariant(^uint64(0))},
		{"CollectMode", dbus.MakeVariant("inactive-or-failed")},
	})
}

// daemonUnit names the scope or the service that belongs to this daemon.
func daemonUnit(dir, kind string) string {
	return fmt.Sprintf("scoutfs-%s-%d.%s", strings.TrimSuffix(MountUnit(dir), ".mount"), os.Getpid(), kind)
}

type unitProperty struct {
	Name  string
	Value dbus.Variant
}

// startUnit queues the start of a transient unit.
func (m *manager) startUnit(name string, properties []unitProperty) error {
	type auxiliary struct {
		Name       string
		Properties []unitProperty
	}
	var job dbus.ObjectPath
	err := m.call("StartTransientUnit", name, "fail", properties, []auxiliary{}).Store(&job)
	if err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	return nil
}

// isLocalUnit reports whether the mount unit is defined by a file, usually generated from fstab,
// as one that does not need the network.
func (m *manager) isLocalUnit(name string) bool {
	file, after := m.unitDefinition(name)
	return file != "" && !slices.Contains(after, "remote-fs-pre.target")
}

// unitDefinition returns the file that defines a unit, if any, and the units that it starts after.
func (m *manager) unitDefinition(name string) (file string, after []string) {
	if m.unitProperty(name, "FragmentPath", &file) != nil || m.unitProperty(name, "After", &after) != nil {
		return "", nil
	}
	return file, after
}

// unitProperty reads a property of a unit. A unit that is not installed has empty ones.
func (m *manager) unitProperty(name, property string, to any) error {
	var path dbus.ObjectPath
	if err := m.call("LoadUnit", name).Store(&path); err != nil {
		return err
	}
	return m.conn.Object(systemdName, path).CallWithContext(m.ctx, "org.freedesktop.DBus.Properties.Get", 0,
		systemdName+".Unit", property).Store(to)
}

// HostStops reports whether systemd is shutting the host down. Programs in units without an
// ordering against the mount may still end then.
func HostStops() bool {
	if !Running() {
		return false
	}
	m, err := openManager(systemdWait)
	if err != nil {
		return false
	}
	defer m.close()
	var state string
	err = managerOf(m.conn).CallWithContext(m.ctx, "org.freedesktop.DBus.Properties.Get", 0, systemdManager,
		"SystemState").Store(&state)
	return err == nil && state == "stopping"
}

// NoteNetwork records for libmount that the mount on dir needs the network, like _netdev in
// fstab, so that it is unmounted before the network stops. The note also makes umount(8) run the
// helper that waits for the last commit.
func NoteNetwork(source, dir string, log *slog.Logger) {
	if err := libmount("/bin/mount", "-t", mountpoint.Type(dir), "-o", "_netdev", source, dir); err != nil {
		log.Warn("libmount has no note of this mount, so umount may not wait for the last commit: "+
			"use scoutfs umount", "dir", dir, "err", err)
	}
}

// ForgetNetwork removes the record of [NoteNetwork].
func ForgetNetwork(dir string, log *slog.Logger) {
	if err := libmount("/bin/umount", dir); err != nil {
		log.Debug("libmount may keep its note of the mount", "dir", dir, "err", err)
	}
}

// libmount runs mount(8) or umount(8) so that it changes only its own records.
func libmount(name string, args ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), systemdWait)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, append([]string{"-i", "--fake", "--no-canonicalize"}, args...)...)
	cmd.WaitDelay = time.Second
	if out, err := process.CombinedOutput(cmd); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, strings.TrimSpace(string(out)))
	}
	return nil
}
