// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package reserve

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"scoutfs/host/process"
)

// A SCSI path that was down or absent when a mount registered has no key, and refuses writes. The
// mount must not register again, so multipathd has to register such a path. It does that only with
// the setting "reservation_key file", and only while the disk still lists the key.

const (
	multipathdTimeout = 10 * time.Second
	keySetting        = "add the line 'reservation_key file' to the defaults in /etc/multipath.conf"
)

// multipathd runs a command of that daemon, and returns the answer. Tests replace it.
var multipathd = func(args ...string) (string, error) {
	program, err := exec.LookPath("multipathd")
	if err != nil {
		program = "/sbin/multipathd" // a mount helper may have no PATH
	}
	ctx, cancel := context.WithTimeout(context.Background(), multipathdTimeout)
	defer cancel()
	out, err := process.Output(exec.CommandContext(ctx, program, args...))
	if err != nil {
		return "", fmt.Errorf("multipathd %s: %w", strings.Join(args, " "), cmp.Or(ctx.Err(), err))
	}
	return strings.TrimSpace(string(out)), nil
}

// FindMultipath takes the directory of a device in sysfs, and returns that of a multipath map that
// the device is or lies on. It returns "" if there is none.
func FindMultipath(dir string) string {
	if isMultipath(dir) {
		return dir
	}
	below, _ := os.ReadDir(filepath.Join(dir, "slaves")) // a partition has no such directory
	for _, e := range below {
		if found := FindMultipath(filepath.Join(dir, "slaves", e.Name())); found != "" {
			return found
		}
	}
	return ""
}

// scsiMapOf returns the directory of a disk's multipath map, or "" if it has none. It ignores a
// map of NVMe, which registers a host for all its paths.
func scsiMapOf(disk Disk) string {
	d, isReal := disk.(*device)
	if !isReal || d.mapDir == "" {
		return ""
	}
	dir := FindMultipath(d.mapDir)
	if dir == "" {
		return ""
	}
	nvme, _ := filepath.Glob(filepath.Join(dir, "slaves", "nvme*")) // the pattern is valid
	if len(nvme) > 0 {
		return ""
	}
	return dir
}

// tellMultipathd lets multipathd register the key on paths that appear later. The mount works
// without that, and [Pair.checkKey] reports a failure.
func (d *device) tellMultipathd(key Key) {
	dir := scsiMapOf(d)
	if dir == "" {
		return
	}
	name := attribute(dir, "dm/name")
	if _, err := multipathd("setprkey", "map", name, "key", "0x"+key.String()+":aptpl"); err == nil {
		_, _ = multipathd("setprstatus", "map", name)
	}
}

// CheckMultipath returns a warning unless multipathd is set up to register the new paths of the
// disks. Disks without multipath need nothing.
func (p Pair) CheckMultipath() (warning string) {
	return p.checkMaps(keySetting+", and run multipathd reconfigure", func(dir string) (bool, error) {
		config, err := multipathd("show", "config")
		wwid := strings.TrimPrefix(attribute(dir, "dm/uuid"), "mpath-")
		return reservationKey(config, wwid) == "file", err
	})
}

// checkKey returns a warning unless multipathd would give the key of a mount to new paths.
func (p Pair) checkKey(key Key) (warning string) {
	advice := keySetting + ", run multipathd reconfigure, and mount again if this warning stays"
	return p.checkMaps(advice, func(dir string) (bool, error) {
		answer, err := multipathd("getprkey", "map", attribute(dir, "dm/name"))
		known, _ := strconv.ParseUint(strings.TrimSuffix(answer, ":aptpl"), 0, 64) // "none" gives 0
		return Key(known) == key, err
	})
}

// checkMaps returns a warning that names the disks whose maps are not ready for new paths.
func (p Pair) checkMaps(advice string, isReady func(dir string) (bool, error)) (warning string) {
	var names []string
	for _, disk := range p {
		dir := scsiMapOf(disk)
		if dir == "" {
			continue
		}
		ready, err := isReady(dir)
		if err != nil {
			return fmt.Sprintf("cannot tell whether a new path of %s would get the reservation key (%v): "+
				"check that multipathd runs, with 'reservation_key file' in /etc/multipath.conf", disk.Name(), err)
		}
		if !ready {
			names = append(names, disk.Name())
		}
	}
	if names == nil {
		return ""
	}
	return fmt.Sprintf("a new path of %s would stop all writes, since multipathd would not give it the "+
		"reservation key: %s", strings.Join(names, " or "), advice)
}

// reservationKey returns the value of reservation_key for a map from the output of "multipathd show
// config". The entry of the map outranks the defaults.
func reservationKey(config, wwid string) string {
	var ofDefaults, ofMap string
	var section string
	values := map[string]string{}
	for line := range strings.Lines(config) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch {
		case value == "{":
			section = name
			clear(values)
		case name != "}":
			values[name] = strings.Trim(value, `"`)
		case section == "defaults":
			ofDefaults = values["reservation_key"]
		case section == "multipath" && values["wwid"] == wwid:
			ofMap = cmp.Or(values["reservation_key"], ofMap)
		}
	}
	return cmp.Or(ofMap, ofDefaults)
}
