// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"strings"

	"github.com/prometheus/procfs"
)

// BootID tells this boot of this host from all others. Containers share it with their host.
func BootID() (string, error) {
	id, err := readFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id)), err
}

// SwapDevices returns the paths of the block devices that are used as swap.
func SwapDevices() (paths []string, err error) {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, err
	}
	swaps, err := fs.Swaps()
	for _, s := range swaps {
		if s.Type == "partition" {
			paths = append(paths, s.Filename)
		}
	}
	return paths, err
}
