// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"scoutfs/client/rundir"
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
func TestSetupWaitsForStorage(t *testing.T) { runUnderSystemd(t, lateScript) }

// An unmount waits for a look at the archive that is stuck behind another mount, and then succeeds.
func TestUnmountDuringLook(t *testing.T) {
	nodes := newCluster(t, 3)
	rest := others(nodes, leader(t, nodes))
	v, slow := rest[0], newArchiver(rest[1])
	slow.do("touch $policy")
	pid := slow.pid()
	noError(t, "stop", syscall.Kill(pid, syscall.SIGSTOP))
	resume := func() { _ = syscall.Kill(pid, syscall.SIGCONT) }
	defer resume()
	var looks sync.WaitGroup
	defer looks.Wait()
	looks.Go(func() { v.outputOf("health")() })
	// The daemon answers this file with the process that it also starts for a scrape.
	record, err := rundir.Dir(v.run).RecordOf(v.mnt)
	noError(t, "find the mount", err)
	text, err := os.ReadFile(record.StatusTree() + "/archive_health.json")
	noError(t, "read", err)
	wantText(t, string(text), "does not answer in time")
	defer time.AfterFunc(3*time.Second, resume).Stop()
	v.umount()
}

// A command that waits says why, and the mount continues when the cause is gone.
func TestWaitingMountSaysWhy(t *testing.T) {
	v := unformatted(t)
	v.must("mkfs", "-A", "-Q", "0,192.0.2.1,12345", v.meta, v.data)
	var said lockedBuffer
	c := exec.Command(bin, v.mountArgs()...)
	c.Stderr = &said
	noError(t, "mount", c.Start())
	awaitText(t, said.String, "still waiting .* lacks the address 192.0.2.1")
	status, _ := v.scoutfs("quorum-status") // there is no leader
	wantText(t, status, "lacks the address")
	here := namespace{t, os.Getpid()}
	here.ip("addr add 192.0.2.1/32 dev lo")
	noError(t, "mount", c.Wait())
	here.ip("addr del 192.0.2.1/32 dev lo")
	awaitText(t, v.outputOf("health"), "^warning slot_unusable .* lacks the address 192.0.2.1")
	here.ip("addr add 192.0.2.1/32 dev lo")
	v.awaitHealthy()
}

// A running mount takes its slot under a leader of the last release, and can then replace it.
func TestLateSlotBesideRelease(t *testing.T) {
	release := releaseProgram(t)
	r := newRack(t, 2, "")
	theirs, ours := r.nodes[0], r.nodes[1]
	endAll(r.nodes)
	on := func(v *volume, args ...string) {
		out, err := command(limit, v.enter[0], slices.Concat(v.enter[1:], args)...)
		noError(t, out, err)
	}
	on(theirs, append([]string{release}, theirs.mountArgs()...)...)
	on(ours, "ip", "addr", "flush", "dev", "eth0")
	ours.mountBefore(func() { on(ours, "ip", "addr", "add", network+".9/24", "dev", "eth0") }, "-1")
	on(ours, "ip", "addr", "add", network+".2/24", "dev", "eth0")
	awaitText(t, theirs.outputOf("quorum-status"), `^1 .* follower `)
	theirs.sh("echo kept >file; sync file")
	theirs.kill()
	theirs.umount()
	ours.sh("grep kept file")
	awaitText(t, ours.outputOf("quorum-status"), "slot 1 leads")
}
