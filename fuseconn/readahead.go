// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// setReadAhead lets the kernel read ahead by whole requests; FUSE's default of
// 128 KiB makes eight requests of what fits in one. Buffered sequential reads
// are 1.5 to 2 times as fast with it. The file system is not asked anything,
// so this may run before requests are served, but not before INIT, whose reply
// sets the default.
func (c *Conn) setReadAhead() {
	dev, err := deviceOf(c.real)
	if err == nil {
		err = os.WriteFile(filepath.Join("/sys/class/bdi", dev, "read_ahead_kb"), fmt.Appendln(nil, MaxWrite>>10), 0)
	}
	if err != nil {
		c.log.Debug("fuse: readahead stays at the kernel's default", "dir", c.dir, "err", err)
	}
}

// MountDev is the number, MAJOR:MINOR, of the file system that is mounted on dir, a path
// without symbolic links, or "" if nothing is. It is the same in all mount namespaces.
func MountDev(dir string) string {
	dev, _ := deviceOf(dir)
	return dev
}

// deviceOf is the number, MAJOR:MINOR, of what was last mounted on a directory
// whose path has no symbolic links.
func deviceOf(dir string) (dev string, err error) {
	f, err := mountInfo(dir)
	if err != nil {
		return "", err
	}
	return f[2], nil
}

// mountInfo is the line of /proc/self/mountinfo for what was last mounted on a directory
// whose path has no symbolic links.
func mountInfo(dir string) (fields []string, err error) {
	b, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil, err
	}
	esc := escaped(dir)
	for line := range strings.Lines(string(b)) {
		// 36 35 98:0 /mnt1 /mnt2 rw,noatime master:1 - ext3 /dev/root rw,errors=continue
		if f := strings.Fields(line); len(f) > 8 && f[4] == esc {
			fields = f
		}
	}
	if fields == nil {
		return nil, fmt.Errorf("%s is no mount point: %w", dir, os.ErrNotExist)
	}
	return fields, nil
}

// escaped is a path as the kernel's tables of mounts show it.
func escaped(path string) string {
	return strings.NewReplacer(" ", "\\040", "\t", "\\011", "\n", "\\012", "\\", "\\134").Replace(path)
}
