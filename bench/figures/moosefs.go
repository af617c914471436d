// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// mooseHost is the address of all parts of MooseFS, whose chunk server refuses 127.0.0.1.
const mooseHost = "10.0.0.1"

// hasMooseFS marks the current part as partial if MooseFS is not installed.
func (f *figures) hasMooseFS() bool {
	for _, program := range []string{"mfsmaster", "mfschunkserver", "mfsmount"} {
		if _, err := exec.LookPath(program); err != nil {
			f.Progress("  skipped MooseFS: " + err.Error())
			f.part.Partial = true
			return false
		}
	}
	return true
}

// mountMooseFS starts a master, a chunk server and two mounts with their default settings, in a
// network namespace of their own. They keep their files on a new ext4.
func (f *figures) mountMooseFS(ctx context.Context, undo *cleanups) (root, other string, err error) {
	home, err := f.mountExt4(ctx, undo, sparseData)
	if err != nil {
		return "", "", err
	}
	host, err := newNetns(undo)
	if err != nil {
		return "", "", err
	}
	err = host.ip(ctx, "link set lo up", "addr add "+mooseHost+" dev lo")
	for name, text := range map[string]string{
		"metadata.mfs": "MFSM NEW", "exports": mooseHost + " / rw,maproot=0\n", "disks": home + "/chunks\n",
		"settings": fmt.Sprintf("WORKING_USER = root\nWORKING_GROUP = root\nMASTER_HOST = %s\nDATA_PATH = %s\n"+
			"EXPORTS_FILENAME = %[2]s/exports\nHDD_CONF_FILENAME = %[2]s/disks\n", mooseHost, home),
	} {
		err = errors.Join(err, os.WriteFile(filepath.Join(home, name), []byte(text), 0o644))
	}
	if err := errors.Join(err, os.Mkdir(home+"/chunks", 0o755)); err != nil {
		return "", "", err
	}
	for _, server := range []string{"mfsmaster", "mfschunkserver"} {
		argv := append(host.enter(), server, "-c", home+"/settings")
		if err := runCommand(ctx, append(argv, "start")...); err != nil {
			return "", "", err
		}
		undo.add(func() error { return runCommand(context.WithoutCancel(ctx), append(argv, "stop")...) })
	}
	waitIdle(ctx) // the chunk server registers
	dirs := []string{home + "-a", home + "-b"}
	for _, dir := range dirs {
		if err := errors.Join(os.Mkdir(dir, 0o755),
			runCommand(ctx, append(host.enter(), "mfsmount", "-H", mooseHost, dir)...)); err != nil {
			return "", "", err
		}
		undo.add(func() error { return unix.Unmount(dir, 0) })
	}
	return dirs[0], dirs[1], nil
}
