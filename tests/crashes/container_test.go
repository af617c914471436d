// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	. "scoutfs/tests/harness"
)

// The container is a mount namespace that has the guide's bind mount, and for comparison one of the
// mount point itself. The host's mounts are shared, as under systemd.
func TestContainerSurvivesRestart(t *testing.T) {
	page, err := os.ReadFile("../doc/guide/mounts.md")
	NoError(t, "read the guide", err)
	bind := regexp.MustCompile(`-v (/\w+):\S+:(\w+)`).FindStringSubmatch(string(page))
	if bind == nil {
		t.Fatal("the guide has no option -v for containers")
	}
	parent, propagation := bind[1], bind[2]
	MustBash(t, "mount -t tmpfs --make-shared none /mnt; mkdir /mnt/archive")
	v := NewVolume(t)
	v.Mnt = "/mnt/archive"
	v.Mount().Sh("echo kept >file; sync file")

	container := exec.Command("sleep", "infinity")
	container.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS}
	NoError(t, "start the container", container.Start())
	defer func() { _, _ = container.Process.Kill(), container.Wait() }()
	inside := fmt.Sprintf("nsenter -m -t %d ", container.Process.Pid)
	whole, part := t.TempDir(), t.TempDir()
	for dir, source := range map[string]string{whole: parent, part: v.Mnt} {
		MustBash(t, inside+"mount --rbind --make-"+propagation+" "+source+" "+dir)
	}
	file := filepath.Join(whole, "archive/file")
	MustBash(t, "says kept "+inside+"cat "+file)
	for range 2 {
		v.Kill()
		v.Mount()
		MustBash(t, "says kept "+inside+"cat "+file)
		MustBash(t, "refuses 'not connected' "+inside+"stat -f "+part)
	}
}
