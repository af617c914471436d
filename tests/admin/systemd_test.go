// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	. "scoutfs/tests/harness"
)

// A host shuts down while a service writes that has no ordering against the mount, and that
// writes until after the signal to end. The mount was made manually, in a unit that has ended.
// All writes are on the volume, and none is below the mount point.
func TestShutdown(t *testing.T) {
	v := NewVolume(t)
	c := NewSystemdHost(v)
	c.Write("etc/systemd/system/mounts.service", `
[Service]
Type=oneshot
ExecStart=/sbin/scoutfs mount -o metadev_path=/volume/meta,quorum_slot_nr=0 /volume/data /mnt/archive
`)
	c.Write("etc/systemd/system/writes.service", `
[Unit]
Requires=basic.target mounts.service
After=mounts.service
[Service]
ExecStart=/root/writes
`)
	c.Write("root/writes", `#!/bin/bash
left=-1; trap 'left=30' TERM
for ((i = 1; left != 0; i++, left--)); do
  echo $i >/mnt/archive/$i && echo $i >>/volume/written || echo $i >>/volume/failed
  sleep 0.1
done
`)
	shutdown := c.Boot("writes.service")
	written := filepath.Join(filepath.Dir(v.Meta), "written")
	for end := time.Now().Add(Limit); ; time.Sleep(20 * time.Millisecond) {
		if b, _ := os.ReadFile(written); bytes.Count(b, []byte("\n")) > 5 {
			break
		}
		if time.Now().After(end) {
			t.Fatal("nothing is written")
		}
	}
	shutdown()
	if below, err := os.ReadDir(filepath.Join(c.Root, "mnt/archive")); err != nil || len(below) > 0 {
		t.Errorf("%d files below the mount point, %v", len(below), err)
	}
	if b, err := os.ReadFile(filepath.Join(filepath.Dir(v.Meta), "failed")); err == nil {
		t.Errorf("failed writes: %s", b)
	}
	b, err := os.ReadFile(written)
	if err != nil {
		t.Fatal(err)
	}
	v.Check()
	v.Mount()
	n := bytes.Count(b, []byte("\n"))
	if got := v.Sh("cat $(ls | sort -n)"); got != string(b) {
		t.Errorf("%d files were written, but %d are there", n, strings.Count(got, "\n"))
	}
	if n < 30 {
		t.Errorf("only %d files: the service was killed", n)
	}
}

const restartScript = `
upgrade() { { scoutfs upgrade $dir; grep kept; } <$dir/file; works "$1"; }
logged() { await "journalctl -b -t scoutfs -p $1..$1 | grep '$2'"; }

systemctl start mnt-archive.mount
logged info 'msg=mounted.*daemon="mount /mnt/archive"'
echo kept >$dir/file; sync $dir/file
upgrade 'daemon .* runs'
scoutfs mount -o remount,ro /volume/data $dir
options=$(findmnt -no VFS-OPTIONS $dir)
mv /volume/meta /volume/away; crash
shows 'status=1/FAILURE'
await "scoutfs health | grep 'run: journalctl'"
mv /volume/away /volume/meta
works 'daemon .* runs'
logged err 'the daemon has died'
[ "$(findmnt -no VFS-OPTIONS $dir)" = "$options" ]
unmount

mount $dir
mv /volume/meta /volume/away; crash
await "umount $dir"
gone
mv /volume/away /volume/meta

mv /etc/fstab /etc/fstab.away; systemctl daemon-reload
systemctl start scoutfs@mnt-archive
await 'systemctl is-active scoutfs-mounted@mnt-archive.target'
upgrade mounted
crash
shows 'Status: .the daemon has ended'
works mounted
unmount
lacks '^[^=]*(nothing is mounted|not a volume|is in use by|unmount /)' journalctl -b -t scoutfs

# The agent follows its mount.
systemctl start scoutfs@mnt-archive
mkdir /volume/copies; scoutfs archive init --to /volume/copies $dir; sync $dir
systemctl enable --now $agent; serves
# It copies and recalls under the restrictions of its unit, and the file keeps its privileges.
grep -x 'CapEff:.000000000020001f' /proc/$(systemctl show -P MainPID $agent)/status
seq 100000 >$dir/tool; chown 1:1 $dir/tool; chmod 6750 $dir/tool
mode=$(stat -c '%a %u %y' $dir/tool)
systemctl cat $agent | sed 's/run --wait/run --now/; /^Restart/d' >/etc/systemd/system/once@.service
systemctl start --wait once@mnt-archive
sed 's/run --now/dump/' /etc/systemd/system/once@.service >/etc/systemd/system/dump@.service
systemctl start --wait dump@mnt-archive
await "journalctl -b -u dump@mnt-archive | grep dumped"
lacks 'through the mount' journalctl -b -u dump@mnt-archive
scoutfs archive release $dir/tool
[ $(scoutfs stat -s online_blocks $dir/tool) = 0 ]
cmp $dir/tool <(seq 100000)
[ "$(stat -c '%a %u %y' $dir/tool)" = "$mode" ]
# It gives a user a deleted file back, without its privileges.
rm $dir/tool; chown 1 $dir
setpriv --reuid=1 --regid=1 --clear-groups scoutfs archive undelete $dir/tool
[ "$(stat -c '%a %u %y' $dir/tool)" = "${mode#6}" ]
systemctl stop scoutfs@mnt-archive
unmounted
systemctl start scoutfs@mnt-archive; serves
crash; works mounted; serves
systemctl stop scoutfs@mnt-archive
gone mnt-archive.mount

scoutfs mount -o metadev_path=/volume/meta,quorum_slot_nr=0 /volume/data $dir; serves
await "systemctl is-active mnt-archive.mount"
systemctl stop mnt-archive.mount
gone mnt-archive.mount

mv /etc/fstab.away /etc/fstab; systemctl daemon-reload
systemctl start $agent
await "journalctl -b -u $agent | grep 'is not in a mount'"
unmounted
systemctl stop $agent
systemctl start mnt-archive.mount; serves
systemctl stop mnt-archive.mount
gone mnt-archive.mount
`

// systemd mounts again after the death of a daemon, from fstab and as a service, also if the first
// attempt fails, and after an upgrade. After umount no unit remains, whether the mount was dead or
// not. The archive agent stops and starts with a mount of each kind, and never mounts a volume
// itself.
func TestSystemdRestarts(t *testing.T) { RunUnderSystemd(t, restartScript) }

const busyScript = `
recalls() {
  await "systemctl is-active $agent"
  scoutfs archive release $dir/file
  [ $(scoutfs stat -s online_blocks $dir/file) = 0 ]
  timeout 60 cmp $dir/file <(seq 10000)
}
systemctl start mnt-archive.mount
mkdir /volume/copies; scoutfs archive init --to /volume/copies $dir
seq 10000 >$dir/file; scoutfs archive run --now $dir
systemctl start $agent; serves
cd $dir
refuses '' systemctl stop mnt-archive.mount
recalls

systemctl stop $agent
refuses '' systemctl stop mnt-archive.mount
[ -z "$(systemctl show -P Job $agent)" ]
refuses '' systemctl is-active $agent

systemctl enable --now $agent; serves
cd /
systemctl stop mnt-archive.mount
unmounted
refuses '' scoutfs umount $dir
systemctl reset-failed mnt-archive.mount # systemd remembers the stops that have failed
gone mnt-archive.mount

mv /etc/fstab /etc/fstab.away; systemctl daemon-reload
systemctl start scoutfs@mnt-archive; serves
cd $dir
systemctl stop --no-block scoutfs@mnt-archive
shows 'stays until it is free'
recalls
cd /
gone mnt-archive.mount
unmounted
`

// A mount that cannot be stopped keeps its archive agent, unless that was stopped before. A service
// still unmounts as soon as the last program has left.
func TestSystemdBusyMount(t *testing.T) { RunUnderSystemd(t, busyScript) }

// The service "server" keeps the mount open, as a file server does. Its "front" stops before it,
// and only while the file /run/hold is absent. A cluster manager starts "managed".
const followerScript = `
alive=scoutfs-alive@mnt-archive.service
follower() {
  printf '%s\n' '[Unit]' BindsTo=$alive After=$alive StartLimitIntervalSec=0 '[Service]' WorkingDirectory=-$dir \
    'ExecStart=sleep infinity' "${@:2}" >/etc/systemd/system/$1.service
}
uses_mount() { await "grep kept /proc/\$(systemctl show -P MainPID $1)/cwd/file"; }
stopped() { await "[ \$(systemctl show -P ActiveState $1) = inactive ]"; }
follower server '[Install]' WantedBy=$alive
follower front "ExecStop=sh -c 'while [ -e /run/hold ]; do sleep 0.1; done'" '[Unit]' After=server.service \
  '[Install]' WantedBy=$alive
follower managed

systemctl start mnt-archive.mount
echo kept >$dir/file; sync $dir/file
[ -z "$(journalctl -qb -u $alive)" ]
systemctl enable --now server front
systemctl start managed
pid=$(systemctl show -P MainPID server)
scoutfs upgrade $dir
[ $(systemctl show -P MainPID server) = $pid ]

# The stop of the server still waits for its turn when the new daemon starts.
touch /run/hold; crash
works 'daemon .* runs'
rm /run/hold
uses_mount server; uses_mount front; stopped managed

systemctl stop mnt-archive.mount
unmounted; stopped server
refuses '' systemctl start server
await "journalctl -b -u $alive | grep 'no daemon serves $dir'"
unmounted

mv /etc/fstab /etc/fstab.away; systemctl daemon-reload
systemctl start scoutfs@mnt-archive; uses_mount server
crash; uses_mount server
systemctl stop scoutfs@mnt-archive
unmounted

by_hand() { scoutfs mount -o metadev_path=/volume/meta,quorum_slot_nr=0 /volume/data $dir; }
by_hand; uses_mount server
crash; stopped server
by_hand; uses_mount server
umount -l $dir; stopped server
`

// A service that follows the daemon is stopped when the daemon dies or its mount is gone, and is
// started on the new mount, with each kind of mount. An upgrade leaves it alone.
func TestSystemdFollowers(t *testing.T) { RunUnderSystemd(t, followerScript) }

// No NFS server runs, so the unit only says whether it would have closed the server's sockets.
const nfsFollowerScript = `
alive=scoutfs-alive@mnt-archive.service
server() {
  printf '%s\n' '[Unit]' "$@" '[Service]' 'ExecStart=sleep infinity' >/etc/systemd/system/nfs-server.service
  systemctl daemon-reload; systemctl restart nfs-server
}
logged() { journalctl --sync; journalctl -qb -t scoutfs --grep "$1"; }
systemctl start mnt-archive.mount
echo kept >$dir/file; sync $dir/file
server; systemctl start $alive
crash; await "[ \$(systemctl show -P ActiveState $alive) = inactive ]"; works 'daemon .* runs'
refuses '' logged 'NFS'

systemctl start $alive; server BindsTo=$alive After=$alive
crash; await "logged 'the NFS server takes no calls'"; works 'daemon .* runs'
refuses '' logged 'clients of NFS'
systemctl stop mnt-archive.mount
`

// Only a server that systemd is going to stop may lose its sockets. The unit's restrictions must
// let it hold the connection.
func TestSystemdDisconnectsOnlyFollower(t *testing.T) { RunUnderSystemd(t, nfsFollowerScript) }
