// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import "testing"

// An installation never makes a directory /sbin or leaves DESTDIR, and keeps the configuration.
func TestInstall(t *testing.T) {
	for name, c := range map[string]struct{ before, after string }{
		"empty":         {":", "test ! -e sbin; cd usr/sbin"},
		"directory":     {"mkdir sbin; mkdir -p etc/scoutfs; echo mine >$conf", "grep -x mine $conf; cd sbin"},
		"relative link": {"ln -s usr/bin sbin", "test -L sbin; cd usr/bin"},
		"absolute link": {"ln -s $outside sbin", "test -L sbin; rmdir $outside; cd ./$outside"},
	} {
		out, err := command(limit, "env", "DESTDIR="+t.TempDir()+"/a root", "outside="+t.TempDir(), "PROGRAM="+bin, "sh", "-exc", `
conf=etc/scoutfs/scoutfs-fenced.conf
(mkdir "$DESTDIR"; cd "$DESTDIR"; `+c.before+`)
make -C .. -o build install PREFIX=/opt
cd "$DESTDIR"
opt/sbin/scoutfs-fenced --help
ls $conf opt/share/man/man8/scoutfs-mount.8 opt/share/man/man8/mount.scoutfs.8 opt/share/man/man5/scoutfs.5 opt/share/doc/scoutfs/doc/install.md
for unit in @ -archive@ -fenced; do grep ^ExecStart=/opt/sbin/scoutfs opt/lib/systemd/system/scoutfs$unit.service; done
`+c.after+`
test -x umount.fuse.scoutfs
test "$(readlink mount.scoutfs)" = /opt/sbin/scoutfs`)
		if err != nil {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}
