// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

func awaitSlot(v *Volume, nr string) {
	v.T.Helper()
	AwaitText(v.T, func() string {
		out, _ := Command(Limit, "sh", "-c", "cat "+v.Run+"/sysfs/*/mount_options/quorum_slot_nr")
		return out
	}, `\A`+nr+`\n\z`)
}

// mountBefore starts a mount with quorum_slot_nr=auto before its host gets an address.
func mountBefore(v *Volume, addAddress func(), wantSlot string) {
	v.T.Helper()
	v.Slot = -1
	v.Options = "quorum_slot_nr=auto"
	args := slices.Concat(v.Enter, []string{Bin}, v.MountArgs())
	c := exec.Command(args[0], args[1:]...)
	NoError(v.T, "mount", c.Start())
	awaitSlot(v, "-1")
	addAddress()
	awaitSlot(v, wantSlot)
	NoError(v.T, "mount", c.Wait())
}

// The late address also lets the host reach a running leader. It then mounts with its slot, or
// without one if no slot has the address.
func TestAutoSlotBesideLeader(t *testing.T) {
	r := NewRack(t, 3, "")
	v := r.Nodes[2]
	ip := func(args ...string) {
		out, err := Command(Limit, v.Enter[0], slices.Concat(v.Enter[1:], []string{"ip"}, args)...)
		NoError(t, out, err)
	}
	for _, c := range []struct{ addr, slot string }{{".9/24", "-1"}, {".3/24", "2"}} {
		v.Umount()
		ip("addr", "flush", "dev", "eth0")
		mountBefore(v, func() { ip("addr", "add", Network+c.addr, "dev", "eth0") }, c.slot)
		v.Must("upgrade", "--run-dir", v.Run, v.Mnt)
		awaitSlot(v, c.slot)
		AwaitText(t, v.OutputOf("mounts"), `\A(.*\n){4}exit <nil>`)
		if c.slot == "-1" { // the upgraded mount takes its slot while it runs
			ip("addr", "add", Network+".3/24", "dev", "eth0")
			awaitSlot(v, "2")
			AwaitText(t, r.Nodes[0].OutputOf("quorum-status"), `^2 .* follower `)
			v.Must("upgrade", "--run-dir", v.Run, v.Mnt)
			awaitSlot(v, "2")
		}
	}
}

// A mount with quorum_slot_nr=auto takes its slot although the address comes late, and keeps it
// through a remount and an upgrade, also when the host gets the address of another slot.
func TestAutoSlot(t *testing.T) {
	for family, addrs := range map[string][2]string{"IPv4": {"10.0.0.1", "10.0.0.2"}, "IPv6": {"fd00::1", "fd00::2"}} {
		t.Run(family, func(t *testing.T) {
			host := NewNamespace(t)
			host.IP("link set lo up")
			v := Unformatted(t)
			v.Must("mkfs", "-A", "-Q", "1,"+addrs[0]+",12345", "-Q", "4,"+addrs[1]+",12345", v.Meta, v.Data)
			v.Enter = host.Enter()
			mountBefore(v, func() { host.IP("addr add " + addrs[1] + " dev lo") }, "4")

			host.IP("addr add " + addrs[0] + " dev lo")
			v.Sh("echo kept >file")
			v.Must("upgrade", v.Mnt)
			v.Must("mount", "-o", "remount,ro,quorum_slot_nr=auto", v.Data, v.Mnt)
			awaitSlot(v, "4")
			v.Sh("grep kept file")
			v.Umount()
			if out, err := v.Scoutfs(v.MountArgs()...); err == nil || !strings.Contains(out, "several quorum slots") {
				t.Errorf("a mount with two addresses: %v %s", err, out)
			}
		})
	}
}

const setupScript = `
mkdir -p /run/systemd/system
rm /etc/systemd/system/scoutfs*; cp /opt/lib/systemd/system/* /run/systemd/system/
dir='/mnt/new one-%n' agent='scoutfs-archive@mnt-new\x20one\x2d\x25n'
ln /volume/meta '/volume/me ta,1'
setup() { scoutfs setup "$@" '/volume/me ta,1' /volume/data "$dir"; }
refuses '' setup
echo '# mine' >/etc/fstab
setup
echo kept >"$dir/file"; sync "$dir/file"
await 'journalctl -b -t scoutfs | grep "no archive yet"'
setup | grep 'nothing to change'
mkdir /volume/copies; scoutfs archive init --to /volume/copies "$dir"
await 'scoutfs archive status "$dir" | grep "^agent .*process"'
[ $(systemctl show -P NRestarts "$agent") = 0 ]
crash; await 'stat -f "$dir" && grep kept "$dir/file"'
shows 'Status: .daemon .* runs'
refuses '' setup --remove <"$dir/file"
grep scoutfs /etc/fstab; systemctl is-active scoutfs-fenced
setup --remove
[ "$(cat /etc/fstab)" = '# mine' ]
gone
await 'lacks /mnt/new cat /proc/mounts'
lacks 'scoutfs.*service$' ls -R /etc/systemd
`

// systemd and mount(8) understand the line of setup, also with awkward names. The agent waits for
// the archive, the mount returns after a crash, and a busy mount is not removed.
func TestSetup(t *testing.T) { RunUnderSystemd(t, setupScript) }

// An agent that waits for the archive can be given any directory of the mount.
func TestAgentWaitsBelowRoot(t *testing.T) {
	Archiver{Volume: NewVolume(t).Mount()}.Do(`
		mkdir -p sub ../copies
		echo data >sub/file
		scoutfs archive run --now --wait sub >../agent.log 2>&1 &
		soon grep 'no archive yet' ../agent.log
		A init --to $(realpath ../copies) .
		wait $!
		says releasable A ls sub/file`)
}
