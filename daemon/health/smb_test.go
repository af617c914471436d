// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"scoutfs/mount/mountstate"

	"scoutfs/client/rundir"
	"scoutfs/host/procfs"
	"scoutfs/mount"
)

// smbHost has Samba, and a volume with two mounts. Its mount /mnt/v is also bound to /srv/bound.
type smbHost struct {
	conf       string
	options    mountstate.MountOptions
	lacksSamba bool
}

// findings returns the messages of smb_unsafe.
func (h smbHost) findings(t *testing.T) (list []string) {
	root := t.TempDir()
	files := map[string]string{
		"etc/samba/smb.conf": strings.ReplaceAll(h.conf, "ROOT", root),
		"etc/samba/more":     "oplocks = yes\ninclude = /etc/samba/more",
	}
	if !h.lacksSamba {
		files["usr/sbin/smbd"] = ""
	}
	err := os.Symlink("/mnt/v/s", root+"/link")
	for name, text := range files {
		path := filepath.Join(root, name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644))
	}
	if err != nil {
		t.Fatal(err)
	}
	table := []procfs.Mount{
		{Dev: "8:1", Point: "/"}, {Dev: "0:9", Point: "/mnt/v"},
		{Dev: "0:9", Point: "/srv/bound"}, {Dev: "0:10", Point: "/mnt/v/other"},
	}
	smb := readSMB(root, table, &rundir.Record{Dir: "/mnt/v", Dev: "0:9", Options: h.options})
	_, found := Judge(Facts{
		Host: &Host{SMB: smb}, Vitals: &mount.Vitals{Mounts: make([]mount.Peer, 2)},
	})
	for _, f := range found {
		if f.Code == "smb_unsafe" {
			list = append(list, f.Message)
		}
	}
	return list
}

func TestUnsafeShares(t *testing.T) {
	const share = "[s]\npath = /mnt/v/s\nread only = no\noplocks = no\n"
	const safe = "[global]\noplocks = no\n" + share
	const clustered = "[global]\nclustering = yes\n" + safe
	const withCTDB = share + "vfs objects = fileid\n[global]\nclustering = yes\n"
	const unsafe = safe + "strict sync = no\n"
	exported := func(conf string) smbHost { return smbHost{conf: conf} }
	localLocks := exported(clustered + "vfs objects = fileid")
	localLocks.options.Locks = "local"
	for _, c := range []struct {
		host smbHost
		want string // a part of the only finding
	}{
		{exported(safe), ""},
		{smbHost{conf: unsafe, lacksSamba: true}, ""},
		{smbHost{conf: unsafe + "Write Able = No"}, ""},
		{smbHost{conf: unsafe + "read only = yes\nwrite list = kim"}, "ignores the syncs"},
		{smbHost{conf: unsafe + "available = no"}, ""},
		{smbHost{conf: unsafe + "path = /mnt/volume"}, ""},
		{smbHost{conf: unsafe + "path = /mnt/v/other/s"}, ""},
		{smbHost{conf: unsafe + "path = /mnt"}, "ignores the syncs"},
		{smbHost{conf: unsafe + `directory = "/srv/bound/%U"`}, "ignores the syncs"},
		{smbHost{conf: unsafe + "path = ROOT/link"}, "ignores the syncs"},
		{exported(safe + "strict \\\n sync = off"), "ignores the syncs"},
		{exported(safe + "; strict sync = no"), ""},
		{exported(safe + "include = /etc/samba/more"), "cache files"},
		{exported(safe + "[t]\ncopy = S\noplocks = true"), "the share t cache files"},
		{exported("[global]\noplocks = no\n[s]\npath = /mnt/v"), ""},
		{exported(share), "cache directories"},
		{exported(share + "[Global]\noplocks = no"), ""},
		{exported(share + "smb3 directory leases = no"), "cache directories"},
		{exported(share + "[global]\nsmb3 directory leases = no"), ""},
		{exported(share + "[global]\nsmb2 leases = no"), ""},
		{exported(share + "[global]\nkernel oplocks = yes"), ""},
		{exported(withCTDB + "smb3 directory leases = auto"), ""},
		{exported(withCTDB + "smb3 directory leases = yes"), "cache directories"},
		{exported(clustered), "exclusively"},
		{exported(clustered + "vfs objects = fruit,fileid"), ""},
		{exported(clustered + "vfs objects = fileid\nfileid : algorithm = hostname"), "exclusively"},
		{localLocks, "without locks=local"},
	} {
		got := c.host.findings(t)
		if len(got) != min(len(c.want), 1) || !strings.Contains(strings.Join(got, ""), c.want) {
			t.Errorf("%+v: got %q, want %q", c.host, got, c.want)
		}
	}
}
