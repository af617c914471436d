// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import "testing"

func TestSysfsBindRefuses(t *testing.T) {
	scoutfs("sysfs-bind").check(t, 64, "", "sysfs-bind: requires at least 1 arg(s), only received 0\n"+
		"Try `scoutfs sysfs-bind --help' for more information.\n")
	scoutfs("sysfs-bind", "no-such-program", "--option").check(t, 1, "",
		"'no-such-program' is not in $PATH: no such file or directory\n")
}
