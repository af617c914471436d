// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build reservations

package reservations_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// preemption matches PERSISTENT RESERVE OUT in the kernel's trace, with the service action 04,
// "preempt", or 05, "preempt and abort".
var preemption = regexp.MustCompile(`lun=(\d+) .*raw=5f (0[45]) .*status=SAM_STAT_(GOOD|RESERVATION_CONFLICT)`)

// expectPreemptions compares the preemptions that SCSI disks answer while fn runs. Each has the
// form LUN:ACTION:STATUS.
func expectPreemptions(t *testing.T, want string, fn func()) {
	t.Helper()
	dir := t.TempDir()
	must(t, unix.Mount("tracefs", dir, "tracefs", 0, ""))
	defer func() { must(t, unix.Unmount(dir, 0)) }()
	configure(t, dir, "trace=")
	event := configure(t, dir+"/events/scsi/scsi_dispatch_cmd_done", "filter=opcode == 0x5f", "enable=1")
	fn()
	configure(t, event, "enable=0")
	trace, err := os.ReadFile(dir + "/trace")
	must(t, err)
	var got []string
	for _, m := range preemption.FindAllStringSubmatch(string(trace), -1) {
		got = append(got, m[1]+":"+m[2]+":"+strings.TrimPrefix(m[3], "RESERVATION_"))
	}
	if strings.Join(got, " ") != want {
		t.Errorf("the disks have answered %v, want %s:\n%s", got, want, trace)
	}
}

// TestAbortBelowMaps has a leader on multipath devices, with a further map on that for metadata.
func TestAbortBelowMaps(t *testing.T) {
	disks := newSCSIDisks(t)
	keyless := disks.login(t)[1] // its name comes first
	a, paths := disks.multipath(t, "e")
	a.meta = mapped(t, "upper", fmt.Sprintf("0 %d linear %s 0", diskSize/512, a.meta))
	b := newHost(t, disks.login(t))
	a.mkfs(local, local)
	expectPreemptions(t, "0:05:CONFLICT 0:05:CONFLICT 1:05:CONFLICT 1:05:CONFLICT", func() {
		run(t, a.offline("reserve")...) // it tries the command with a key that no host has
	})
	a.mount(0)
	b.mount(1)
	expectPreemptions(t, "0:05:GOOD 1:05:GOOD", func() { a.outlive(b, "follower") })

	// The data disk gets a standby path without a key, and loses its first path.
	b.mount(1)
	table := fmt.Sprintf("0 %d multipath 0 0 2 1 round-robin 0 2 1 %s 1 %s 1 round-robin 0 1 1 %s 1", diskSize/512,
		paths[0], paths[1], keyless)
	run(t, "dmsetup", "reload", "--noudevsync", "e1", "--table", table)
	run(t, "dmsetup", "resume", "--noudevsync", "e1")
	configure(t, "/sys/block/"+filepath.Base(paths[0])+"/device", "state=offline\n")
	expectPreemptions(t, "0:05:GOOD 1:05:CONFLICT 1:05:GOOD", func() { a.outlive(b, "follower, with bad paths") })
	a.umount()
	run(t, a.offline("check")...)
}
