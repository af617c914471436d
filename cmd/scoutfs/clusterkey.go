// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"scoutfs/client/rundir"
	"scoutfs/offline/devices"
	"scoutfs/offline/mkfs"
	"scoutfs/quorum/clusterkey"
)

var keyActions = map[string]clusterkey.Op{
	"status": 0, "on": clusterkey.OpOn, "off": clusterkey.OpOff, "rotate": clusterkey.OpRotate,
}

func newClusterKeyCommand() *cobra.Command {
	var runDir string
	var limit time.Duration
	c := &cobra.Command{
		Use:   "cluster-key status|on|off|rotate [-p PATH | --offline META] [--json]",
		Short: "show or change the key that keeps strangers out of the cluster",
		Long: `The cluster key is a secret on the metadata device. While it is on, only a process that
can read that device can join the volume, serve it or vote.

  status  show the state of the key; no secret is printed
  on      create a key; refused while a mount has no key support
  off     remove the key, so that the original can join
  rotate  replace the key, for example after the device was copied

A change needs root. It works through any mount while the volume is in use, and the
command waits until all mounts have taken it over. The leader, or the next one, finishes a
change even if the command is interrupted.

With --offline the command works on the metadata device META. A change then needs a
volume that no host has mounted, with one exception: off also works while only programs
without key support have mounted it.

The fields of --json are mode (off, on, turning_on, turning_off or rotating), key_number,
generation, source (leader, device or old_leader) and refusals. These are present only if
they apply: waiting_for, without_support, refused_mount, damaged and exposed.

Exit codes:
  0   success
  1   the change was refused or has not finished, or the state cannot be read
  64  wrong arguments`,
		Example: `  scoutfs cluster-key status -p /mnt/archive
  scoutfs cluster-key rotate -p /mnt/archive
  scoutfs cluster-key off --offline /dev/vg/meta`,
		Args: checkKeyArgs,
		RunE: func(c *cobra.Command, args []string) error { return runClusterKey(c, args, runDir, limit) },
	}
	addPathOption(c)
	c.Flags().BoolP("offline", "F", false, "work on the metadata device META, not through a mount")
	c.Flags().DurationVar(&limit, "timeout", 2*time.Minute, "how long to wait for a change")
	addJSONOption(c, "the state as a JSON object")
	addRunDirOption(c, &runDir)
	return c
}

func checkKeyArgs(c *cobra.Command, args []string) error {
	if err := cobra.RangeArgs(1, 2)(c, args); err != nil {
		return err
	}
	isOffline, _ := c.Flags().GetBool("offline")
	if isOffline != (len(args) == 2) || isOffline && c.Flags().Changed("path") {
		return usagef("name either a mount with -p PATH, or a metadata device with --offline META")
	}
	return nil
}

func runClusterKey(c *cobra.Command, args []string, runDir string, limit time.Duration) (err error) {
	op, known := keyActions[args[0]]
	isOffline, _ := c.Flags().GetBool("offline")
	var s clusterkey.Status
	switch {
	case !known:
		return usagef("unknown action %q: use status, on, off or rotate", args[0])
	case isOffline:
		s, err = keyOfDevice(runDir, args[1], op)
	default:
		s, err = keyOfMount(c, runDir, op, limit)
	}
	if err != nil {
		return err
	}
	if wantsJSON(c) {
		return printJSON(c.OutOrStdout(), s)
	}
	return printKey(c.OutOrStdout(), s)
}

func keyOfDevice(runDir, meta string, op clusterkey.Op) (clusterkey.Status, error) {
	if op != 0 {
		if err := devices.ChangeKey(rundir.Dir(runDir), meta, op); err != nil {
			return clusterkey.Status{}, err
		}
	}
	return devices.KeyStatus(meta)
}

func keyOfMount(c *cobra.Command, runDir string, op clusterkey.Op, limit time.Duration) (clusterkey.Status, error) {
	r, err := liveRecordOf(c)
	if err != nil {
		return clusterkey.Status{}, err
	}
	file := rundir.Dir(runDir).KeyFile(r.ID)
	s, err := file.Status()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return s, fmt.Errorf("the daemon of %s has no key support: run scoutfs upgrade on it first: %w",
			r.Dir, syscall.EOPNOTSUPP)
	case err != nil:
		return s, fmt.Errorf("the daemon of %s does not answer: see scoutfs health: %w", r.Dir, err)
	case op == 0:
		return s, nil
	case r.Snapshot:
		return s, fmt.Errorf("%s has read-only devices: change the key on the live volume: %w", r.Dir, syscall.EROFS)
	case os.Geteuid() != 0:
		return s, fmt.Errorf("only root can change the cluster key: %w", syscall.EPERM)
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	sayAt := time.Now().Add(5 * time.Second)
	s, err = clusterkey.Drive(ctx, file, op, func(s clusterkey.Status) {
		if time.Now().After(sayAt) {
			fmt.Fprintf(c.ErrOrStderr(), "still waiting for %s\n", keyAwaits(s))
			sayAt = time.Now().Add(30 * time.Second)
		}
	})
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("still waiting for %s after %v: see scoutfs health; the leader finishes a change that it "+
			"has begun: %w", keyAwaits(s), limit, syscall.ETIMEDOUT)
	}
	return s, err
}

func keyAwaits(s clusterkey.Status) string {
	if len(s.Waiting) == 0 {
		return "the leader"
	}
	return "mount " + strings.Join(s.Waiting, ", ")
}

func printKey(w io.Writer, s clusterkey.Status) error {
	lines := []mkfs.Line{{"mode:", string(s.Mode)}}
	add := func(applies bool, label, text string) {
		if applies {
			lines = append(lines, mkfs.Line{label, text})
		}
	}
	add(s.Number != 0, "key number:", fmt.Sprint(s.Number))
	add(true, "source:", cmp.Or(map[string]string{
		clusterkey.FromOldLeader: "device; the leader has no key support",
	}[s.Source], s.Source))
	add(len(s.Waiting) > 0, "waiting for:", strings.Join(s.Waiting, ", "))
	add(s.Refusals > 0, "refusals:", fmt.Sprint(s.Refusals))
	add(s.Refused != "", "refused mount:", s.Refused+"; if it is yours, upgrade it or run scoutfs cluster-key off")
	add(s.Damaged, "warning:", "both key blocks are damaged; run scoutfs cluster-key rotate")
	_, err := io.WriteString(w, mkfs.Text("Cluster key", 16, lines))
	return err
}
