// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/spf13/cobra"

	"scoutfs/client/rundir"
	"scoutfs/format"
	"scoutfs/offline/mkfs"
	"scoutfs/quorum/slotchange"
)

// changeQuorumOnline is change-quorum-config with -p.
func changeQuorumOnline(c *cobra.Command) error {
	given, _ := c.Flags().GetStringArray("quorum-slot")
	slots, err := parseSlots(given, func(s string) { fmt.Fprintln(c.ErrOrStderr(), s) })
	if err != nil {
		return err
	}
	var r slotchange.Request
	r.Gradual, _ = c.Flags().GetBool("wait")
	for nr, addr := range slots {
		r.Slots[nr] = addr
	}
	if err := r.Slots.Validate(); err != nil {
		return err
	}
	file, err := slotsFileOf(c)
	if err != nil {
		return err
	}
	result, err := slotchange.Drive(file, r, func(s string) { fmt.Fprintln(c.ErrOrStderr(), "waiting:", s) })
	if err != nil {
		return err
	}
	cfg := result.Slots.Config(result.Version)
	if wantsJSON(c) {
		return printJSON(c.OutOrStdout(), struct {
			Config uint64     `json:"quorum_config_version"`
			Slots  []slotJSON `json:"quorum_slots"`
		}{cfg.Version, slotsJSON(cfg)})
	}
	return printLines(c, "Quorum config in effect", 24, mkfs.QuorumLines(&format.Super{Quorum: *cfg}))
}

func slotsFileOf(c *cobra.Command) (rundir.SlotsFile, error) {
	r, err := liveRecordOf(c)
	if err != nil {
		return "", err
	}
	file := runDirOf(c).SlotsFile(r.ID)
	_, err = file.Last()
	switch {
	case os.Geteuid() != 0:
		return "", fmt.Errorf("only root can change the quorum slots: %w", syscall.EPERM)
	case errors.Is(err, fs.ErrNotExist):
		return "", cmp.Or(r.CheckRelease(), err)
	case r.Snapshot:
		return "", fmt.Errorf("%s has read-only devices: change the slots on the live volume: %w", r.Dir, syscall.EROFS)
	}
	return file, nil
}
