// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/block"
	"scoutfs/block/reserve"
	"scoutfs/mount"
	"scoutfs/tests/rig/simdisk"
)

// These tests are not parallel, since they change how long all mounts wait.

var namesKilled = fmt.Sprintf("has not closed the devices of the killed daemon %d", os.Getpid())

// seemKilled makes the registry take a mount for one whose process is gone while its devices are
// open. An earlier release does not record its slot.
func seemKilled(t *testing.T, v *vol, m *mount.Mount, earlierRelease bool) {
	t.Helper()
	entries, _ := filepath.Glob(filepath.Join(v.registry, "*", fmt.Sprintf("%016x", uint64(m.Rid()))))
	if len(entries) != 1 {
		t.Fatalf("the registry has %q", entries)
	}
	text, err := os.ReadFile(entries[0])
	must(t, err)
	gone := strings.Replace(string(text), "start_time ", "start_time 1", 1)
	if earlierRelease {
		gone = regexp.MustCompile(`(?m)^slot .*\n`).ReplaceAllString(gone, "")
	}
	must(t, os.WriteFile(entries[0], []byte(gone), 0o644))
}

// A refusal blames a killed daemon for a slot only if that daemon may have it.
func TestSlotOfKilledDaemon(t *testing.T) {
	t.Cleanup(mount.SetKilledWait(0))
	for _, c := range []struct {
		name                    string
		hasSlot, earlierRelease bool // of the killed daemon
		want                    string
	}{
		{"its slot", true, false, namesKilled},
		{"its slot, earlier release", true, true, namesKilled},
		{"slot of a living mount", false, false, "in use by a living mount"},
		{"slot of a living mount, earlier release", false, true, "in use by a living mount"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel() // with each other only
			v := newVol(t, 1)
			m := v.open(v.options(0))
			defer v.close(m)
			killed := m
			if !c.hasSlot {
				killed = v.open(v.options(mountstate.NoSlot))
				defer v.close(killed)
			}
			seemKilled(t, v, killed, c.earlierRelease)
			_, err := v.tryOpen(v.options(0))
			if !errors.Is(err, block.ErrBusy) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("the mount fails with %v, want %q", err, c.want)
			}
		})
	}
}

// A reserved volume has one mount on each host, so a new one waits for any killed daemon.
func TestReservationOfKilledDaemon(t *testing.T) {
	const wait = 4 * time.Second // longer than that for a living mount
	defer mount.SetKilledWait(wait)()
	v := newVol(t, 1)
	var disks reserve.Pair
	for i, path := range []string{v.meta, v.data} {
		disks[i] = simdisk.New(1<<20, simdisk.Options{}).Port(path, simdisk.NVMe)
	}
	must(t, disks.Enable())
	defer mount.SetOpenDisk(func(_, name string) reserve.Disk {
		return disks[slices.Index([]string{v.meta, v.data}, name)]
	})()
	m := v.open(v.options(0))
	defer v.close(m)
	seemKilled(t, v, m, false)
	began := time.Now()
	_, err := v.tryOpen(v.options(mountstate.NoSlot))
	if err == nil || !strings.Contains(err.Error(), namesKilled) || time.Since(began) < wait {
		t.Errorf("the mount fails after %v with %v, want %q", time.Since(began), err, namesKilled)
	}
}
