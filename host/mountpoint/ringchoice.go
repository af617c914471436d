// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"io/fs"
	"path"
	"regexp"
	"strings"
)

// RingChoice is what the configuration of a host says about enable_uring of the module fuse.
type RingChoice int

// The administrator's choices override the package's.
const (
	RingUnset    RingChoice = iota
	RingPackaged            // only the files of our package switch enable_uring on
	RingOn
	RingOff
)

// ringSetting finds the value in a line of modprobe.d or tmpfiles.d, or of the kernel's arguments.
var ringSetting = regexp.MustCompile(`(?m)^[^#\n]*enable[_-]uring(?:="?|(?:[ \t]+\S+){4}[ \t]+)(\w+)`)

// ReadRingChoice reads the configuration of the host with the root directory root. An administrator
// switches the parameter off by setting it so, or by masking a file of our package.
func ReadRingChoice(root fs.FS) RingChoice {
	choice, files := RingUnset, []string{"proc/cmdline"}
	for _, dir := range []string{"usr/lib", "usr/local/lib"} {
		if _, err := fs.Stat(root, dir+"/tmpfiles.d/scoutfs.conf"); err == nil {
			choice = RingPackaged
		}
	}
	for _, dir := range []string{"etc/modprobe.d", "run/modprobe.d", "etc/tmpfiles.d", "run/tmpfiles.d"} {
		names, _ := fs.Glob(root, dir+"/*.conf") // the pattern is valid
		files = append(files, names...)
	}
	for _, name := range files {
		text, _ := fs.ReadFile(root, name) // modprobe ignores such a file too
		found := ringSetting.FindAllSubmatch(text, -1)
		if found == nil && path.Base(name) == "scoutfs.conf" {
			return RingOff
		}
		for _, m := range found {
			if value := strings.ToLower(string(m[1])); value != "on" && !strings.ContainsAny(value[:1], "yt1") {
				return RingOff
			}
			choice = RingOn
		}
	}
	return choice
}
