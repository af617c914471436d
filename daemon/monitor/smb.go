// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package monitor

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
			found(show, "the share %s ignores the syncs of its clients, so a crash loses their data: "+
				"remove 'strict sync = no' from smb.conf", s.Name)
		}
		missesChanges := (s.Oplocks || s.LeasesDirectories) && len(f.Vitals.Mounts) > 1
		switch {
		case missesChanges && s.Oplocks:
			found(show, "clients of the share %s cache files, and miss the changes of other mounts: "+
				"set 'oplocks = no' in [global] of smb.conf, and no other value in the share", s.Name)
		case missesChanges:
			found(show, "from Samba 4.22 on, clients of the share %s cache directories, and miss the changes of "+
				"other mounts: set 'oplocks = no' in [global] of smb.conf", s.Name)
		}
		if s.Clustered && !s.HasFileIDs {
			found(show, "two hosts can grant a file of the share %s exclusively: add fileid to its 'vfs objects' "+
				"in smb.conf, with the default algorithm", s.Name)
		}
		if s.Clustered && smb.LocalLocks {
			found(manual, "the share %s is clustered, but locks on the volume hold only on this host: "+
				"mount again without locks=local", s.Name)
		}
	}
}
