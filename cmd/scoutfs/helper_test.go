// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"io"
	"strings"
	"syscall"
	"testing"

	"scoutfs/daemon"
)

func TestHelperArgs(t *testing.T) {
	for in, want := range map[string]string{
		"/dev/d /mnt -o rw,acl":                      "mount -o rw,acl /dev/d /mnt",
		"/dev/d /mnt -s -n -v -o rw -t fuse.scoutfs": "mount -o rw /dev/d /mnt",
		"-h":                                  "mount --help",
		"/dev/d /mnt -f -o rw":                "",
		"/dev/d /mnt -o rw -N /proc/1/ns/mnt": "mount -o rw /dev/d /mnt in /proc/1/ns/mnt",
		"/dev/d /mnt -o ro,remount,user_id=0,group_id=0 ": "mount -o ro,remount,user_id=0,group_id=0 /dev/d /mnt",
	} {
		args, namespace := helperArgs(strings.Fields(in))
		got := strings.Join(args, " ")
		if namespace != "" {
			got += " in " + namespace
		}
		if got != want {
			t.Errorf("%s: %s, want %s", in, got, want)
		}
	}
}

func TestHelperExitCodes(t *testing.T) {
	for line, want := range map[string]int{"mount --help": 0, "mount /dev/d": 1, "mount -o nonsense /dev/d /": 32} {
		if got := runHelper(new(daemon.Program), strings.Fields(line), io.Discard, io.Discard); got != want {
			t.Errorf("%s: exit code %d, want %d", line, got, want)
		}
	}
	for err, want := range map[error]int{
		daemon.ErrNotRoot: 1, syscall.ENOMEM: 2, syscall.EINTR: 8, syscall.EPERM: 32,
		syscall.EINVAL: 32, errReported: 32,
	} {
		if got := helperExitCode(exitFailure, err); got != want {
			t.Errorf("%v: exit code %d, want %d", err, got, want)
		}
	}
}
