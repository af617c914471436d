// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
)

// The container is a mount namespace that has the guide's bind mount, and for comparison one of the
// mount point itself. The host's mounts are shared, as under systemd.
func TestContainerSurvivesRestart(t *testing.T) {
	page, err := os.ReadFile("../doc/guide/mounts.md")
	noError(t, "read the guide", err)
	bind := regexp.MustCompile(`-v (/\w+):\S+:(\w+)`).FindStringSubmatch(string(page))
	if bind == nil {
		t.Fatal("the guide has no option -v for containers")
	}
	parent, propagation := bind[1], bind[2]
	mustBash(t, "mount -t tmpfs --make-shared none /mnt; mkdir /mnt/archive")
	v := newVolume(t)
	v.mnt = "/mnt/archive"
	v.mount().sh("echo kept >file; sync file")

	container := exec.Command("sleep", "infinity")
	container.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS}
	noError(t, "start the container", container.Start())
	defer func() { _, _ = container.Process.Kill(), container.Wait() }()
	inside := fmt.Sprintf("nsenter -m -t %d ", container.Process.Pid)
	whole, part := t.TempDir(), t.TempDir()
	for dir, source := range map[string]string{whole: parent, part: v.mnt} {
		mustBash(t, inside+"mount --rbind --make-"+propagation+" "+source+" "+dir)
	}
	file := filepath.Join(whole, "archive/file")
	mustBash(t, "says kept "+inside+"cat "+file)
	for range 2 {
		v.kill()
		v.mount()
		mustBash(t, "says kept "+inside+"cat "+file)
		mustBash(t, "refuses 'not connected' "+inside+"stat -f "+part)
	}
}
