// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"scoutfs/client/rundir"
	"scoutfs/host/procfs"
	"scoutfs/host/smbconf"
)

// sambaServers are the places of the program. The configuration stays when it is removed.
var sambaServers = []string{"/usr/sbin/smbd", "/usr/local/sbin/smbd"}

// readSMB returns how this host shares the mount of a record. root is empty except in tests. It
// accesses no volume.
func readSMB(root string, table []procfs.Mount, r *rundir.Record) (smb SMB) {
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
		smb.Shares = append(smb.Shares, SMBShare{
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

// SMBShare is a share of Samba that has files of the mount.
type SMBShare struct {
	Name         string
	Writable     bool
	Oplocks      bool
	IgnoresSyncs bool
	Clustered    bool // CTDB joins the server with those of other hosts
	HasFileIDs   bool // they are the same on all hosts

	LeasesDirectories bool // Samba 4.22 and later let clients cache directories
}

// SMB is how a host shares a mount.
type SMB struct {
	Shares     []SMBShare
	LocalLocks bool // the mount has the option locks=local
}

// smbUnsafe reports the settings with which clients lose data or miss changes.
func smbUnsafe(f *Facts, found report) {
	const show, manual = "testparm -s", "man mount.scoutfs"
	smb := f.host().SMB
	for _, s := range smb.Shares {
		if s.Writable && s.IgnoresSyncs {
			found.about(s.Name+" strict sync")(show,
				"the share %s ignores the syncs of its clients, so a crash loses their data: "+
					"remove 'strict sync = no' from smb.conf", s.Name)
		}
		missesChanges := (s.Oplocks || s.LeasesDirectories) && len(f.Vitals.Mounts) > 1
		switch {
		case missesChanges && s.Oplocks:
			found.about(s.Name+" oplocks")(show,
				"clients of the share %s cache files, and miss the changes of other mounts: "+
					"set 'oplocks = no' in [global] of smb.conf, and no other value in the share", s.Name)
		case missesChanges:
			found.about(s.Name+" oplocks")(show,
				"from Samba 4.22 on, clients of the share %s cache directories, and miss the changes of "+
					"other mounts: set 'oplocks = no' in [global] of smb.conf", s.Name)
		}
		if s.Clustered && !s.HasFileIDs {
			found.about(s.Name+" fileid")(show,
				"two hosts can grant a file of the share %s exclusively: add fileid to its 'vfs objects' "+
					"in smb.conf, with the default algorithm", s.Name)
		}
		if s.Clustered && smb.LocalLocks {
			found.about(s.Name+" locks")(manual,
				"the share %s is clustered, but locks on the volume hold only on this host: "+
					"mount again without locks=local", s.Name)
		}
	}
}
