// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"fmt"
	"log/slog"
)

// Linux 6.15 and later can limit how long a daemon may take for a request, and abort its whole
// connection when one takes longer. A request here may rightly wait for hours: for offline data, a
// lock or a leader. The kernel reads two sysctls when the reply to INIT arrives, and they then hold
// for as long as the connection does.
//
// The default is for daemons without a limit of their own, so it is switched off for that moment.
// The maximum is the administrator's limit for all daemons, and is never changed.
var (
	defaultTimeLimit = "/proc/sys/fs/fuse/default_request_timeout"
	maxTimeLimit     = "/proc/sys/fs/fuse/max_request_timeout"
)

// LiftTimeLimit switches the default time limit off until restore is called. It returns an error if
// a limit applies all the same. restore has to be called in both cases.
func LiftTimeLimit(log *slog.Logger) (restore func(), err error) {
	return withoutTimeLimit(func(s *HostSetting) error { return s.Change("0", log) })
}

// CheckTimeLimits returns an error that says what to do if the kernel aborts mounts whose requests
// take long, and a mount cannot prevent that.
func CheckTimeLimits() error {
	unlock, err := withoutTimeLimit((*HostSetting).CanChange)
	unlock()
	if err != nil {
		return fmt.Errorf("%w: the kernel ends the mount when a request waits longer, for archived data, a lock or "+
			"a leader; set it to 0 before you mount", err)
	}
	return nil
}

func withoutTimeLimit(switchOff func(*HostSetting) error) (restore func(), err error) {
	isSet := func(value string) bool { return value != "" && value != "0" }
	def := OpenHostSetting(defaultTimeLimit)
	if most := readSetting(maxTimeLimit); isSet(most) {
		return def.Close, fmt.Errorf("fs.fuse.max_request_timeout is %s s", most)
	}
	if isSet(def.Value) {
		if err := switchOff(def); err != nil {
			return def.Close, fmt.Errorf("fs.fuse.default_request_timeout cannot be switched off for this mount (%w), "+
				"which leaves a limit of 18 hours", err)
		}
	}
	return def.Close, nil
}
