// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"

	"scoutfs/base/syncs"
	"scoutfs/daemon/health"
	"scoutfs/mount"
)

// ages matches the parts of a finding that change while its cause stays.
var ages = regexp.MustCompile(`\d+ s\b`)

// tellWaits says why a mount waits, after sayAfter and whenever the reason changes.
func tellWaits(ask func() health.Facts, say func(why string)) (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		for said := ""; ; {
			if !syncs.Sleep(ctx, sayAfter) {
				return
			}
			why := "the daemon is reading the devices: if that lasts, see multipath -ll and dmesg"
			if _, found := health.Judge(ask()); len(found) > 0 {
				why = fmt.Sprintf("%s (%s)", found[0].Message, found[0].Command)
			}
			if cause := ages.ReplaceAllString(why, ""); cause != said && ctx.Err() == nil {
				said = cause
				say(why)
			}
		}
	}()
	return stop
}

// askWaiting returns the facts of the daemon that this command has started.
func askWaiting(a *Args) health.Facts {
	r, proc, err := a.runDir().Find(a.Dir)
	if err != nil {
		return health.Facts{}
	}
	proc.Close()
	return health.AskDaemon(a.RunDir, r)
}

// ownFacts reads the daemon's own facts from memory, since a daemon must not use its mounts.
func (d *Daemon) ownFacts() health.Facts {
	f := health.Facts{Dir: d.args.Dir}
	if root := d.root.Load(); root != nil {
		b, _ := root.Find("sysfs/" + mount.VitalsFile).Read()
		_ = json.Unmarshal(b, &f.Vitals) // after an error no reason is known
	}
	return f
}
