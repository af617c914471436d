// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/tests/rig/simnet"
)

// TestCutOffWhileMounting cuts a host off between the greeting and the first transaction
// of its mount. The volume forgets the mount, which must not wait for ever.
func TestCutOffWhileMounting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, 1)
		leader, late := c.hosts[0], c.hosts[1]
		first, err := leader.boot().mount()
		if err != nil {
			t.Fatal(err)
		}
		const way = 300 * time.Millisecond
		late.links(simnet.Link{Delay: way}, simnet.Link{Delay: way}, time.Hour)
		p := late.boot()
		mounted := make(chan error, 1)
		go func() {
			_, err := p.mount()
			mounted <- err
		}()
		for known := false; !known; time.Sleep(time.Millisecond) {
			text, err := first.Status().Find("sysfs/quorum_status.json").Read()
			if known = strings.Contains(string(text), `"mounts":2`); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(3*way + way/2) // GET_LOG_TREES is on its way
		late.links(simnet.Link{Cut: true}, simnet.Link{Cut: true}, time.Hour)
		select {
		case err := <-mounted:
			if !errors.Is(err, syscall.ENOTCONN) {
				t.Errorf("mount of a host that was cut off: %v", err)
			}
		case <-time.After(10 * time.Minute):
			t.Error("a mount hangs that the volume has forgotten")
		}
		p.kill()
		if err := first.Close(t.Context()); err != nil {
			t.Error(err)
		}
		checkDisks(t, "at the end", disks{c.disks[0], c.disks[1]})
	})
}
