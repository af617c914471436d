// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"scoutfs/mount/mountstate"

	"scoutfs/client/rundir"
	"scoutfs/host/nfsd"
	"scoutfs/host/procfs"
	"scoutfs/mount"
)

func TestUnsafeExports(t *testing.T) {
	t.Cleanup(func() { cannotDisconnect = nfsd.CannotDisconnect })
	const safe = "/v/share\t*(rw,sync,fsid=1)\n"
	volumeOn := func(dir string) procfs.Mount { return procfs.Mount{Point: dir, Dev: "0:300", Type: "fuse.scoutfs"} }
	table := []procfs.Mount{{Point: "/", Dev: "8:1"}, volumeOn("/v"), volumeOn("/bound"), {Point: "/v/tmp", Dev: "0:9"}}
	for name, c := range map[string]struct {
		exports, used, leases, pids string
		options                     mountstate.MountOptions
		more                        procfs.Mount
		lacksDestroy                bool
		want                        string // a part of the only warning
	}{
		"as in the guide":       {exports: safe, leases: "0\n"},
		"no export":             {leases: "1\n", options: mountstate.MountOptions{NoNFSSync: true}},
		"other file systems":    {exports: "/vv\t*(rw,async)\n/v/tmp/a\t*(rw,async)\n", leases: "1\n"},
		"only for reading":      {exports: "/v\t*(ro,async)\n", options: mountstate.MountOptions{NoNFSSync: true}},
		"async":                 {exports: "/v/a\th(rw,async)\n/v/a\ti(rw,async)\n", want: "/v/a has the option async"},
		"a bind mount":          {exports: "/bound/a\t*(rw,async)\n", want: "/bound/a has the option async"},
		"the root":              {exports: "/v\t*(rw,sync)\n", want: "add the option mountpoint"},
		"the guarded root":      {exports: "/v\t*(rw,sync,mountpoint)\n"},
		"leases":                {exports: "/v/a\t*(ro)\n", leases: "1\n"}, // the daemon refuses the server
		"no commits":            {exports: safe, options: mountstate.MountOptions{NoNFSSync: true}, want: "nonfs_sync"},
		"a container":           {exports: safe, pids: "pid:[7]", leases: "0\n"},
		"leases in a container": {exports: safe, pids: "pid:[7]", leases: "1\n", want: "delegates"},
		"a prepared one":        {exports: safe, pids: "pid:[7]", options: mountstate.MountOptions{Export: true}},
		"no SOCK_DESTROY":       {exports: safe, lacksDestroy: true, want: "cannot end the connections"},
		"the same, no export":   {lacksDestroy: true},
		"a table on a volume":   {used: "/v\t*(rw,async)\n", more: volumeOn("/var/lib/nfs"), want: "async"},
	} {
		cannotDisconnect = func() bool { return c.lacksDestroy }
		root := t.TempDir()
		for path, text := range map[string]string{
			nfsd.ExportTable: c.exports, nfsd.UsedExports: c.used, nfsd.LeasesSwitch: c.leases,
		} {
			err := os.MkdirAll(filepath.Dir(root+path), 0o755)
			if err := errors.Join(err, os.WriteFile(root+path, []byte(text), 0o644)); err != nil {
				t.Fatal(err)
			}
		}
		r := &rundir.Record{Dev: "0:300", PIDNS: c.pids, Options: c.options}
		host := &Host{NFS: readNFS(root, append(slices.Clone(table), c.more), r)}
		_, findings := Judge(Facts{Dir: "/v", Vitals: &mount.Vitals{}, Host: host})
		findings = slices.DeleteFunc(findings, func(f Finding) bool { return f.Code != "nfs_unsafe" })
		isWarned := len(findings) == 1 && strings.Contains(findings[0].Message, c.want)
		if c.want == "" && len(findings) > 0 || c.want != "" && !isWarned {
			t.Errorf("%s: want %q: %+v", name, c.want, findings)
		}
	}
}
