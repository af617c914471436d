// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"scoutfs/client/rundir"
	. "scoutfs/tests/harness"
)

const lateScript = `
mkdir -p /run/systemd/system
rm /etc/systemd/system/scoutfs*; cp /opt/lib/systemd/system/* /run/systemd/system/
advised() { await "scoutfs health | grep -A1 '^[a-z]* $1' | sed -n 's/^  run: //p' | grep '^systemctl' >/run/advice"; . /run/advice; }
: >/etc/fstab
scoutfs setup /volume/meta /volume/data $dir
mkdir /volume/copies
says "$agent" scoutfs archive init --to /volume/copies $dir; serves
echo kept >$dir/file
systemctl stop $agent
says "start '$agent" scoutfs archive status $dir
advised archive_no_agent; serves
umount $dir
await '! systemctl is-active mnt-archive.mount'
advised not_mounted; serves
systemctl stop mnt-archive.mount

# An unmount stops the attempts, and so does damage.
mv /volume/meta /volume/away
systemctl start --no-block mnt-archive.mount
await "scoutfs health | grep 'keeps trying: device /volume/meta'"
scoutfs umount $dir
await 'systemctl is-failed mnt-archive.mount'
truncate -s 1G /volume/meta
refuses '' systemctl start mnt-archive.mount
rm /volume/meta

# Logins do not wait for the mount, but a service does.
systemd-run --no-block -r -u needy -p Type=oneshot -p RequiresMountsFor=$dir grep kept $dir/file
await "scoutfs health | grep 'keeps trying'"
timeout 60 systemctl start systemd-user-sessions
mv /volume/away /volume/meta
await 'systemctl is-active needy'; serves

# Sessions stop before the agent, as at a shutdown, and so can recall a file.
scoutfs archive run --now $dir; scoutfs archive release $dir/file
await 'systemctl is-active scoutfs-recalls@mnt-archive.target'
systemd-run -r -u session -p After=systemd-user-sessions.service -p TimeoutStopSec=20 \
  -p "ExecStop=sh -c 'sleep 1; cp $dir/file /run/recalled'" true
printf '[Unit]\nConflicts=session.service systemd-user-sessions.service mnt-archive.mount\n' >/run/systemd/system/down.target
systemctl start down.target
await unmounted
grep kept /run/recalled
`

// After setup, a host waits for late storage without blocking logins, and advice names its units.
func TestSetupWaitsForStorage(t *testing.T) { RunUnderSystemd(t, lateScript) }

// An unmount waits for a look at the archive that is stuck behind another mount, and then succeeds.
func TestUnmountDuringLook(t *testing.T) {
	nodes := NewCluster(t, 3)
	rest := Others(nodes, Leader(t, nodes))
	v, slow := rest[0], NewArchiver(rest[1])
	slow.Do("touch $policy")
	pid := slow.PID()
	NoError(t, "stop", syscall.Kill(pid, syscall.SIGSTOP))
	resume := func() { _ = syscall.Kill(pid, syscall.SIGCONT) }
	defer resume()
	var looks sync.WaitGroup
	defer looks.Wait()
	looks.Go(func() { v.OutputOf("health")() })
	// The daemon answers this file with the process that it also starts for a scrape.
	record, err := rundir.Dir(v.Run).RecordOf(v.Mnt)
	NoError(t, "find the mount", err)
	text, err := os.ReadFile(record.StatusTree() + "/archive_health.json")
	NoError(t, "read", err)
	WantText(t, string(text), "does not answer in time")
	defer time.AfterFunc(3*time.Second, resume).Stop()
	v.Umount()
}

// A command that waits says why, and the mount continues when the cause is gone.
func TestWaitingMountSaysWhy(t *testing.T) {
	v := Unformatted(t)
	v.Must("mkfs", "-A", "-Q", "0,192.0.2.1,12345", v.Meta, v.Data)
	var said LockedBuffer
	c := exec.Command(Bin, v.MountArgs()...)
	c.Stderr = &said
	NoError(t, "mount", c.Start())
	AwaitText(t, said.String, "still waiting .* lacks the address 192.0.2.1")
	status, _ := v.Scoutfs("quorum-status") // there is no leader
	WantText(t, status, "lacks the address")
	here := Namespace{T: t, PID: os.Getpid()}
	here.IP("addr add 192.0.2.1/32 dev lo")
	NoError(t, "mount", c.Wait())
	here.IP("addr del 192.0.2.1/32 dev lo")
	AwaitText(t, v.OutputOf("health"), "^warning slot_unusable .* lacks the address 192.0.2.1")
	here.IP("addr add 192.0.2.1/32 dev lo")
	awaitHealthy(v)
}

// A running mount takes its slot under a leader of the last release, and can then replace it.
func TestLateSlotBesideRelease(t *testing.T) {
	release := ReleaseProgram(t)
	r := NewRack(t, 2, "")
	theirs, ours := r.Nodes[0], r.Nodes[1]
	EndAll(r.Nodes)
	on := func(v *Volume, args ...string) {
		out, err := Command(Limit, v.Enter[0], slices.Concat(v.Enter[1:], args)...)
		NoError(t, out, err)
	}
	on(theirs, append([]string{release}, theirs.MountArgs()...)...)
	on(ours, "ip", "addr", "flush", "dev", "eth0")
	mountBefore(ours, func() { on(ours, "ip", "addr", "add", Network+".9/24", "dev", "eth0") }, "-1")
	on(ours, "ip", "addr", "add", Network+".2/24", "dev", "eth0")
	AwaitText(t, theirs.OutputOf("quorum-status"), `^1 .* follower `)
	theirs.Sh("echo kept >file; sync file")
	theirs.Kill()
	theirs.Umount()
	ours.Sh("grep kept file")
	AwaitText(t, ours.OutputOf("quorum-status"), "slot 1 leads")
}
