// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"bufio"
	"bytes"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// Mount is a line of a mount table.
type Mount struct {
	ID           string // the number of the mount
	Parent       string // the number of the mount that has its mount point
	Dev          string // MAJOR:MINOR of the file system
	Root         string // the directory of the file system that is mounted
	Point        string
	Options      string // the options of the mount, separated by commas
	Type, Source string
	SuperOptions string // the options of the file system, up to the first space
}

// Mounts returns the mount table that the process sees. It does not access the mounts, which may
// hang.
func (p Process) Mounts() ([]Mount, error) { return readMounts(p.Path("mountinfo")) }

func readMounts(path string) ([]Mount, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return parseMounts(b), nil
}

func parseMounts(b []byte) (table []Mount) {
	// The library gives up at a line that it cannot parse, so it gets one line at a time: another
	// file system's odd options must not hide our mounts.
	r := bufio.NewReader(nil)
	for line := range bytes.Lines(b) {
		r.Reset(bytes.NewReader(line))
		parsed, _ := mountinfo.GetMountsFromReader(r, nil)
		for _, m := range parsed {
			table = append(table, Mount{
				ID: strconv.Itoa(m.ID), Parent: strconv.Itoa(m.Parent), Dev: devName(m.Major, m.Minor),
				Root: m.Root, Point: m.Mountpoint, Options: m.Options, Type: m.FSType, Source: m.Source,
				SuperOptions: m.VFSOptions,
			})
		}
	}
	return table
}

// FindMount returns the mount with a number, which is unique among all mount namespaces. It looks
// in the table of the process first. A process can also have files open on mounts that it does not
// see, so the tables of the other namespaces follow.
func (p Process) FindMount(id string) (Mount, bool) {
	find := func(p Process) (Mount, bool) {
		table, _ := p.Mounts() // a process that has exited has none
		if i := slices.IndexFunc(table, func(m Mount) bool { return m.ID == id }); i >= 0 {
			return table[i], true
		}
		return Mount{}, false
	}
	for _, likely := range []Process{p, Current} {
		if m, ok := find(likely); ok {
			return m, true
		}
	}
	searched := map[string]bool{"": true, Current.Namespace("mnt"): true}
	all, _ := All()
	for _, other := range all {
		if ns := other.Namespace("mnt"); !searched[ns] {
			searched[ns] = true
			if m, ok := find(other); ok {
				return m, true
			}
		}
	}
	return Mount{}, false
}

// OpenMountTable opens the mount table of this process for poll(2), which reports each change with
// POLLPRI once for an open file. [os.Open] would add the file to the poller of Go's runtime, which
// then takes about half of the reports.
func OpenMountTable() (fd int, err error) {
	return unix.Open(Current.Path("mountinfo"), unix.O_RDONLY|unix.O_CLOEXEC, 0)
}

// IsReadOnly reports whether the file system with a device number is read-only as a whole, so that
// no bind mount can write to it either.
func IsReadOnly(dev string) bool {
	table, _ := Current.Mounts()
	return slices.ContainsFunc(table, func(m Mount) bool {
		return m.Dev == dev && slices.Contains(strings.Split(m.SuperOptions, ","), "ro")
	})
}
