// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"scoutfs/daemon/fenced"
	"scoutfs/tests/rig/testenv"
)

// The agent for ssh ends the mount on its host, or switches that host off.
func TestSSHAgent(t *testing.T) {
	dir := t.TempDir()
	agent := func(ssh, off string) (code int, did string) {
		t.Helper()
		c := exec.Command("../../packaging/scoutfs-fence-ssh")
		c.Env = append(os.Environ(), fenced.RidEnv+"=0123456789abcdef", fenced.IPEnv+"=10.0.0.7",
			"SCOUTFS_SSH="+dir+"/ssh -x", "SCOUTFS_POWER_OFF="+off)
		for name, text := range map[string]string{"ssh": "echo $*\nexit " + ssh, "off": "echo off $*"} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+text), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		out, _ := c.Output() // the exit code is below
		return c.ProcessState.ExitCode(), string(out)
	}
	const ended = "-x 10.0.0.7 /usr/local/sbin/scoutfs fence 0123456789abcdef\n"
	for _, tt := range []struct {
		ssh, off string
		code     int
		did      string
	}{
		{"0", dir + "/off", 0, ended},
		{"255", dir + "/off now", 0, ended + "off now 10.0.0.7\n"},
		{"255", "false", 1, ended},
		{"1", "", 1, ended},
	} {
		if code, did := agent(tt.ssh, tt.off); code != tt.code || did != tt.did {
			t.Errorf("ssh exits with %s, off is %q: exit code %d after\n%s", tt.ssh, tt.off, code, did)
		}
	}
	t.Setenv("SCOUTFS_FENCED_REQ_DIR", dir)
	for meanwhile, want := range map[string]string{
		"printf 0 >": ended + "off 10.0.0.7\n", "printf 1 >": ended, "rm -f ": ended,
	} {
		code, did := agent("255 $("+meanwhile+dir+"/fenced)", dir+"/off")
		if did != want || (code != 0) != (want == ended) {
			t.Errorf("with %sfenced: exit code %d after\n%s", meanwhile, code, did)
		}
	}
}

// The fence command proves nothing about unknown mounts.
func TestFenceUnknown(t *testing.T) {
	t.Setenv(fenced.RidEnv, "")
	dir := t.TempDir()
	r := scoutfs("fence", "--registry-dir", dir, "0123456789abcdef")
	if r.code != 1 || !strings.HasPrefix(r.errOut,
		"mount 0123456789abcdef may still write: "+dir+" has no entry of mount 0123456789abcdef") {
		t.Errorf("%+v", r)
	}
	for _, rid := range []string{"", "12", "0123456789abcdeg"} {
		if r := scoutfs("fence", rid); r.code != 64 ||
			!strings.HasPrefix(r.errOut, "fence: '"+rid+"' is not the id of a mount") {
			t.Errorf("%+v", r)
		}
	}
}

func TestFenceAgentArguments(t *testing.T) {
	t.Setenv(fenced.ConfigEnv, "/nothing")
	t.Setenv(fenced.RidEnv, "")
	t.Setenv(fenced.IPEnv, "")
	const rid = " 0123456789abcdef"
	for args, want := range map[string]string{
		"--test": "open /nothing", "--agent": "open /nothing", "--agent" + rid: "not the address of a host",
		"--test" + rid: "takes no RID", "--agent --confirm" + rid: "neither --confirm",
	} {
		if r := scoutfs(strings.Fields("fence " + args)...); r.code == 0 || !strings.Contains(r.errOut, want) {
			t.Errorf("%s: %+v", args, r)
		}
	}
}

func TestFencedWithoutConfig(t *testing.T) {
	t.Setenv(fenced.ConfigEnv, "/nothing")
	scoutfs("fenced").check(t, 1, "", "configuration of the fence daemon: open /nothing: no such file or directory\n")
}

// The help of this program names the directory, and agents run this program.
func TestFencedTrustsThisProgram(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	conf := t.TempDir() + "/conf"
	if err := os.WriteFile(conf, []byte("SCOUTFS_FENCED_DELAY=1\nSCOUTFS_FENCED_RUN="+self), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv(fenced.ConfigEnv, conf)
	// A trial first searches the agent, and then declines one that is not installed. The search
	// may run out of time on a busy machine.
	if !testenv.Until(time.Minute, func() bool {
		err = fenced.Try(t.Context(), t.TempDir(), io.Discard)
		return err != nil && strings.Contains(err.Error(), "cannot be tried")
	}) {
		t.Error(err)
	}
}
