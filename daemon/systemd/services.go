// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package systemd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/godbus/dbus/v5"

	"scoutfs/base/text"
	"scoutfs/host/procfs"
)

// Notify reports the state of this daemon to the service manager, if there is one.
func Notify(state string) {
	_, _ = daemon.SdNotify(false, text.SafeLine(state)) // the daemon works without a manager
}

// StartSupervisor starts a service that runs this program with the given arguments, if fstab or a
// unit file defines the mount on dir. If the service fails, systemd restarts it after restartDelay.
func StartSupervisor(dir string, args []string, restartDelay time.Duration) error {
	exe, err := os.Executable()
	if err != nil {
		return err
	}
	m, err := openManager(followUpWait)
	if err != nil {
		return err
	}
	defer m.close()
	unit := MountUnit(dir)
	if file, _ := m.unitDefinition(unit); file == "" {
		return nil
	}
	type command struct {
		Path          string
		Args          []string
		IgnoreFailure bool
	}
	args = append([]string{exe}, args...)
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], "$", "$$") // systemd expands variables
	}
	err = m.startUnit(daemonUnit(dir, "service"), []unitProperty{
		{"Description", dbus.MakeVariant("ScoutFS supervisor of " + dir)},
		{"ExecStart", dbus.MakeVariant([]command{{exe, args, false}})},
		{"After", dbus.MakeVariant([]string{unit})},
		{"NotifyAccess", dbus.MakeVariant("main")},
		{"Restart", dbus.MakeVariant("on-failure")},
		{"RestartUSec", dbus.MakeVariant(uint64(restartDelay / time.Microsecond))},
		{"StartLimitIntervalUSec", dbus.MakeVariant(uint64(0))},
		{"KillMode", dbus.MakeVariant("process")}, // the new daemon may not be in its scope yet
		{"OOMScoreAdjust", dbus.MakeVariant(int32(-900))},
		{"CollectMode", dbus.MakeVariant("inactive-or-failed")},
	})
	if e := new(dbus.Error); errors.As(err, e) && e.Name == systemdName+".UnitExists" {
		return nil // this process has started it before an exec
	}
	return err
}

// Restarts reports whether systemd runs a supervisor or a service of the mount on dir, or is about
// to start one again.
func Restarts(dir string) bool {
	if !Running() {
		return false
	}
	m, err := openManager(time.Second)
	if err != nil {
		return false
	}
	defer m.close()
	var units [][]any // the first field is the name
	err = m.call("ListUnitsByPatterns", []string{"active", "activating", "deactivating"},
		[]string{"scoutfs*.service"}).Store(&units)
	name := regexp.QuoteMeta(strings.TrimSuffix(MountUnit(dir), ".mount"))
	ours := regexp.MustCompile(`^scoutfs(@` + name + `|-` + name + `-\d+)\.service$`)
	return err == nil && slices.ContainsFunc(units, func(u []any) bool { return ours.MatchString(fmt.Sprint(u[0])) })
}

// FenceUnit is the service of the fence daemon.
const FenceUnit = "scoutfs-fenced.service"

// ServiceUnit is the usual name of the service that mounts a volume on dir.
func ServiceUnit(dir string) string {
	return "scoutfs@" + strings.TrimSuffix(MountUnit(dir), ".mount") + ".service"
}

// EnabledUnits lists the units of ScoutFS that start at boot. It needs neither root nor a bus. root
// is the parent of /etc.
func EnabledUnits(root string) (units []string) {
	links, _ := filepath.Glob(root + "/etc/systemd/system/*/scoutfs*.service") // the pattern is valid
	for _, link := range links {
		units = append(units, filepath.Base(link))
	}
	slices.Sort(units)
	return slices.Compact(units)
}

// InMountUnit reports whether systemd runs this process to start or stop the mount on dir.
func InMountUnit(dir string) bool { return isInUnit(procfs.Current, MountUnit(dir)) }

// AgentUnit names the service of the archive agent of the mount on dir.
func AgentUnit(dir string) string {
	return "scoutfs-archive@" + strings.TrimSuffix(MountUnit(dir), ".mount") + ".service"
}

// StartIfEnabled queues the start of a unit if the unit is enabled.
func StartIfEnabled(unit string) error {
	m, err := openManager(systemdWait)
	if err != nil {
		return nil // most volumes have no such unit, and JoinScope says that systemd does not answer
	}
	defer m.close()
	var state string
	err = m.call("GetUnitFileState", unit).Store(&state)
	if err != nil || !strings.HasPrefix(state, "enabled") { // it fails if the unit is not installed
		return nil
	}
	return m.call("StartUnit", unit, "replace").Err
}
