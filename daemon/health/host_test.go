// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"scoutfs/client/rundir"
	"scoutfs/daemon/fstab"
)

func TestVolumesOfTheHost(t *testing.T) {
	root := t.TempDir()
	const forever = "nofail," + fstab.NoMountLimit + "," + fstab.NoDeviceLimit
	for name, text := range map[string]string{
		"fstab": `/dev/null /v/new\040one/ scoutfs metadev_path=/dev/zero,` + forever + `
/dev/null /v/old fuse.scoutfs metadev_path=/dev/gone,nofail,x-systemd.mount-timeout=10min
/dev/null /v/late scoutfs metadev_path=/dev/gone,x-systemd.requires=/dev/gone,` + forever + `
/dev/null /v/spare scoutfs metadev_path=/dev/zero,noauto
/dev/null /v/other xfs defaults`,
		"systemd/system/multi-user.target.wants/scoutfs@a.service": "",
		"scoutfs/a.conf":        "DIR='/v/service'\n",
		"scoutfs/disabled.conf": "DIR=/v/disabled\n",
	} {
		path := filepath.Join(root, "etc", name)
		err := os.MkdirAll(filepath.Dir(path), 0o755)
		if err := errors.Join(err, os.WriteFile(path, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := rundir.Dir(root).NoteRetry("/v/late", "no disk"); err != nil {
		t.Fatal(err)
	}
	p := readPlan(root, root)
	p.hasSystemd = true
	got := ""
	for _, f := range p.complete(nil, "") {
		worst, found := Judge(f)
		got += fmt.Sprintln(worst, f.Dir, f.Host.GivesUp, len(found), found[0].Command)
	}
	const want = `critical /v/new one false 1 systemctl start --no-block 'v-new\x20one.mount'
critical /v/old true 1 lsblk
critical /v/late true 1 journalctl -b -u v-late.mount
critical /v/service false 1 systemctl start --no-block scoutfs@a.service
`
	if got != want {
		t.Errorf("got:\n%s", got)
	}
	if facts := p.complete(nil, "/v/old/file"); len(facts) != 1 || facts[0].Dir != "/v/old" {
		t.Errorf("with a path: %+v", facts)
	}
}
