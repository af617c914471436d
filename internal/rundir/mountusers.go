// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"scoutfs/fuseconn"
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
func MountTable(pid string) []procfs.Mount {
	table, _ := procfs.Mounts("/proc/" + pid)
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
	own, _ := os.Readlink("/proc/self/ns/mnt")
	points := map[string][]string{own: PointsOf(dev, MountTable("self"))}
	for _, user := range slices.Concat(mountsBelow(dev), loopsBelow(points[own])) {
		if !yield(user) {
			return
		}
	}
	pids, _ := filepath.Glob("/proc/[0-9]*")
	for _, p := range pids {
		pid := filepath.Base(p)
		ns, err := os.Readlink(p + "/ns/mnt")
		if err != nil || pid == strconv.Itoa(os.Getpid()) {
			continue
		}
		in, known := points[ns]
		if !known {
			in = PointsOf(dev, MountTable(pid))
			points[ns] = in
		}
		// Services have copies of all mounts, which end with the mount here.
		elsewhere := !known && len(in) > 0 && len(points[own]) == 0
		if !elsewhere && !usesMount(p, dev, in) {
			continue
		}
		comm, _ := os.ReadFile(p + "/comm")
		user := fmt.Sprintf("%s (pid %s)", strings.TrimSpace(string(comm)), pid)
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
	table := MountTable("self")
	points := PointsOf(dev, table)
	for _, m := range table {
		if m.Dev != dev && IsBelow(m.Point, points) && !slices.Contains(points, m.Point) {
			users = append(users, "the mount on "+m.Point)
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

// usesMount reports whether the process with the directory p in /proc has a file open below one
// of the mount points, or maps a file of the file system dev. Reading the links does not access
// any file system.
func usesMount(p, dev string, points []string) bool {
	links, _ := filepath.Glob(p + "/fd/*")
	for _, l := range append(links, p+"/cwd", p+"/root") {
		if to, err := os.Readlink(l); err == nil && IsBelow(to, points) {
			return true
		}
	}
	var major, minor uint
	if _, err := fmt.Sscanf(dev, "%d:%d", &major, &minor); err != nil {
		return false
	}
	f, err := os.Open(p + "/maps")
	if err != nil {
		return false
	}
	defer f.Close()
	want := fmt.Sprintf("%02x:%02x", major, minor)
	for lines := bufio.NewScanner(f); lines.Scan(); {
		if m := strings.Fields(lines.Text()); len(m) > 3 && m[3] == want {
			return true
		}
	}
	return false
}

// IsDeadVolume reports whether dir has the mount of a daemon that has ended.
func IsDeadVolume(dir string) bool {
	if !IsVolumeType(fuseconn.MountType(dir)) {
		return false
	}
	dead, _ := fuseconn.UsableMountPoint(dir)
	return dead
}
