// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tapeservice

import (
	"fmt"
	"os"
	"slices"

	"scoutfs/archive/tape"
	"scoutfs/base/text"
	"scoutfs/daemon/health"
)

// Checks are the health codes of a tape server.
var Checks = []health.Check{
	{Code: "tape_server_down", Severity: health.Critical, Summary: "the tape server of this host does not answer"},
	{Code: "tape_catalog_incomplete", Severity: health.Critical, Summary: "a cartridge must be scanned"},
	{Code: "tape_catalog_empty", Severity: health.Critical, Summary: "the catalogue knows none of the cartridges"},
	{Code: "tape_cartridge_wanted", Severity: health.Critical, Summary: "work waits until a cartridge is inserted"},
	{Code: "tape_spool_full", Severity: health.Warning, Summary: "a copy has lacked room in the last 10 minutes"},
	{Code: "tape_blanks_low", Severity: health.Warning, Summary: "a pool has fewer blank cartridges than min_blank"},
	{Code: "tape_cleaning_needed", Severity: health.Warning, Summary: "a drive asks to be cleaned"},
	{Code: "tape_drive_failing", Severity: health.Warning, Summary: "the last use of a drive or the changer failed"},
	{Code: "tape_cartridge_faulty", Severity: health.Warning, Summary: "a cartridge that is still in use has failed"},
	{Code: "tape_cartridge_resting", Severity: health.Warning, Summary: "the drives cannot use a cartridge for now"},
	{Code: "tape_not_ready", Severity: health.Warning, Summary: "work waits for a drive or the changer"},
	{Code: "tape_alert", Severity: health.Warning, Summary: "TapeAlert warns of a drive or of a cartridge"},
	{Code: "tape_config_unclear", Severity: health.Warning, Summary: "a value in tape.toml has two readings"},
}

func finding(code, command, message string, args ...any) health.Finding {
	i := slices.IndexFunc(Checks, func(c health.Check) bool { return c.Code == code })
	return health.Finding{Code: code, Severity: Checks[i].Severity, Dir: "tape", Command: command,
		Message: fmt.Sprintf(message, args...)}
}

// Health judges the tape server of this host, if one has run there since the host booted.
func (d Dir) Health() (list []health.Finding, hasServer bool) {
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
func Judge(st *tape.Status) (list []health.Finding) {
	subject := "" // the cartridge, pool or device of a finding
	add := func(holds bool, code, command, message string, args ...any) {
		if holds {
			f := finding(code, "scoutfs tape "+command, message, args...)
			f.Subject = subject
			list = append(list, f)
		}
	}
	knowsAny := slices.ContainsFunc(st.Cartridges, func(c tape.Cartridge) bool { return c.State != "unknown" })
	add(len(st.Cartridges) > 0 && !knowsAny, "tape_catalog_empty", "rebuild",
		"the catalogue is empty beside %s: mount the disk of the spool or rebuild it, or label new cartridges",
		text.Counted(len(st.Cartridges), "cartridge", "cartridges"))
	for _, c := range st.Cartridges {
		subject = c.Name
		add(c.Resting != "" && c.Fault == "", "tape_cartridge_resting", "status", "%s", c.Resting)
		for _, a := range c.Alerts {
			const message = "cartridge %s: TapeAlert %d, %s"
			add(c.Objects > 0, "tape_alert", "reclaim "+c.Name, message, c.Name, a.Flag, a.Meaning)
			add(c.Objects == 0 && c.Place != "shelf", "tape_alert", "eject "+c.Name, message, c.Name, a.Flag, a.Meaning)
		}
		add(c.State == "unscanned", "tape_catalog_incomplete", "rebuild", "the catalogue lacks cartridge %s", c.Name)
		add(c.IsWanted, "tape_cartridge_wanted", "ls", "insert cartridge %s", c.Name)
		add(c.State == "faulty" && c.Objects > 0, "tape_cartridge_faulty", "reclaim "+c.Name, "cartridge %s: %s",
			c.Name, c.Fault)
		add(c.State == "faulty" && c.Objects == 0 && c.Place != "shelf", "tape_cartridge_faulty", "eject "+c.Name,
			"cartridge %s: %s", c.Name, c.Fault)
	}
	for _, p := range st.Pools {
		subject = "pool " + p.Name
		label := "label " + p.Name + " CARTRIDGE"
		add(p.IsStuck, "tape_cartridge_wanted", label, "insert a cartridge of pool %s that has room", p.Name)
		room := ""
		if p.Room > 0 {
			room = ", and room for " + text.Size(p.Room)
		}
		add(p.Blank < st.MinBlank, "tape_blanks_low", label, "pool %s has %s%s", p.Name,
			text.Counted(p.Blank, "blank cartridge", "blank cartridges"), room)
	}
	subject = ""
	add(st.IsSpoolFull, "tape_spool_full", "status", "copies wait for the drives, or spool_size is too small")
	for _, line := range st.Unclear {
		subject = line
		add(true, "tape_config_unclear", "serve --help", "edit tape.toml and restart the server: %s", line)
	}
	for _, d := range st.Devices {
		subject = d.Serial
		add(d.NeedsCleaning, "tape_cleaning_needed", "status", "clean drive %s", d.Serial)
		add(d.Fault != "", "tape_drive_failing", "status", "device %s: %s", d.Serial, d.Fault)
		add(d.Waiting != "", "tape_not_ready", "status", "device %s: %s; see the panel of the library", d.Serial,
			d.Waiting)
		for _, a := range d.Alerts {
			add(true, "tape_alert", "status", "drive %s: TapeAlert %d, %s; it corrects %.1f errors for each GB",
				d.Serial, a.Flag, a.Meaning, d.ErrorRate())
		}
	}
	return list
}
