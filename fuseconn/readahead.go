// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"fmt"
	"os"
	"path/filepath"

	"scoutfs/internal/host/mountpoint"
)

// setReadAhead lets the kernel read ahead by whole requests; FUSE's default of 128 KiB makes eight
// requests of what fits in one, which slows down buffered sequential reads. The file system is not
// asked anything, so this may run before requests are served, but not before INIT, whose reply sets
// the default.
func (c *Conn) setReadAhead() {
	m, err := mountpoint.Top(c.real)
	if c.syncs.mode == BlockSync {
		m.Dev += "-fuseblk"
	}
	if err == nil {
		err = os.WriteFile(filepath.Join("/sys/class/bdi", m.Dev, "read_ahead_kb"), fmt.Appendln(nil, MaxWrite>>10), 0)
	}
	if err != nil {
		c.log.Debug("fuse: readahead stays at the kernel's default", "dir", c.dir, "err", err)
	}
}
