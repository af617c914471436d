// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package process

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestIdleCPUs(t *testing.T) {
	before := parseCPUTimes([]byte("cpu  100 0 100 1000 50 0 0 0 0 0\ncpu0 1 2 3"))
	for stat, want := range map[string]bool{
		"cpu  100 0 100 1050 50 0 0 0 0 0\n":  true,
		"cpu  125 0 100 1000 75 0 0 0 0 0\n":  true, // a CPU waits for a device
		"cpu  130 0 100 1020 50 0 0 0 30 0\n": true, // the time of a guest counts once
		"cpu  120 0 120 1010 50 0 0 0 0 0\n":  false,
		"cpu  100 0 100 1010 50 0 0 40 0 0\n": false, // the hypervisor runs other machines
		"cpu  150 0 100 1000 49 0 0 0 0 0\n":  false, // the time of waiting can decrease
		"cpu  100 0 100 1000 50 0 0 0 0 0\n":  false,
		"":                                    false,
	} {
		if got := parseCPUTimes([]byte(stat)).isIdleSince(before); got != want {
			t.Errorf("%q: idle is %v", stat, got)
		}
	}
	if before.isIdleSince(cpuTimes{}) {
		t.Error("the time since the boot counts")
	}
}

// The way from a busy host to the normal policy must not depend on the garbage collector.
func TestReturnAllocatesNothing(t *testing.T) {
	load, err := openHostLoad()
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(load.stat)
	threads, err := openThreadList(unix.Gettid())
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(threads.dir)
	allocations := testing.AllocsPerRun(100, func() {
		load.hasIdleCPUs()
		hasForeignPolicyLocked()
		threads.setPolicy(false)
		_ = threads.setOne(0, false) // the thread has that policy
	})
	if allocations != 0 || load.last.total == 0 {
		t.Errorf("%v allocations, and the times %+v", allocations, load.last)
	}
}
