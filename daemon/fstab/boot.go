// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fstab

import (
	"path/filepath"
	"strings"
)

// The options by which systemd waits for a mount and for its data device without a time limit.
const (
	NoMountLimit  = "x-systemd.mount-timeout=infinity"
	NoDeviceLimit = "x-systemd.device-timeout=infinity"
)

// Has reports whether the line has an option, with any value.
func (e *Entry) Has(name string) bool {
	_, found := Option(e.Options, name)
	return found
}

func (e *Entry) lacksLimit(option string) bool {
	name, infinity, _ := strings.Cut(option, "=")
	value, _ := Option(e.Options, name)
	return value == infinity || value == "0"
}

// Retries reports whether the mount's unit has no time limit. The mount helper then repeats failed
// attempts, which systemd never does.
func (e *Entry) Retries() bool { return e.lacksLimit(NoMountLimit) }

// GivesUp reports whether a time limit can keep the volume from being mounted at boot.
func (e *Entry) GivesUp() bool {
	return !e.Retries() || strings.HasPrefix(DevicePath("", e.Source), "/dev/") && !e.lacksLimit(NoDeviceLimit) ||
		strings.Contains(e.Options, "x-systemd.requires=/dev/")
}

// Volume returns the line of the volume on dir, which has no symbolic links, or nil.
func (t *Table) Volume(dir string) *Entry {
	for _, e := range t.Entries {
		if e.IsVolume() && filepath.IsAbs(e.Dir) && RealDir(filepath.Clean(e.Dir)) == dir {
			return e
		}
	}
	return nil
}

// DevicePath returns the path for a name such as PARTUUID=1. root is the parent of /dev.
func DevicePath(root, name string) string {
	if tag, value, ok := strings.Cut(name, "="); ok && !filepath.IsAbs(name) {
		return root + "/dev/disk/by-" + strings.ToLower(tag) + "/" + strings.Trim(value, `"'`)
	}
	return name
}
