// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"fmt"
	"testing"

	. "scoutfs/tests/harness"
)

// otherUser runs a command as a user without rights.
const otherUser = `other() { setpriv --reuid 65534 --regid 65534 --clear-groups "$@"; }
`

// openDevices puts the files of a volume where every user can reach them, and returns a function
// that runs a script there.
func openDevices(t *testing.T) (v *Volume, sh func(script string)) {
	dir := t.TempDir()
	MustBash(t, fmt.Sprintf("cd %s; chmod 755 . ..; truncate -s 32G meta; truncate -s 256M data", dir))
	v = Unformatted(t)
	v.Meta, v.Data = dir+"/meta", dir+"/data"
	return v, func(script string) {
		t.Helper()
		MustBash(t, otherUser+`
			open() { chgrp 65534 meta; chmod 660 meta; setfacl -m u:65534:r data; other head -c 1 meta data; }
			closed() { for f in meta data; do refuses 'Permission denied' other head -c 1 $f; done; }
			cd `+dir+"\n"+script)
	}
}

func TestDevicesAreClosedToOtherUsers(t *testing.T) {
	v, sh := openDevices(t)
	sh("open")
	Refused(t, []string{"meta"}, v.MountArgs()...)
	sh("other head -c 1 meta data") // files without a volume keep their modes
	v.Must("mkfs", "-A", "--no-cluster-key", "-Q", fmt.Sprint("0,127.0.0.1,", v.Port), v.Meta, v.Data)
	sh("closed; open")
	v.Mount()
	WantText(t, v.Log(), "other users could open a device")
	sh("closed; open")
	v.MustUpgrade()
	sh("closed")
	v.Umount()

	scoutfs := fmt.Sprintf("scoutfs() { %s \"$@\"; }\n", Bin)
	sh(scoutfs + `open; meta=$(losetup --find --show meta); data=$(losetup --find --show data)
		trap 'losetup --detach $meta $data' EXIT
		scoutfs mount -o quorum_slot_nr=0,metadev_path=$meta $data ` + v.Mnt + `
		scoutfs umount ` + v.Mnt + `; closed`)
	sh(scoutfs + `open; mkdir -p above/snapshot; mount --bind -o ro . above/snapshot
		trap 'umount -l above/snapshot' EXIT
		mount="mount -o ro,metadev_path=above/snapshot/meta above/snapshot/data ` + v.Mnt + `"
		refuses 'other users can open .*/meta.* chmod 700 on a directory above' scoutfs $mount
		chmod 700 above; scoutfs $mount; scoutfs umount ` + v.Mnt)
}

func TestTrustedNamesAreHidden(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Trees(`chmod 777 .; chmod 755 ..; mkdir d; echo a >d/f
		setfattr -n trusted.secret -v 1 d d/f; setfattr -n user.a -v 1 d/f
		says trusted.secret getfattr -m - d/f
		lacks trusted U getfattr -m - d d/f
		lacks trusted setpriv --bounding-set=-sys_admin getfattr -m - d/f
		lacks trusted unshare --user --map-root-user getfattr -m - d/f
		lacks . U cp -r --preserve=xattr d gnu
		lacks . U scoutfs cp -a d ours
		for copy in gnu ours; do says user.a getfattr -m - $copy/f; done`)
}

func TestRetentionHoldsAgainstACLs(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Trees(`chmod 755 . ..; echo a >f; setfacl -m u:7:r f; chown 65534 f; chmod 4640 f; before=$(getfacl f)
		scoutfs set-attr-x --retention 1 f
		` + otherUser + `
		for change in '-m o::rw' '-m u:8:r' '-x u:7' -b; do refuses 'not permitted' other setfacl $change f; done
		refuses 'not permitted' other setfattr -x system.posix_acl_access f
		version=$(scoutfs stat -s data_version f)
		setpriv --bounding-set=-fsetid scoutfs release -V $version f
		alike <(getfacl f) <(echo "$before"; echo)
		scoutfs set-attr-x --retention 0 f; other setfacl -b f`)
}
