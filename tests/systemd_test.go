// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/tests/rig/testenv"
)

// systemdHost is a container that acts as a separate host with this host's programs: systemd runs
// the units of the test.
type systemdHost struct {
	t     *testing.T
	root  string
	binds []string
}

// newSystemdHost makes the root directory of a container. The volume's files are in /volume there.
func newSystemdHost(v *volume) *systemdHost {
	v.t.Helper()
	if _, err := exec.LookPath("systemd-nspawn"); err != nil {
		testenv.Missing(v.t, "needs the package systemd-container")
	}
	c := &systemdHost{t: v.t, root: openDir(v.t)}
	for _, dir := range []string{
		"etc/systemd/system", "mnt/archive", "root", "run", "tmp", "usr/sbin", "var/log/journal", "volume",
	} {
		if err := os.MkdirAll(filepath.Join(c.root, dir), 0o755); err != nil {
			v.t.Fatal(err)
		}
	}
	for _, name := range []string{"bin", "sbin", "lib", "lib32", "lib64", "libx32"} {
		if to, err := os.Readlink("/" + name); err == nil {
			c.symlink(to, name)
		}
	}
	dirs, _ := filepath.Glob("/usr/*")
	for _, dir := range dirs {
		if dir != "/usr/sbin" { // it gets the mount helpers
			c.binds = append(c.binds, "--bind-ro="+dir)
		}
	}
	for _, file := range []string{
		"/etc/passwd", "/etc/group", "/etc/ld.so.cache", bin, "../packaging/umount.fuse.scoutfs",
	} {
		to := file
		if !strings.HasPrefix(file, "/etc/") {
			to = "usr/sbin/" + filepath.Base(file)
		}
		b, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(filepath.Join(c.root, to), b, 0o755)
		}
		if err != nil {
			v.t.Fatal(err)
		}
	}
	c.symlink("scoutfs", "usr/sbin/mount.scoutfs")
	c.symlink("umount.fuse.scoutfs", "usr/sbin/umount.fuseblk.scoutfs")
	c.write("etc/machine-id", strings.Repeat("1", 32)+"\n")
	c.binds = append(c.binds, "--bind="+filepath.Dir(v.meta)+":/volume", "--bind=/dev/fuse", "--bind=/dev/loop-control")
	return c
}

func (c *systemdHost) symlink(to, name string) {
	c.t.Helper()
	if err := os.Symlink(to, filepath.Join(c.root, name)); err != nil {
		c.t.Fatal(err)
	}
}

func (c *systemdHost) write(name, text string) {
	c.t.Helper()
	if err := os.WriteFile(filepath.Join(c.root, name), []byte(text), 0o755); err != nil {
		c.t.Fatal(err)
	}
}

// boot starts the container with a unit and its dependencies. The returned function shuts it down
// like a host, and waits for that. Containers must not share a control group, since each systemd
// removes the empty groups in which the other is about to start a service.
func (c *systemdHost) boot(unit string) (shutdown func()) {
	c.t.Helper()
	args := append([]string{"-q", "-D", c.root,
		"--register=no", "--keep-unit", "--private-network", "--capability=all", "--console=pipe",
		"--system-call-filter=open_by_handle_at", // the archiver opens inodes by number
		"--kill-signal=SIGRTMIN+4"}, c.binds...)
	allowTmp(c.t)
	cmd := inNewCgroup(c.t, "systemd-nspawn",
		append(args, "/usr/lib/systemd/systemd", "--unit="+unit, "--show-status=no")...)
	var out lockedBuffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	ended := endOf(cmd)
	c.t.Cleanup(func() {
		_ = cmd.Process.Kill()
		if c.t.Failed() {
			journal, _ := command(limit, "journalctl", "--root", c.root, "-o", "cat", "-n", "40")
			c.t.Logf("the container:\n%s%s", out.String(), journal)
		}
	})
	return func() {
		c.t.Helper()
		if err := cmd.Process.Signal(unix.SIGTERM); err != nil {
			c.t.Fatal(err)
		}
		select {
		case <-ended: // its exit code also reports directories that it left in /run
		case <-time.After(5 * time.Minute):
			c.t.Fatal("the container does not shut down")
		}
	}
}

// A host shuts down while a service writes that has no ordering against the mount, and that
// writes until after the signal to end. The mount was made manually, in a unit that has ended.
// All writes are on the volume, and none is below the mount point.
func TestShutdown(t *testing.T) {
	v := newVolume(t)
	c := newSystemdHost(v)
	c.write("etc/systemd/system/mounts.service", `
[Service]
Type=oneshot
ExecStart=/sbin/scoutfs mount -o metadev_path=/volume/meta,quorum_slot_nr=0 /volume/data /mnt/archive
`)
	c.write("etc/systemd/system/writes.service", `
[Unit]
Requires=basic.target mounts.service
After=mounts.service
[Service]
ExecStart=/root/writes
`)
	c.write("root/writes", `#!/bin/bash
left=-1; trap 'left=30' TERM
for ((i = 1; left != 0; i++, left--)); do
  echo $i >/mnt/archive/$i && echo $i >>/volume/written || echo $i >>/volume/failed
  sleep 0.1
done
`)
	shutdown := c.boot("writes.service")
	written := filepath.Join(filepath.Dir(v.meta), "written")
	for end := time.Now().Add(limit); ; time.Sleep(20 * time.Millisecond) {
		if b, _ := os.ReadFile(written); bytes.Count(b, []byte("\n")) > 5 {
			break
		}
		if time.Now().After(end) {
			t.Fatal("nothing is written")
		}
	}
	shutdown()
	if below, err := os.ReadDir(filepath.Join(c.root, "mnt/archive")); err != nil || len(below) > 0 {
		t.Errorf("%d files below the mount point, %v", len(below), err)
	}
	if b, err := os.ReadFile(filepath.Join(filepath.Dir(v.meta), "failed")); err == nil {
		t.Errorf("failed writes: %s", b)
	}
	b, err := os.ReadFile(written)
	if err != nil {
		t.Fatal(err)
	}
	v.check()
	v.mount()
	n := bytes.Count(b, []byte("\n"))
	if got := v.sh("cat $(ls | sort -n)"); got != string(b) {
		t.Errorf("%d files were written, but %d are there", n, strings.Count(got, "\n"))
	}
	if n < 30 {
		t.Errorf("only %d files: the service was killed", n)
	}
}

// scriptHead begins the scripts that run in the container. Each step waits for a state, not for a
// time.
const scriptHead = `#!/bin/bash
exec >/volume/log 2>&1
# The status only helps a reader of the log. It fails if a unit is stopping or has just gone.
trap '{ rc=$?; set +x; } 2>/dev/null; systemctl status "scoutfs*" || true
  echo $rc >/volume/rc; mv /volume/rc /volume/result' EXIT
` + strictBash + `set -x
dir=/mnt/archive
# Commands such as systemctl status fail in some awaited states, so only the grep after them counts.
await() { local -; set +x +o pipefail; until eval "$1" &>/dev/null; do ((SECONDS < 240)); sleep 0.2; done; }
shows() { await "systemctl status 'scoutfs*' | grep '$1'"; }
crash() { pid=$(grep -oP '"pid":\K\d+' /run/scoutfs/mounts/*.json); kill -9 $pid; await "test ! -e /proc/$pid"; }
works() { await "stat -f $dir && grep kept $dir/file"; shows "Status: .$1"; await "systemctl is-active mnt-archive.mount"; }
# Failed units are listed too. In a container with cgroup v1 systemd may not learn that a scope is empty.
no_units() {
  local units
  units=$(systemctl list-units --no-legend "$@") || return
  lacks . sed '/\.scope  *loaded  *active  *running/d' <<<"$units"
}
gone() { await "no_units 'scoutfs*' $* && lacks '^scoutfs$' cat /proc/[0-9]*/comm"; }
unmounted() { lacks " $dir " cat /proc/mounts; }
unmount() {
  umount $dir
  gone mnt-archive.mount
  unmounted
}
agent=scoutfs-archive@mnt-archive
serves() { await "scoutfs archive status $dir | grep '^agent .*process'"; }
`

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
func TestSystemdRestarts(t *testing.T) { runUnderSystemd(t, restartScript) }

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
func TestSystemdBusyMount(t *testing.T) { runUnderSystemd(t, busyScript) }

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
func TestSystemdFollowers(t *testing.T) { runUnderSystemd(t, followerScript) }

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
func TestSystemdDisconnectsOnlyFollower(t *testing.T) { runUnderSystemd(t, nfsFollowerScript) }

// runUnderSystemd runs a script on a host with the installed units, and with a volume in fstab.
func runUnderSystemd(t *testing.T, script string) {
	v := newVolume(t)
	c := newSystemdHost(v)
	out, err := command(limit, "env", "-C", "..", "DESTDIR="+c.root, "PREFIX=/opt", "PROGRAM="+bin, "packaging/install")
	noError(t, out, err)
	for _, unit := range []string{
		"scoutfs@.service", "scoutfs-archive@.service", "scoutfs-tape.service", "scoutfs-mounted@.target",
		"scoutfs-recalls@.target", "scoutfs-alive@.service",
	} {
		c.symlink("/opt/lib/systemd/system/"+unit, "etc/systemd/system/"+unit)
	}
	if err := os.Mkdir(filepath.Join(c.root, "etc/systemd/system/service.d"), 0o755); err != nil {
		t.Fatal(err)
	}
	c.write("etc/systemd/system/service.d/soon.conf", "[Service]\nRestartSec=1\n")
	const options = "metadev_path=/volume/meta,quorum_slot_nr=0"
	c.write("etc/fstab", "/volume/data /mnt/archive scoutfs "+options+",nosuid,_netdev 0 0\n")
	c.write("etc/scoutfs/mnt-archive.conf", "DATA=/volume/data\nDIR=/mnt/archive\nOPTIONS="+options+"\n")
	c.write("etc/systemd/system/test.service", "[Unit]\nRequires=basic.target\n[Service]\nExecStart=/root/test\n")
	c.write("root/test", scriptHead+script)
	defer c.boot("test.service")()
	var result []byte
	for end := time.Now().Add(5 * time.Minute); result == nil &&
		time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		result, _ = os.ReadFile(filepath.Join(filepath.Dir(v.meta), "result"))
	}
	if string(result) != "0\n" {
		log, _ := os.ReadFile(filepath.Join(filepath.Dir(v.meta), "log"))
		// The report of CI has only the first line of a message.
		last, _, _ := bytes.Cut(log[bytes.LastIndex(log, []byte("\n+"))+1:], []byte("\n"))
		t.Errorf("exit code %q after %q:\n%s", result, last, log)
	}
}
