// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"testing"

	. "scoutfs/tests/harness"
)

// An installation never makes a directory /sbin or leaves DESTDIR, and keeps the configuration.
func TestInstall(t *testing.T) {
	for name, c := range map[string]struct{ before, after string }{
		"empty":         {":", "test ! -e sbin; cd usr/sbin"},
		"directory":     {"mkdir sbin; mkdir -p etc/scoutfs; echo mine >$conf", "grep -x mine $conf; cd sbin"},
		"relative link": {"ln -s usr/bin sbin", "test -L sbin; cd usr/bin"},
		"absolute link": {"ln -s $outside sbin", "test -L sbin; rmdir $outside; cd ./$outside"},
	} {
		out, err := Command(Limit, "env", "DESTDIR="+t.TempDir()+"/a root", "outside="+t.TempDir(),
			"PROGRAM="+Bin, "bash", "-c", StrictBash+`
conf=etc/scoutfs/scoutfs-fenced.conf
(mkdir "$DESTDIR"; cd "$DESTDIR"; `+c.before+`)
make -C .. install PREFIX=/opt
cd "$DESTDIR"
opt/sbin/scoutfs-fenced --help
opt/bin/scoutfs --version
grep ^SCOUTFS_FENCED_RUN=/opt/libexec/scoutfs/scoutfs-fence-hosts opt/share/doc/scoutfs/scoutfs-fenced.conf
grep '^exec /opt/sbin/scoutfs fence' opt/libexec/scoutfs/scoutfs-fence-hosts
test -x opt/libexec/scoutfs/scoutfs-ipmitool
test $(stat -c %a etc/scoutfs/fence-hosts.conf) = 600
ls $conf opt/share/man/man8/scoutfs-mount.8 opt/share/man/man8/mount.scoutfs.8 opt/share/man/man5/scoutfs{,-policy}.5 opt/share/doc/scoutfs/{CHANGELOG,doc/start/install}.md
ls opt/share/doc/scoutfs/doc/{README,guide/archive,reference/interfaces}.md
for page in opt/share/doc/scoutfs/{CONTRIBUTING.md,doc/design,doc/reference/{format,protocol,benchmarks,ioctls}.md}; do test ! -e $page; done
for unit in @ -archive@ -fenced; do grep ^ExecStart=/opt/sbin/scoutfs opt/lib/systemd/system/scoutfs$unit.service; done
`+c.after+`
test -x umount.fuse.scoutfs
test "$(readlink mount.scoutfs)" = /opt/sbin/scoutfs`)
		if err != nil {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}

// installScript runs a script in which $root is a new directory and $make runs the Makefile.
func installScript(t *testing.T, script string) {
	t.Helper()
	out, err := Command(Limit, "env", "root="+t.TempDir()+"/a root", "make=make -sC ..", "PROGRAM="+Bin,
		"unshare", "--mount", "bash", "-c",
		StrictBash+`mkdir "$root"; tree() { find "$root" -printf '%P\n' | sort; }`+script)
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// The link for users must not replace the program where sbin and bin are one directory.
func TestInstallWithMergedBin(t *testing.T) {
	installScript(t, `
mkdir -p "$root"/usr/bin; ln -s bin "$root"/usr/sbin
DESTDIR=$root $make install PREFIX=/usr
"$root"/usr/bin/scoutfs --version`)
}

// An uninstallation removes all that installations have made, except the configuration. It keeps
// other files, and directories that were there before.
func TestUninstall(t *testing.T) {
	installScript(t, `
export DESTDIR=$root
mkdir -p "$root"/{sbin,etc/scoutfs,opt/share/man/man8,var/lib/scoutfs/fsid}
before=$(tree)
refuses 'does not exist: give the PREFIX' $make uninstall PREFIX=/opt
$make install PREFIX=/opt
touch "$root"/opt/share/doc/scoutfs/old.md "$root"/opt/sbin/other
echo /opt/share/doc/scoutfs/old.md >>"$root"/opt/share/scoutfs/installed-files # as if an earlier version had it
$make install PREFIX=/opt
$make uninstall PREFIX=/opt
rm "$root"/etc/scoutfs/{scoutfs-fenced,fence-hosts}.conf "$root"/opt/sbin/other
rmdir "$root"/opt/sbin
diff <(echo "$before") <(tree)`)
}

// An installation leaves the files of other packages alone, and so does an uninstallation.
func TestInstallBesideOtherPackages(t *testing.T) {
	installScript(t, `
export DESTDIR=$root
mkdir "$root"/{sbin,etc}
echo 'PRUNEFS="nfs"' >"$root"/etc/updatedb.conf
echo other >"$root"/sbin/umount.fuse
$make install PREFIX=/usr
test -x "$root"/sbin/umount.fuse.scoutfs
grep -x 'options fuse enable_uring=1' "$root"/usr/lib/modprobe.d/scoutfs.conf
mkdir -p "$root"/sys/module/fuse/parameters
echo N >"$root"/sys/module/fuse/parameters/enable_uring
systemd-tmpfiles --root="$root" --create
grep -x Y "$root"/sys/module/fuse/parameters/enable_uring

$make uninstall PREFIX=/usr
test "$(ls "$root"/sbin)" = umount.fuse
test "$(cat "$root"/etc/updatedb.conf)" = 'PRUNEFS="nfs"'`)
}

// An uninstallation keeps the mount helpers if a later installation has taken them over.
func TestUninstallBesideAnother(t *testing.T) {
	installScript(t, `
export DESTDIR=$root
$make install PREFIX=/opt
$make install PREFIX=/usr
$make uninstall PREFIX=/opt
test ! -e "$root"/opt
cd "$root"/usr/sbin
ls -L scoutfs umount.fuse.scoutfs umount.fuse.scoutfs-status
test "$(readlink mount.scoutfs)" = /usr/sbin/scoutfs`)
}

// An uninstallation from the running system removes nothing while a volume is mounted.
func TestUninstallWhileMounted(t *testing.T) {
	v := NewVolume(t).Mount()
	installScript(t, `
mount -t tmpfs tmpfs /etc # gets the configuration
HELPERDIR=$root/helpers $make install PREFIX="$root"
before=$(tree)
refuses 'unmount .*`+v.Mnt+`.* first' $make uninstall PREFIX="$root"
diff <(echo "$before") <(tree)
umount -il -a -t fuse.scoutfs,fuseblk.scoutfs # only in the namespace of this script
$make uninstall PREFIX="$root"
test -z "$(tree)"
test -e /etc/scoutfs/scoutfs-fenced.conf`)
}

// A user's installation has all that lies under the prefix, or nothing.
func TestInstallByUser(t *testing.T) {
	NewVolume(t).Mount() // which does not depend on that installation
	inUsersClone(t, `
refuses 'nothing was installed.* /usr/local.*use sudo' user make install
user mkdir -p $prefix/share
mkdir $prefix/share/man
refuses 'nothing was installed.*/share/man ' user make install PREFIX=$prefix
test "$(ls $prefix)" = share
rmdir $prefix/share/man

says 'left out, because they need root' user make install PREFIX=$prefix
user $prefix/bin/scoutfs --version
user make uninstall PREFIX=$prefix
rmdir $prefix/share $prefix`)
}
