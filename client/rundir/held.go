// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"encoding/json"

	"scoutfs/mount/mountstate"

	"scoutfs/host/hostdir"
	"scoutfs/host/mountpoint"
)

// The last majority of quorum members leaves together, after all other mounts. A member that has
// committed and waits for that is held. Its record says so, so that umount need not wait for it.

// MarkHeld records that the member has made its last commit, and stays while fewer than votes
// other members remain. It changes the file and not r, so it may run beside the other methods.
func (r *Record) MarkHeld(votes int) error {
	now := r.current()
	if now == nil {
		return nil
	}
	now.HeldBelow = votes
	b, err := json.Marshal(now)
	if err != nil {
		return err
	}
	return hostdir.WriteDurable(now.path, append(b, '\n'), 0o644)
}

// IsHeld reads the record again, and reports whether the daemon has called [Record.MarkHeld].
func (r *Record) IsHeld() bool {
	now := r.current()
	return now != nil && now.HeldBelow > 0
}

// Siblings returns the other live daemons of r's volume: those that are mounted here, and the
// members that wait to leave.
func (r *Record) Siblings() (mounted, held []*Record) {
	for _, o := range r.run.Records() {
		switch {
		case o.ID == r.ID || SourceName(o.Meta) != SourceName(r.Meta) || !o.Lives():
		case o.HeldBelow > 0:
			held = append(held, o)
		case o.Dev != "" && o.Dev == mountpoint.Dev(o.Dir):
			mounted = append(mounted, o)
		}
	}
	return mounted, held
}

// HeldFor returns the directories of this host whose mounts need r's daemon for a majority. It
// returns none before the daemon's last commit.
func (r *Record) HeldFor() (dirs []string) {
	now := r.current()
	if now == nil {
		return nil
	}
	mounted, _ := r.Siblings()
	members := 0
	for _, o := range mounted {
		dirs = append(dirs, o.Dir)
		if o.Options.QuorumSlot != mountstate.NoSlot {
			members++
		}
	}
	if members >= now.HeldBelow {
		return nil
	}
	return dirs
}

// current reads the record again. It returns nil if the file is gone or belongs to a later mount.
func (r *Record) current() *Record {
	if now, err := r.run.read(r.path); err == nil && now.ID == r.ID {
		return now
	}
	return nil
}
