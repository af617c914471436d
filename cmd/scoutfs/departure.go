// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/fuseconn"
	"scoutfs/mount"
	"scoutfs/quorum"
)

// The last majority of quorum members leaves together, after all other mounts. A script that
// unmounts several mounts of a volume in turn, as `umount -a` does, would wait for itself. So
// umount does not wait for a member that has committed and is held for another mount of this
// host; the last umount waits for all of them.

// recordDeparture notes in a member's record that it has committed and waits to leave.
func (s *server) recordDeparture() {
	if s.rec == nil || s.opts.QuorumSlot == mount.NoSlot {
		return
	}
	r, err := readRecord(s.rec.path)
	if err != nil || r.ID != s.rec.ID {
		return
	}
	super, slots := s.m.Super(), 0
	for slot := range format.QuorumSlots {
		if _, ok := quorum.SlotAddr(&super.Quorum, slot); ok {
			slots++
		}
	}
	r.HeldBelow = quorum.VotesNeeded(slots)
	b, err := json.Marshal(r)
	if err == nil {
		err = os.WriteFile(r.path+".held", append(b, '\n'), 0o644)
	}
	if err == nil {
		err = os.Rename(r.path+".held", r.path)
	}
	if err != nil {
		s.log.Warn("cannot record the last commit: umount waits until this daemon has ended; check the run directory", "err", err)
	}
}

// siblings returns the other live daemons of r's volume: those that are mounted here, and the
// members that wait to leave.
func (r *record) siblings(runDir string) (mounted, held []*record) {
	for _, o := range allRecords(runDir) {
		switch {
		case o.ID == r.ID || sourceName(o.Meta) != sourceName(r.Meta) || !o.lives():
		case o.HeldBelow > 0:
			held = append(held, o)
		case o.Dev != "" && o.Dev == fuseconn.MountDev(o.Dir):
			mounted = append(mounted, o)
		}
	}
	return mounted, held
}

// heldFor returns the directories of this host whose mounts need r's daemon for a majority. It
// returns none before the daemon's last commit.
func (r *record) heldFor(runDir string) (dirs []string) {
	now, err := readRecord(r.path)
	if err != nil || now.ID != r.ID {
		return nil
	}
	mounted, _ := r.siblings(runDir)
	members := 0
	for _, o := range mounted {
		dirs = append(dirs, o.Dir)
		if o.Options.QuorumSlot != mount.NoSlot {
			members++
		}
	}
	if members >= now.HeldBelow {
		return nil
	}
	return dirs
}

// awaitHeld waits for the members that earlier commands left running, if r was the last mount of
// its volume here.
func (r *record) awaitHeld(runDir string, say io.Writer) error {
	mounted, held := r.siblings(runDir)
	if len(mounted) > 0 {
		return nil
	}
	for _, o := range held {
		pidfd, err := o.process()
		if err != nil {
			continue
		}
		ended, err := waitProcess(pidfd, sayAfter)
		if !ended && err == nil {
			fmt.Fprintf(say, "%s: still waiting for the daemon of %s, which a quorum majority needs: unmount the other hosts too\n", r.Dir, o.Dir)
			_, err = waitProcess(pidfd, -1)
		}
		unix.Close(pidfd)
		if err != nil {
			return err
		}
	}
	return nil
}
