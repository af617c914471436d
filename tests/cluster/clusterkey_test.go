// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package cluster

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

	. "scoutfs/tests/harness"
)

// TestClusterKey changes the key through both kinds of mounts, and upgrades them during a change
// that a stopped mount holds up.
func TestClusterKey(t *testing.T) {
	leader := NewVolume(t).Mount()
	client := leader.FurtherMount().Mount()
	client.KeyIs("status", "on")
	client.KeyIs("off", "off")
	AwaitText(t, leader.OutputOf("health"), `^SCOUTFS OK`, `exit <nil>`)
	leader.KeyIs("on", "on")
	client.Sh("echo one > f")

	pid := leader.FurtherMount().Mount().PID()
	Suspend(t, pid)
	defer func() { _ = unix.Kill(pid, unix.SIGCONT) }()
	AwaitText(t, leader.OutputOf("cluster-key", "rotate", "--timeout=1ms"), `still waiting for mount`, `exit 1$`)
	client.MustUpgrade()
	AwaitText(t, client.OutputOf("cluster-key", "status"), `mode: +rotating`, `waiting for: +[0-9a-f]{16}$`)
	NoError(t, "continue", unix.Kill(pid, unix.SIGCONT))
	leader.MustUpgrade()
	client.KeyIs("on", "on")
	leader.Sh("grep -q one f")

	Refused(t, []string{"in use"}, "cluster-key", "off", "--offline", leader.Meta)
}

// TestKeyedMemberKeepsItsPort: a member that does not lead has its TCP port, also after an upgrade.
func TestKeyedMemberKeepsItsPort(t *testing.T) {
	for _, v := range NewCluster(t, 2) {
		v.MustUpgrade()
		if l, err := net.Listen("tcp4", fmt.Sprintf("127.0.0.%d:%d", v.Slot+1, v.Port)); err == nil {
			l.Close()
			t.Errorf("the port of slot %d is free", v.Slot)
		}
	}
}

// TestWipedKey overwrites both key blocks completely.
func TestWipedKey(t *testing.T) {
	v := Unformatted(t)
	NoError(t, "chmod", os.Chmod(v.Meta, 0o644))
	v.Must("mkfs", "-A", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.Port), v.Meta, v.Data)
	if st, err := os.Stat(v.Meta); err != nil || st.Mode() != 0o600 {
		t.Errorf("the metadata device after mkfs: %v, %v", st, err)
	}
	v.Mount().Umount()
	if out := v.Must("print", v.Meta); !strings.Contains(out, "cluster key blkno 14\n  mode on key 1 generation 1\n") {
		t.Errorf("print lacks the key:\n%.4000s", out)
	}
	f, err := os.OpenFile(v.Meta, os.O_WRONLY, 0)
	NoError(t, "open", err)
	_, err = f.WriteAt(make([]byte, 64<<10), 0)
	NoError(t, "write", errors.Join(err, f.Close()))
	Refused(t, []string{"damaged", "cluster-key rotate --offline"}, v.MountArgs()...)
	if out, err := v.Scoutfs("check", v.Meta, v.Data); err == nil || !strings.Contains(out, "rule 5: cluster key") {
		t.Errorf("check: %v\n%s", err, out)
	}
	v.Must("cluster-key", "rotate", "--offline", v.Meta)
	v.Mount().KeyIs("status", "on")
	v.Umount()
	v.Must("mkfs", "-A", "-f", "--no-cluster-key", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.Port), v.Meta, v.Data)
	v.Mount().KeyIs("status", "off")
}

// TestKeyBesideRelease: release 0.2 mounts a volume with a key while no mount of ours runs. Each
// way of mixing the two is refused with the command that allows it.
func TestKeyBesideRelease(t *testing.T) {
	old := Release02(t)
	leader := NewVolume(t)
	client := leader.FurtherMount()
	leader.MountWith(old)
	leader.Sh("echo one > f")
	Refused(t, []string{"without key support", "cluster-key off --offline " + leader.Meta}, client.MountArgs()...)
	leader.Umount()

	leader.Mount().KeyIs("status", "on")
	ctx, cancel := context.WithTimeout(t.Context(), Limit)
	defer cancel()
	joining := exec.CommandContext(ctx, old, client.MountArgs()...)
	NoError(t, "start", joining.Start())
	AwaitText(t, leader.OutputOf("health"), `^notice mount_without_key `, `run: scoutfs cluster-key off`, `exit <nil>`)
	AwaitText(t, leader.Log, `refused a mount without the cluster key.*scoutfs cluster-key off`)
	leader.KeyIs("off", "off")
	NoError(t, "mount", joining.Wait())
	leader.AwaitCleared("mount_without_key")
	Refused(t, []string{"no key support"}, "cluster-key", "on", "-p", leader.Mnt)
	client.Remount()
	client.KeyIs("on", "on")
	if out, err := client.Upgrade("--program", old); err == nil {
		t.Errorf("downgrade: %v: %s", err, out)
	}
	client.Sh("grep -q one f")
	client.Umount()
	leader.Umount()

	leader.MountWith(old)
	leader.Must("cluster-key", "off", "--offline", leader.Meta)
	client.Mount().Sh("grep -q one f")
}
