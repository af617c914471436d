// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package setup

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/daemon/fstab"
)

// stableNames are the names below /dev that survive a reboot, the best first. The alias of a
// multipath device may differ between hosts. Names by UUID or label are also those of a snapshot.
var stableNames = []string{
	"disk/by-id/dm-uuid-mpath-*", "mapper/*", "disk/by-id/md-uuid-*", "disk/by-id/wwn-*", "disk/by-id/nvme-eui.*",
	"disk/by-id/nvme-uuid.*", "disk/by-id/*", "disk/by-partuuid/*",
}

// unstable matches the names below /dev that may mean another device after a reboot.
var unstable = regexp.MustCompile(`^([^/]*$|block/|fd/|disk/by-(path|diskseq|uuid|label)/)`)

// awkward has the characters that systemd cannot take in the value of an option.
const awkward = ` ,\'"`

// stableName returns the name for a device in fstab. It prefers the one that was given.
func (h *Host) stableName(given string) (string, error) {
	given, err := filepath.Abs(given)
	if err != nil {
		return "", err
	}
	node, err := filepath.EvalSymlinks(given)
	number := deviceNumber(node)
	if err != nil || number == "" {
		return node, err
	}
	if holders, _ := os.ReadDir(h.root + "/sys/dev/block/" + number + "/holders"); len(holders) > 0 {
		return "", refuse("%s is a path or a part of /dev/%s: name that device instead", given, holders[0].Name())
	}
	dev := h.root + "/dev/"
	var names []string
	if name, ok := strings.CutPrefix(given, dev); ok && !unstable.MatchString(name) {
		names = append(names, given)
	}
	for _, pattern := range stableNames {
		found, _ := filepath.Glob(dev + pattern) // the patterns are valid
		names = append(names, found...)
	}
	for _, name := range names {
		target, _ := filepath.EvalSymlinks(name) // systemd would wait forever for a link that udev lacks
		if deviceNumber(name) == number && strings.HasPrefix(target, dev) && !strings.ContainsAny(name, awkward) {
			return name, nil
		}
	}
	h.say("warning: %s has no stable name: make sure that it is the same device after a reboot", node)
	return node, nil
}

// deviceNumber is empty unless the path names a block device.
func deviceNumber(path string) string {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return ""
	}
	return fmt.Sprintf("%d:%d", unix.Major(st.Rdev), unix.Minor(st.Rdev))
}

// sameDevice reports whether a name in fstab means the device or file with the path.
func (h *Host) sameDevice(name, path string) bool {
	name = fstab.DevicePath(h.root, name)
	if !filepath.IsAbs(name) {
		return false
	}
	if number := deviceNumber(path); number != "" {
		return number == deviceNumber(name)
	}
	a, _ := os.Stat(name) // a missing file is the same as no other
	b, _ := os.Stat(path)
	return name == path || os.SameFile(a, b)
}

// waitOptions lets systemd wait for the data device without a limit, and for the file system of a
// metadata file. The mount helper waits for a metadata device, since systemd would give up.
func (h *Host) waitOptions(meta, data string) (options []string) {
	if strings.HasPrefix(data, h.root+"/dev/") && deviceNumber(data) != "" {
		options = append(options, fstab.NoDeviceLimit)
	}
	if strings.HasPrefix(meta, h.root+"/dev/") && deviceNumber(meta) != "" {
		return options
	}
	for strings.ContainsAny(meta, awkward) {
		meta = filepath.Dir(meta)
	}
	return append(options, "x-systemd.requires-mounts-for="+meta)
}
