// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package service

import (
	"fmt"
	"os"
	"slices"

	"scoutfs/internal/base/text"
	"scoutfs/internal/tape"
	"scoutfs/monitor"
)

// Checks are the health codes of a tape server.
var Checks = []monitor.Check{
	{Code: "tape_server_down", Severity: monitor.Critical, Summary: "the tape server of this host does not answer"},
	{Code: "tape_catalog_incomplete", Severity: monitor.Critical, Summary: "a cartridge must be scanned"},
	{Code: "tape_cartridge_wanted", Severity: monitor.Critical, Summary: "work waits until a cartridge is inserted"},
	{Code: "tape_spool_full", Severity: monitor.Warning, Summary: "copies wait for room in the spool"},
	{Code: "tape_blanks_low", Severity: monitor.Warning, Summary: "a pool has fewer blank cartridges than min_blank"},
	{Code: "tape_cleaning_needed", Severity: monitor.Warning, Summary: "a drive asks to be cleaned"},
	{Code: "tape_drive_failing", Severity: monitor.Warning, Summary: "the last use of a drive or the changer failed"},
	{Code: "tape_cartridge_faulty", Severity: monitor.Warning, Summary: "a cartridge that is still in use has failed"},
}

func finding(code, command, message string, args ...any) monitor.Finding {
	i := slices.IndexFunc(Checks, func(c monitor.Check) bool { return c.Code == code })
	return monitor.Finding{Code: code, Severity: Checks[i].Severity, Dir: "tape", Command: command,
		Message: fmt.Sprintf(message, args...)}
}

// Health judges the tape server of this host, if one has run there since the host booted.
func (d Dir) Health() (list []monitor.Finding, hasServer bool) {
	if _, err := os.Stat(d.path("")); err != nil {
		return nil, false
	}
	st, err := d.Status()
	if err != nil {
		return append(list, finding("tape_server_down", "systemctl status scoutfs-tape", "%v", err)), true
	}
	return Judge(st), true
}

// Judge returns what is wrong in a status.
func Judge(st *tape.Status) (list []monitor.Finding) {
	add := func(holds bool, code, command, message string, args ...any) {
		if holds {
			list = append(list, finding(code, "scoutfs tape "+command, message, args...))
		}
	}
	for _, c := range st.Cartridges {
		add(c.State == "unscanned", "tape_catalog_incomplete", "rebuild", "the catalogue lacks cartridge %s", c.Name)
		add(c.IsWanted, "tape_cartridge_wanted", "ls", "insert cartridge %s", c.Name)
		add(c.State == "faulty" && c.Objects > 0, "tape_cartridge_faulty", "reclaim "+c.Name, "cartridge %s: %s",
			c.Name, c.Fault)
		add(c.State == "faulty" && c.Objects == 0 && c.Place != "shelf", "tape_cartridge_faulty", "eject "+c.Name,
			"cartridge %s: %s", c.Name, c.Fault)
	}
	for _, p := range st.Pools {
		label := "label " + p.Name + " CARTRIDGE"
		add(p.IsStuck, "tape_cartridge_wanted", label, "insert a cartridge of pool %s that has room", p.Name)
		add(p.Blank < st.MinBlank, "tape_blanks_low", label, "pool %s has %s", p.Name,
			text.Counted(p.Blank, "blank cartridge", "blank cartridges"))
	}
	add(st.IsSpoolFull, "tape_spool_full", "status", "copies wait for the drives, or spool_size is too small")
	for _, d := range st.Devices {
		add(d.NeedsCleaning, "tape_cleaning_needed", "status", "clean drive %s", d.Serial)
		add(d.Fault != "", "tape_drive_failing", "status", "device %s: %s", d.Serial, d.Fault)
	}
	return list
}
