// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package process

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestChildrenHaveNormalPolicy(t *testing.T) {
	threads, err := openThreadList(unix.Gettid())
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(threads.dir)
	threads.except = 0
	policy.threads = threads
	defer func() { policy.threads = nil }()
	if !mayLeaveIdlePolicy() {
		t.Skip("needs CAP_SYS_NICE")
	}
	streamed := func(start func(*exec.Cmd) error) func(*exec.Cmd) ([]byte, error) {
		return func(cmd *exec.Cmd) ([]byte, error) {
			var out strings.Builder
			cmd.Stdout = &out
			err := start(cmd)
			if err == nil && cmd.ProcessState == nil {
				err = cmd.Wait()
			}
			return []byte(out.String()), err
		}
	}
	const normal, idle = "0\n", "5\n"
	for name, c := range map[string]struct {
		run  func(*exec.Cmd) ([]byte, error)
		want string
	}{
		"Start":          {streamed(Start), normal},
		"Output":         {Output, normal},
		"CombinedOutput": {CombinedOutput, normal},
		"package exec":   {(*exec.Cmd).Output, idle},
	} {
		setPolicyLocked(&reasons.none)
		setPolicyLocked(&reasons.none) // for the threads that have begun meanwhile
		got, err := c.run(exec.Command("cut", "-d", " ", "-f41", "/proc/self/stat"))
		setPolicyLocked(&reasons.busy)
		setPolicyLocked(&reasons.busy)
		if err != nil || string(got) != c.want {
			t.Errorf("%s: the child has the policy %q, want %q: %v", name, got, c.want, err)
		}
	}
}

func mayLeaveIdlePolicy() bool {
	head, sets := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
	return unix.Capget(&head, &sets[0]) == nil && sets[0].Effective&(1<<unix.CAP_SYS_NICE) != 0
}

func TestScriptThatCannotStartIsExplained(t *testing.T) {
	dir := t.TempDir()
	for name, script := range map[string]string{"crlf": "#!/bin/sh\r\n", "mark": "\ufeff#!/bin/sh\n", "missing": ""} {
		if script != "" {
			if err := os.WriteFile(dir+"/"+name, []byte(script), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		cmd := exec.Command(dir + "/" + name)
		err := ExplainStart(cmd, cmd.Run())
		if err == nil || strings.Contains(err.Error(), "CRLF") != (script != "") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
