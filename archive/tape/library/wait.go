// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package library

import (
	"context"
	"fmt"
	"time"

	"scoutfs/archive/tape/scsi"
	"scoutfs/base/syncs"
)

// usualLoad is how long a drive may be loading before its state says that it is not ready.
const usualLoad = 2 * time.Minute

// await repeats fn while a device is not ready, and shows that in the device's state. A changer may
// take any time. A drive fails after the longest load, so that another one gets its cartridge.
func (l *Library) await(ctx context.Context, d *Device, fn func() error) error {
	defer l.noteWaiting(d, nil)
	isDrive := d != &l.state
	for since := time.Now(); ; {
		start := time.Now()
		err := fn()
		if !scsi.IsBusy(err) {
			return err
		}
		if time.Since(start) > turnTime { // the device has worked in between
			since = time.Now()
		}
		waited := time.Since(since)
		if isDrive && waited > scsi.LoadTime {
			return fmt.Errorf("drive %s has answered for hours: %v", d.Serial, err)
		}
		if !isDrive || !scsi.IsLoading(err) || waited > usualLoad {
			l.noteWaiting(d, err)
		}
		if !syncs.Sleep(ctx, min(time.Second+waited/60, 10*time.Second)) {
			return ctx.Err()
		}
	}
}

func (l *Library) noteWaiting(d *Device, why error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	d.Waiting = ""
	if scsi.IsBusy(why) {
		d.Waiting = why.Error()
	}
}
