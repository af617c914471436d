// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"scoutfs/host/mountpoint"
)

// readAhead is the size of the kernel's window. A stream has up to two windows in flight, which
// hides the latency of a disk array. The price is that the kernel reads a whole window around a
// page fault of a mapping.
const readAhead = 8 * MaxWrite

// setReadAhead replaces FUSE's default of 128 KiB. The file system is not asked anything, so this
// may run before requests are served, but not before INIT, whose reply sets the default.
func (c *Conn) setReadAhead() {
	m, err := mountpoint.Top(c.real)
	if strings.HasPrefix(m.Type, "fuseblk") {
		m.Dev += "-fuseblk"
	}
	if err == nil {
		err = os.WriteFile(filepath.Join("/sys/class/bdi", m.Dev, "read_ahead_kb"), fmt.Appendln(nil, readAhead>>10), 0)
	}
	if err != nil {
		c.log.Debug("fuse: readahead stays at the kernel's default", "dir", c.dir, "err", err)
	}
}
