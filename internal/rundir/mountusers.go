// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"scoutfs/fuseconn"
	"scoutfs/internal/printable"
	"scoutfs/internal/procfs"
)

const (
	namedUsers   = 5               // how many users of a mount a message names
	findUsersFor = 2 * time.Second // limits the search for them
)

// IsVolumeType reports whether a type of the mount table is that of a volume. The second one is
// that of the option durable=syncfs.
func IsVolumeType(typ string) bool { return typ == "fuse.scoutfs" || typ == "fuseblk.scoutfs" }

// MountTable is the mount table of a process, nil if it has ended.
func MountTable(p procfs.Process) []procfs.Mount {
	table, _ := p.Mounts()
	return table
}

// Users names what keeps a file system mounted: processes that have a file or directory of
// it open, in any mount namespace; loop devices; mounts below it; and after the unmount here, one
// process of each namespace that still has it. dev is that of [fuseconn.MountDev]. The list is
// limited, and lacks processes that cannot be inspected. It blocks for findUsersFor at most,
// since the files of a process can hang with another file system.
func Users(dev string) []string {
	found, done := make(chan string), make(chan struct{})
	defer close(done)
	go func() {
		defer close(found)
		findUsers(dev, func(user string) bool {
			select {
			case found <- user:
				return true
			case <-done:
				return false
			}
		})
	}()
	var users []string
	for late := time.After(findUsersFor); len(users) < namedUsers; {
		select {
		case user, ok := <-found:
			if !ok {
				return users
			}
			users = append(users, user)
		case <-late:
			return users
		}
	}
	return append(users, "...")
}

// findUsers yields the result of [Users].
func findUsers(dev string, yield func(string) bool) {
	own := mountNamespace()
	points := map[string][]string{own: PointsOf(dev, MountTable(procfs.Current))}
	for _, user := range slices.Concat(mountsBelow(dev), loopsBelow(points[own])) {
		if !yield(user) {
			return
		}
	}
	all, _ := procfs.All()
	for _, p := range all {
		ns := p.Namespace("mnt")
		if ns == "" || int(p) == os.Getpid() {
			continue
		}
		in, known := points[ns]
		if !known {
			in = PointsOf(dev, MountTable(p))
			points[ns] = in
		}
		// Services have copies of all mounts, which end with the mount here.
		elsewhere := !known && len(in) > 0 && len(points[own]) == 0
		if !elsewhere && !usesMount(p, dev, in) {
			continue
		}
		name, _ := p.Name()
		user := fmt.Sprintf("%s (pid %d)", printable.Name(name), p)
		if ns != own {
			user += " in another mount namespace"
		}
		if !yield(user) {
			return
		}
	}
}

// PointsOf returns the mount points of the file system with the number dev. After an unmount
// another file system may get that number.
func PointsOf(dev string, table []procfs.Mount) (points []string) {
	for _, m := range table {
		if m.Dev == dev && IsVolumeType(m.Type) {
			points = append(points, m.Point)
		}
	}
	return points
}

// IsBelow reports whether path is one of the directories, or below one.
func IsBelow(path string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool {
		return path == dir || strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/")
	})
}

// mountsBelow names the mounts on directories of the file system dev.
func mountsBelow(dev string) (users []string) {
	table := MountTable(procfs.Current)
	points := PointsOf(dev, table)
	for _, m := range table {
		if m.Dev != dev && IsBelow(m.Point, points) && !slices.Contains(points, m.Point) {
			users = append(users, "the mount on "+printable.Name(m.Point))
		}
	}
	return users
}

// loopsBelow names the loop devices on files in the directories.
func loopsBelow(dirs []string) (users []string) {
	files, _ := filepath.Glob("/sys/block/loop*/loop/backing_file")
	for _, f := range files {
		if b, err := os.ReadFile(f); err == nil && IsBelow(strings.TrimSpace(string(b)), dirs) {
			users = append(users, "/dev/"+strings.Split(f, "/")[3])
		}
	}
	return users
}

// usesMount reports whether a process has a file open below one of the mount points, or maps a file
// of the file system dev.
func usesMount(p procfs.Process, dev string, points []string) bool {
	return slices.ContainsFunc(p.PathsInUse(), func(path string) bool { return IsBelow(path, points) }) ||
		p.MapsFileOf(dev)
}

// IsDeadVolume reports whether dir has the mount of a daemon that has ended.
func IsDeadVolume(dir string) bool {
	if !IsVolumeType(fuseconn.MountType(dir)) {
		return false
	}
	dead, _ := fuseconn.UsableMountPoint(dir)
	return dead
}
