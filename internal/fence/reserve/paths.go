// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package reserve

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// The device mapper turns "preempt and abort" into a plain "preempt", after which the disk still
// carries out the writes that it has queued. So that command goes to the paths below a map. The map
// is no fallback, because no command can abort the writes of a key that is gone.

var errNoPath = errors.New("no path to the disk works (see multipath -ll)")

func isMapped(dir string) bool { return attribute(dir, "dm/name") != "" }

// workingPaths returns the directories in sysfs of the disks below all layers of maps. It leaves
// out the paths that have lost their connection, where a command would wait.
func workingPaths(dir string) (paths []string) {
	if !isMapped(dir) {
		switch attribute(dir, "device/state") {
		case "running", "live", "": // SCSI, an NVMe controller, and NVMe with its own multipathing
			return []string{dir}
		}
		return nil
	}
	below, _ := os.ReadDir(filepath.Join(dir, "slaves")) // the command fails without paths
	for _, e := range below {
		paths = append(paths, workingPaths(filepath.Join(dir, "slaves", e.Name()))...)
	}
	return paths
}

// tryPaths sends a command to the present paths of a map until it succeeds on one. A conflict may
// only mean that one path has no key. But it is an answer of the disk, so it outranks the failures
// of other paths.
func tryPaths(mapDir string, send func(dir string) (int, error)) (status int, err error) {
	err = errNoPath
	conflict := false
	for _, dir := range workingPaths(mapDir) {
		status, err = send(dir)
		if err == nil && status == 0 {
			return 0, nil
		}
		conflict = conflict || isConflict(status)
	}
	if conflict {
		return StatusConflict, nil
	}
	return status, err
}

// sendToPath sends a command to the disk with this directory in sysfs.
func sendToPath(dir string, c Command) (status int, err error) {
	f, err := openNode("/dev/" + strings.ReplaceAll(filepath.Base(dir), "!", "/"))
	if err != nil {
		return 0, fmt.Errorf("the command needs a path below the map: %w", err)
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return 0, fmt.Errorf("%s: %w", f.Name(), err)
	}
	// A container may have another disk under this name.
	if st.Mode&unix.S_IFMT != unix.S_IFBLK || deviceNumber(&st) != attribute(dir, "dev") {
		return 0, fmt.Errorf("%s is not the path that sysfs shows below the map", f.Name())
	}
	return send(f.Fd(), c)
}
