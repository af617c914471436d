// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"scoutfs/mount/mountstate"

	"github.com/spf13/cobra"

	"scoutfs/base/text"
	"scoutfs/client/rundir"
	"scoutfs/host/process"
	"scoutfs/mount"
)

// exitNoLeader is the exit code of quorum-status without a leader.
const exitNoLeader = 2

// statusLimit is how long the command may take in total.
const statusLimit = 15 * time.Second

func newQuorumStatusCommand() *cobra.Command {
	var runDir string
	c := &cobra.Command{
		Use:   "quorum-status [-p PATH] [--json]",
		Short: "show the leader, the live members, and the mounts to be fenced",
		Long: `Show the state of a volume's cluster as this host sees it: the leader, the state of its
server, one line for each quorum slot, and the mounts that must be fenced before the
cluster continues, each with the command that confirms it.

PATH is any path in a mount of the volume, or the directory of a mount command
that still waits for a leader. On a host without a mount it is the metadata
device: then the quorum blocks are read, and the leader is asked for an answer.
The command never waits for the volume itself, and works when that hangs. If a device or a
daemon does not answer, it says so after ` + statusLimit.String() + ` at most.

States of a slot:

  leader      runs the server, or is about to
  follower    was heard a moment ago
  candidate   this mount; it stands for election, since it hears no leader
  silent      is in use by its quorum block, but was not heard for 3 seconds:
              its host or the network is down, or its mount died (members that
              run the original are heard only while they vote)
  mounted     is in use by its quorum block; only members hear whether it lives,
              3 seconds after their mount
  unmounted   its last mount was unmounted cleanly, or there was none
  unreadable  its quorum block is damaged: no new leader can start

With --json one object is printed. Numbers that are not known are null:

  fsid, rid            of the volume, and of the mount that was asked
  quorum_slot_nr       slot of that mount
  leader_slot          slot of the leader; null if there is none
  term, votes_needed   of the election
  server               state (down, starting, up, stopping); and, known on the
                       leader's host only: mounts, recovering (those that have
                       not come back to a new server yet), missing (their rid,
                       address, confirm)
  slots                slot, address, rid, state, seen_secs_ago
  server_error         why the last server of this mount failed; only
                       while there is no leader
  fencing              rid, address, reason, elapsed_secs, fenced, error, answers
                       (it is back), file, confirm; null on other hosts than the
                       leader's
  damage               that the last server of that mount found; absent without
  late_locks           mounts that keep locks that other mounts wait for: rid,
                       address, locks (how many), lock, mode and waited_secs of the
                       first one, stalled_secs since a device of that mount completed
                       a request (0 they work, null it does not tell); absent without, and on
                       hosts without the leader
  stalled_devices      of this mount that complete no requests: device, secs; absent
                       without
  unstopped_slots      of earlier leaders that have neither stopped nor been fenced;
                       absent without
  snapshot             true for a mount of read-only devices; absent otherwise
  unreachable          the leader, if it accepts no TCP connection from here: slot,
                       address, error, secs; absent otherwise
  slot_error           why that mount cannot vote with its slot; absent otherwise
  host_addresses       of the host of that mount

Exit codes:
  0   there is a leader, or the mount has read-only devices and needs none
  1   the state cannot be read
  2   there is no leader
  64  wrong arguments`,
		Example: `  scoutfs quorum-status -p /mnt/archive
  scoutfs quorum-status -p /dev/vg/meta
  scoutfs quorum-status -p /mnt/archive --json | jq .leader_slot`,
		Args: cobra.ExactArgs(0),
		RunE: func(c *cobra.Command, _ []string) error { return runQuorumStatus(c, runDir) },
	}
	addPathOption(c)
	addJSONOption(c, "a JSON object")
	addRunDirOption(c, &runDir)
	return c
}

func runQuorumStatus(c *cobra.Command, runDir string) error {
	if !inChild() {
		err := bounded(c, statusLimit)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return noStatus(c, runDir)
		}
		if !errors.Is(err, process.ErrNoChild) {
			return err
		}
	}
	path, err := targetPath(c)
	if err != nil {
		return err
	}
	s, err := rundir.Dir(runDir).ClusterOf(path, text.SafeLines(c.ErrOrStderr()), deviceCluster)
	if err != nil {
		return err
	}
	rundir.Dir(runDir).AskLeader(s)
	if wantsJSON(c) {
		err = printJSON(c.OutOrStdout(), s)
	} else {
		err = printCluster(c.OutOrStdout(), s)
	}
	if err == nil && s.LeaderSlot == nil && !s.Snapshot {
		return &exitError{code: exitNoLeader}
	}
	return err
}

// noStatus returns an error that names what has not answered within [statusLimit].
func noStatus(c *cobra.Command, runDir string) error {
	path, err := targetPath(c)
	if err != nil {
		return err
	}
	abs, err := rundir.Absolute(path)
	if r := rundir.Longest(rundir.Dir(runDir).Records(), abs); err == nil && r != nil {
		return fmt.Errorf("the daemon of %s (process %d) does not answer within %v: it is stopped, "+
			"or a device that it needs hangs: %w",
			r.Dir, r.PID, statusLimit, syscall.ETIMEDOUT)
	}
	return fmt.Errorf("'%s' does not answer within %v: check the path to this device, "+
		"or run the command on another host: %w", path, statusLimit, syscall.ETIMEDOUT)
}

// printCluster prints a status for people.
func printCluster(w io.Writer, s *mountstate.Cluster) error {
	if s.Snapshot {
		_, err := fmt.Fprintf(w, "volume %s: this mount has read-only devices, and needs no quorum\n", s.Fsid)
		return err
	}
	var b strings.Builder
	fmt.Fprintf(&b, "volume %s, term %d: %s\n", s.Fsid, s.Term, headline(s))
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "slot\taddress\tstate\tseen")
	for _, slot := range s.Slots {
		seen := "-"
		switch {
		case s.Slot != nil && *s.Slot == slot.Slot:
			seen = "this mount"
		case slot.Seen != nil:
			seen = (time.Duration(*slot.Seen*10) * 100 * time.Millisecond).String() + " ago"
		}
		fmt.Fprintf(table, "%d\t%s\t%s\t%s\n", slot.Slot, slot.Address, slot.State, seen)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	if s.ServerError != "" {
		fmt.Fprintf(&b, "this mount cannot lead, and tries again: %s\n", s.ServerError)
	} else if s.LeaderSlot == nil {
		b.WriteString("if the missing hosts are gone for good, see scoutfs change-quorum-config --help\n")
	}
	if s.Server != nil {
		for _, m := range s.Server.Missing {
			if slices.ContainsFunc(s.Fencing, func(f mountstate.Fence) bool { return f.Rid == m.Rid }) {
				continue // printed below
			}
			fmt.Fprintf(&b, "not back yet: mount %s of host %s\n"+
				"  if you are sure that it cannot write any more, run here: %s\n", m.Rid, m.Address, m.Confirm)
		}
	}
	printDelays(&b, s)
	for _, f := range s.Fencing {
		switch {
		case f.Fenced:
			fmt.Fprintf(&b, "fenced: mount %s of host %s, its space is being taken back\n", f.Rid, f.Address)
		case f.File == "" && !f.Answers:
			fmt.Fprintf(&b, "to be fenced since %d s: mount %s of host %s (%s)\n"+
				"  the leader waits until a majority of the members has answered for 45 s: check the network, or\n"+
				"  make sure that it cannot write any more, then run here: %s\n",
				f.Elapsed, f.Rid, f.Address, f.Reason, f.Confirm)
		case f.Error:
			fmt.Fprintf(&b, "not fenced: mount %s of host %s; the server asks again\n"+
				"  make sure that it cannot write any more, then run here: %s\n", f.Rid, f.Address, f.Confirm)
		case f.Answers:
			fmt.Fprintf(&b, "answers again: mount %s of host %s; it goes on unless the fence agent, "+
				"which may have begun, succeeds\n", f.Rid, f.Address)
		default:
			fmt.Fprintf(&b, "to be fenced since %d s: mount %s of host %s (%s)\n"+
				"  make sure that it cannot write any more, then run here: %s\n",
				f.Elapsed, f.Rid, f.Address, f.Reason, f.Confirm)
		}
	}
	if s.Damage != "" {
		fmt.Fprintf(&b, "damage ended the server of this mount: %s\n"+
			"  unmount everywhere, with -f where that hangs, then run: scoutfs check --repair META DATA\n", s.Damage)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// printDelays prints devices that hang, and locks that other mounts wait for.
func printDelays(w io.Writer, s *mountstate.Cluster) {
	if s.SlotError != "" {
		fmt.Fprintf(w, "this mount cannot vote: %s\n", s.SlotError)
	}
	if u := s.Unreachable; u != nil {
		fmt.Fprintf(w, "cannot connect to slot %d at %s by TCP (%s): check that host and the firewalls\n",
			u.Slot, u.Address, u.Error)
	}
	for _, d := range s.Stalled {
		fmt.Fprintf(w, "device %s has completed no requests of this mount for %d s: operations that need it wait\n"+
			"  check the path to the device, or end the mount with scoutfs umount -f\n", d.Device, d.Secs)
	}
	for _, l := range s.Late {
		why := "it does not report the reason"
		switch {
		case l.Stalled != nil && *l.Stalled > 0:
			why = fmt.Sprintf("a device has completed none of its requests for %d s", *l.Stalled)
		case l.Stalled != nil:
			why = "its devices work, so it writes many changes, or waits for a program, an archive or the server"
		}
		fmt.Fprintf(w, "late: mount %s of host %s does not give back %s that other mounts wait for, "+
			"for %d s the one of %s (%s)\n  %s\n",
			l.Rid, l.Address, text.Counted(l.Locks, "lock", "locks"), l.Waited, l.Lock, l.Mode, why)
	}
}

// headline names the leader and the state of its server in one phrase.
func headline(s *mountstate.Cluster) string {
	if s.LeaderSlot == nil {
		alive := 0
		for _, slot := range s.Slots {
			if slot.State == mountstate.SlotFollower || slot.State == mountstate.SlotCandidate {
				alive++
			}
		}
		if s.Slot == nil {
			return fmt.Sprintf("no leader; an election needs %s", text.Counted(s.VotesNeeded, "vote", "votes"))
		}
		if alive >= s.VotesNeeded {
			return "no leader can be heard from here"
		}
		return fmt.Sprintf("no leader; %d of the %s needed can be heard",
			alive, text.Counted(s.VotesNeeded, "vote", "votes"))
	}
	line := fmt.Sprintf("slot %d leads, its server is %s", *s.LeaderSlot, s.Server.State)
	if s.Server.Mounts != nil {
		line += fmt.Sprintf(" with %s", text.Counted(*s.Server.Mounts, "mount", "mounts"))
	}
	if n := s.Server.Recovering; n != nil && *n > 0 {
		line += fmt.Sprintf(", %d of them not back yet", *n)
	}
	if s.Fencing == nil {
		line += "; ask on its host what it waits for, if anything"
	}
	return line
}

func deviceCluster(metadev string) (*mountstate.Cluster, error) {
	s, err := mount.DeviceStatus(context.Background(), metadev)
	return &s, err
}
