// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math"

	"scoutfs/host/mountpoint"
)

const ringParameter = "/sys/module/fuse/parameters/enable_uring"

// offer is the parameter of the kernel that says whether FUSE offers io_uring to mounts that are
// made now.
type offer struct {
	setting *mountpoint.HostSetting // nil: it stays as it is
	refusal error                   // why the mount must not use io_uring
	chosen  bool                    // the administrator has switched the parameter on
}

// makeOffer switches the parameter on until withdraw is called, which is after the reply to INIT.
// It is off by default, and has to stay so for other programs.
func makeOffer(parameter string, choice mountpoint.RingChoice, log *slog.Logger) (o offer) {
	s := mountpoint.OpenHostSetting(parameter)
	switch {
	case s.IsContested():
		// If that process switches the parameter off before the kernel has the reply to INIT, the
		// mount gets no requests at all.
		o.refusal = errors.New("another process keeps enable_uring of the module fuse locked")
	case s.Value != "N":
		o.chosen = choice != mountpoint.RingPackaged
	case choice == mountpoint.RingOff:
		o.refusal = errors.New("the configuration of this host switches enable_uring of the module fuse off")
	default:
		err := s.Change("Y", log)
		if err == nil {
			return offer{setting: s}
		}
		o.refusal = fmt.Errorf("enable_uring of the module fuse is off, and cannot be switched on: %w", err)
	}
	s.Close()
	return o
}

func (o *offer) withdraw() {
	if o.setting != nil {
		o.setting.Close()
	}
}

// askLongestTimeout makes a reply to INIT replace the default time limit of the host by the longest
// that it can express, 18 hours. The kernel still applies the maximum of the host.
func askLongestTimeout(reply []byte) {
	const outFlags, outFlags2, outTimeout = 12, 32, 40
	const initExtended = 1 << 30 // in the first word of flags
	const initRequestTimeout = 1 << (42 - 32)
	le := binary.LittleEndian
	le.PutUint32(reply[outFlags:], le.Uint32(reply[outFlags:])|initExtended)
	le.PutUint32(reply[outFlags2:], le.Uint32(reply[outFlags2:])|initRequestTimeout)
	le.PutUint16(reply[outTimeout:], math.MaxUint16)
}
