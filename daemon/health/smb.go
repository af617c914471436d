// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"scoutfs/client/rundir"
	"scoutfs/daemon/monitor"
	"scoutfs/host/procfs"
	"scoutfs/host/smbconf"
)

// sambaServers are the places of the program. The configuration stays when it is removed.
var sambaServers = []string{"/usr/sbin/smbd", "/usr/local/sbin/smbd"}

// readSMB returns how this host shares the mount of a record. root is empty except in tests. It
// accesses no volume.
func readSMB(root string, table []procfs.Mount, r *rundir.Record) (smb monitor.SMB) {
	isInstalled := slices.ContainsFunc(sambaServers, func(path string) bool {
		_, err := os.Stat(root + path)
		return err == nil
	})
	if !isInstalled || r.Dev == "" {
		return smb
	}
	for _, s := range smbconf.Read(root) {
		if !reaches(table, pathOf(s), r.Dev) {
			continue
		}
		smb.Shares = append(smb.Shares, monitor.SMBShare{
			Name: s.Name, Writable: s.IsWritable(), Oplocks: s.Is("oplocks", true),
			IgnoresSyncs: !s.Is("strict sync", true), Clustered: s.Is("clustering", false),
			HasFileIDs: s.HasModule("fileid") && cmp.Or(s.Get("fileid:algorithm"), "fsname") == "fsname",

			LeasesDirectories: s.LeasesDirectories(),
		})
	}
	smb.LocalLocks = r.Options.Locks == "local"
	return smb
}

// pathOf returns the directory of a share. One with a variable such as %U is cut before that.
func pathOf(s smbconf.Share) string {
	path := s.Get("path")
	if path == "" && strings.EqualFold(s.Name, "homes") {
		return "/home"
	}
	if fixed, _, hasVariable := strings.Cut(path, "%"); hasVariable {
		return filepath.Dir(fixed)
	}
	return path
}

// reaches reports whether a directory is on a file system, or has a mount of it further down.
func reaches(table []procfs.Mount, dir, dev string) bool {
	if !filepath.IsAbs(dir) {
		return false
	}
	dir = followLocalLinks(table, dir)
	return mountOf(table, dir).Dev == dev || slices.ContainsFunc(table, func(m procfs.Mount) bool {
		return m.Dev == dev && rundir.IsBelow(m.Point, []string{dir})
	})
}

// followLocalLinks resolves symbolic links until the path enters a file system that may hang.
func followLocalLinks(table []procfs.Mount, path string) string {
	const maxLinks = 40
	done, names := "/", strings.Split(path, "/")
	for links := 0; len(names) > 0 && links < maxLinks; {
		next := filepath.Join(done, names[0])
		m := mountOf(table, next)
		isOnDisk := strings.HasPrefix(m.Source, "/dev/") && !strings.HasPrefix(m.Type, "fuse")
		if m.Point != "/" && !isOnDisk {
			break
		}
		names = names[1:]
		target, err := os.Readlink(next)
		if err != nil {
			done = next
			continue
		}
		links++
		names = append(strings.Split(target, "/"), names...)
		if filepath.IsAbs(target) {
			done = "/"
		}
	}
	return filepath.Join(done, filepath.Join(names...))
}
