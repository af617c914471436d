// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"fmt"

	"scoutfs/block"
	"scoutfs/host/hostdir"
)

// concealDevices closes the devices to other users. It runs when they are known to hold a volume,
// so that a mistyped name changes the mode of no other file.
func (m *Mount) concealDevices(meta, data string) error {
	if !m.o.Host.claims { // the devices are simulated
		return nil
	}
	for _, device := range []string{meta, data} {
		wereOpen, err := hostdir.Conceal(device)
		if err != nil {
			return block.Refuse(err, "%v", err)
		}
		for _, path := range wereOpen {
			m.o.Log.Warn("other users could open a device of the volume, which is closed to them now: "+
				"if they may have read the metadata device, run scoutfs cluster-key rotate", "device", path)
		}
	}
	return nil
}

// concealInherited is concealDevices for an upgrade, which must not end a running mount. The names
// of the devices may lead to other files by now.
func (m *Mount) concealInherited(s *State) {
	if err := m.concealDevices(fmt.Sprint("/proc/self/fd/", s.Meta), fmt.Sprint("/proc/self/fd/", s.Data)); err != nil {
		m.o.Log.Warn("a device of the volume is not closed to other users", "err", err)
	}
}
