// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// keyIs runs an action of cluster-key through the mount, and checks the mode that it prints.
func (v *volume) keyIs(action, mode string) {
	v.t.Helper()
	if out := v.must("cluster-key", action, "--json", "-p", v.mnt); !strings.Contains(out, `"mode":"`+mode+`"`) {
		v.t.Errorf("cluster-key %s: want mode %s: %s", action, mode, out)
	}
}

// furtherMount is a place to mount the volume again, without a quorum slot.
func (v *volume) furtherMount() *volume {
	p := &volume{
		t: v.t, meta: v.meta, data: v.data, mnt: fmt.Sprint(v.mnt, len(v.peers)), port: v.port, slot: -1, run: runDir,
	}
	noError(v.t, "mkdir", os.Mkdir(p.mnt, 0o755))
	v.peers = append(v.peers, p)
	return p
}

func (v *volume) mustUpgrade() {
	v.t.Helper()
	if out, err := v.upgrade(); err != nil {
		v.t.Fatalf("upgrade: %v: %s", err, out)
	}
}

// TestClusterKey changes the key through both kinds of mounts, and upgrades them during a change
// that a stopped mount holds up.
func TestClusterKey(t *testing.T) {
	leader := newVolume(t).mount()
	client := leader.furtherMount().mount()
	client.keyIs("status", "on")
	client.keyIs("off", "off")
	awaitText(t, leader.outputOf("health"), `^SCOUTFS OK`, `exit <nil>`)
	leader.keyIs("on", "on")
	client.sh("echo one > f")

	pid := leader.furtherMount().mount().pid()
	suspend(t, pid)
	defer func() { _ = unix.Kill(pid, unix.SIGCONT) }()
	awaitText(t, leader.outputOf("cluster-key", "rotate", "--timeout=1ms"), `still waiting for mount`, `exit 1$`)
	client.mustUpgrade()
	awaitText(t, client.outputOf("cluster-key", "status"), `mode: +rotating`, `waiting for: +[0-9a-f]{16}$`)
	noError(t, "continue", unix.Kill(pid, unix.SIGCONT))
	leader.mustUpgrade()
	client.keyIs("on", "on")
	leader.sh("grep -q one f")

	refused(t, []string{"in use"}, "cluster-key", "off", "--offline", leader.meta)
}

// TestKeyedMemberKeepsItsPort: a member that does not lead has its TCP port, also after an upgrade.
func TestKeyedMemberKeepsItsPort(t *testing.T) {
	for _, v := range newCluster(t, 2) {
		v.mustUpgrade()
		if l, err := net.Listen("tcp4", fmt.Sprintf("127.0.0.%d:%d", v.slot+1, v.port)); err == nil {
			l.Close()
			t.Errorf("the port of slot %d is free", v.slot)
		}
	}
}

// TestWipedKey overwrites both key blocks completely.
func TestWipedKey(t *testing.T) {
	v := unformatted(t)
	noError(t, "chmod", os.Chmod(v.meta, 0o644))
	v.must("mkfs", "-A", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.port), v.meta, v.data)
	if st, err := os.Stat(v.meta); err != nil || st.Mode() != 0o600 {
		t.Errorf("the metadata device after mkfs: %v, %v", st, err)
	}
	v.mount().umount()
	if out := v.must("print", v.meta); !strings.Contains(out, "cluster key blkno 14\n  mode on key 1 generation 1\n") {
		t.Errorf("print lacks the key:\n%.4000s", out)
	}
	f, err := os.OpenFile(v.meta, os.O_WRONLY, 0)
	noError(t, "open", err)
	_, err = f.WriteAt(make([]byte, 64<<10), 0)
	noError(t, "write", errors.Join(err, f.Close()))
	refused(t, []string{"damaged", "cluster-key rotate --offline"}, v.mountArgs()...)
	if out, err := v.scoutfs("check", v.meta, v.data); err == nil || !strings.Contains(out, "rule 5: cluster key") {
		t.Errorf("check: %v\n%s", err, out)
	}
	v.must("cluster-key", "rotate", "--offline", v.meta)
	v.mount().keyIs("status", "on")
	v.umount()
	v.must("mkfs", "-A", "-f", "--no-cluster-key", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.port), v.meta, v.data)
	v.mount().keyIs("status", "off")
}

// TestKeyBesideRelease: release 0.2 mounts a volume with a key while no mount of ours runs. Each
// way of mixing the two is refused with the command that allows it.
func TestKeyBesideRelease(t *testing.T) {
	old := release02(t)
	leader := newVolume(t)
	client := leader.furtherMount()
	leader.mountWith(old)
	leader.sh("echo one > f")
	refused(t, []string{"without key support", "cluster-key off --offline " + leader.meta}, client.mountArgs()...)
	leader.umount()

	leader.mount().keyIs("status", "on")
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	joining := exec.CommandContext(ctx, old, client.mountArgs()...)
	noError(t, "start", joining.Start())
	awaitText(t, leader.outputOf("health"), `^notice mount_without_key `, `run: scoutfs cluster-key off`, `exit <nil>`)
	awaitText(t, leader.log, `refused a mount without the cluster key.*scoutfs cluster-key off`)
	leader.keyIs("off", "off")
	noError(t, "mount", joining.Wait())
	leader.awaitCleared("mount_without_key")
	refused(t, []string{"no key support"}, "cluster-key", "on", "-p", leader.mnt)
	client.remount()
	client.keyIs("on", "on")
	if out, err := client.upgrade("--program", old); err == nil {
		t.Errorf("downgrade: %v: %s", err, out)
	}
	client.sh("grep -q one f")
	client.umount()
	leader.umount()

	leader.mountWith(old)
	leader.must("cluster-key", "off", "--offline", leader.meta)
	client.mount().sh("grep -q one f")
}
