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

// Commands go to the paths below a map, because the device mapper fails them while one path is
// down. The map serves only if this process cannot open the paths, and never for "preempt and
// abort". The device mapper turns that into a plain "preempt", after which the disk still carries
// out the writes that it has queued, and no command can abort the writes of a key that is gone.

var (
	errNoPath     = errors.New("no path to the disk works (see multipath -ll)")
	errHiddenPath = errors.New("the command needs a path below the map")
)

func isMapped(dir string) bool { return attribute(dir, "dm/name") != "" }

// workingPaths returns the directories in sysfs of the disks below all layers of maps. It leaves
// out the paths that have lost their connection, where a command would wait.
func workingPaths(dir string) (paths []string) {
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) {
		return nil // a map keeps its link to a disk that was removed
	}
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

// path is one connection to the disk below a map.
type path interface {
	State() (State, error)
	Do(c Command) (status int, err error)
}

// pathSet has the paths that a map has at one moment.
type pathSet []path

func pathsOf(mapDir string) (paths pathSet) {
	for _, dir := range workingPaths(mapDir) {
		paths = append(paths, sysfsPath(dir))
	}
	return paths
}

// state asks the paths until one answers.
func (paths pathSet) state() (s State, ok bool) {
	for _, p := range paths {
		if s, err := p.State(); err == nil {
			return s, true
		}
	}
	return State{}, false
}

func (paths pathSet) do(c Command) (status int, err error) {
	if c.Op == Register {
		return paths.doOnAll(c)
	}
	return paths.doOnAny(c)
}

// doOnAll sends a command to each path on which the disk lists its keys. The other paths are down.
// A path that answers must also take the command, because the map sends writes there.
func (paths pathSet) doOnAll(c Command) (status int, err error) {
	err = errNoPath
	for _, p := range paths {
		_, silence := p.State()
		if errors.Is(silence, errHiddenPath) {
			return 0, silence
		}
		if silence != nil {
			continue
		}
		if status, err = p.Do(c); err != nil || status != 0 {
			break
		}
	}
	return status, err
}

// doOnAny sends a command to the paths until it succeeds on one. A conflict may only mean that one
// path has no key. But it is an answer of the disk, so it outranks the failures of other paths.
func (paths pathSet) doOnAny(c Command) (status int, err error) {
	err = errNoPath
	conflict := false
	for _, p := range paths {
		status, err = p.Do(c)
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

// sysfsPath is the directory of a path in sysfs.
type sysfsPath string

// State implements [path].
func (p sysfsPath) State() (State, error) {
	f, err := p.open()
	if err != nil {
		return State{}, err
	}
	defer f.Close()
	return readState(f.Fd())
}

// Do implements [path].
func (p sysfsPath) Do(c Command) (status int, err error) {
	f, err := p.open()
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return send(f.Fd(), c)
}

func (p sysfsPath) open() (*os.File, error) {
	dir := string(p)
	f, err := openNode("/dev/" + strings.ReplaceAll(filepath.Base(dir), "!", "/"))
	if errors.Is(err, unix.ENXIO) { // the path has just gone down
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errHiddenPath, err)
	}
	// A container may have another disk under this name.
	var st unix.Stat_t
	isBlockDevice := unix.Fstat(int(f.Fd()), &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFBLK
	if !isBlockDevice || deviceNumber(&st) != attribute(dir, "dev") {
		_ = f.Close() // nothing was written through it
		return nil, fmt.Errorf("%w: %s is not the one that sysfs shows", errHiddenPath, f.Name())
	}
	return f, nil
}
