// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package proof

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/fence/stamp"
	"scoutfs/format"
	"scoutfs/host/hostdir"
)

// An entry of another boot comes from this host before a reboot, or from the host of which this one
// is a clone. See doc/design/fencing.md#reboots-and-clones.

// Values of Entry.pulse. It is empty for a program that writes no pulses.
const (
	pulseExpected = "expected" // the mount writes pulses while it lives
	pulseStopped  = "stopped"  // another boot has listened, and heard none
	pulseHeard    = "heard"    // another boot has heard it, so that boot is of another host
)

// sysDir is where sysfs is mounted.
var sysDir = "/sys"

// machineMarks returns what identifies the hardware or the virtual machine, and is not on its
// disks. Each mark has the form KIND=VALUE.
func machineMarks() (marks []string) {
	read := func(path string) string {
		b, _ := os.ReadFile(path) // most hosts lack some of these files
		return strings.Join(strings.Fields(strings.Trim(string(b), "\x00")), "_")
	}
	for _, source := range [][2]string{
		{"uuid", "class/dmi/id/product_uuid"}, {"xen", "hypervisor/uuid"},
		{"serial", "firmware/devicetree/base/serial-number"}, {"vm", "firmware/devicetree/base/vm,uuid"},
	} {
		if v := read(filepath.Join(sysDir, source[1])); v != "" {
			marks = append(marks, source[0]+"="+v)
		}
	}
	cards, _ := filepath.Glob(filepath.Join(sysDir, "class/net/*/device"))
	for _, card := range cards {
		dir := filepath.Dir(card)
		const permanent = "0"
		if v := read(dir + "/address"); v != "" && read(dir+"/addr_assign_type") == permanent {
			marks = append(marks, "mac="+v)
		}
	}
	return marks
}

// compareMachines compares the kinds of marks that both lists have. The machines differ if they
// share no mark of one such kind. If there is no such kind, both results are false.
func compareMachines(a, b []string) (same, differ bool) {
	for _, mark := range a {
		kind, _, _ := strings.Cut(mark, "=")
		ofKind := func(m string) bool { return strings.HasPrefix(m, kind+"=") }
		if !slices.ContainsFunc(b, ofKind) {
			continue
		}
		if !slices.ContainsFunc(a, func(m string) bool { return ofKind(m) && slices.Contains(b, m) }) {
			return false, true
		}
		same = true
	}
	return same, false
}

// isCloned reports whether an entry of another boot is known to be of another host.
func (r *Registry) isCloned(e *Entry) bool {
	_, differ := compareMachines(e.machine, strings.Fields(r.machine))
	return differ || e.pulse == pulseHeard
}

// judgeOtherBoot is Judge for an entry with this host's id and another boot id.
func (r *Registry) judgeOtherBoot(rid format.Rid, e *Entry, devices []Device) Verdict {
	if e.IsConfirmation() {
		return Dead
	}
	if r.isCloned(e) || e.pulse == pulseExpected || isLocked(rid, devices) {
		return Unknown
	}
	return Dead
}

// isLocked reports whether a mount lives on this kernel, whatever its entry says.
func isLocked(rid format.Rid, devices []Device) bool {
	return slices.ContainsFunc(devices, func(d Device) bool {
		held, _ := d.TestRid(rid)
		return held
	})
}

// DataDevice is the data device of a volume.
type DataDevice interface {
	block.Device
	TestRid(rid format.Rid) (held bool, err error)
}

// Listen finds out whether the mounts of other boots still write to the data device, and records
// that in their entries. Before that, Judge has no proof for them. It takes some seconds if there
// is an entry that it has not settled yet.
func (r *Registry) Listen(ctx context.Context, data DataDevice, fsid uint64) error {
	rids, err := r.List()
	if err != nil {
		return err
	}
	entries := make(map[format.Rid]Entry)
	rids = slices.DeleteFunc(rids, func(rid format.Rid) bool {
		e, err := r.Get(rid)
		entries[rid] = e
		return err != nil || e.Host != r.host || e.BootID == r.boot || e.pulse != pulseExpected || r.isCloned(&e) ||
			isLocked(rid, []Device{data})
	})
	if len(rids) == 0 {
		return nil
	}
	heard, err := stamp.Listen(ctx, data, fsid, rids)
	if err != nil {
		return fmt.Errorf("mount: listen for mounts of an earlier boot: %w", err)
	}
	aliveBoots := make(map[string]bool)
	for rid := range heard {
		aliveBoots[entries[rid].BootID] = true
	}
	for _, rid := range rids {
		e, err := r.Get(rid)
		if err != nil || e.pulse != pulseExpected { // another process has settled it meanwhile
			continue
		}
		e.pulse = pulseStopped
		if aliveBoots[e.BootID] {
			e.pulse = pulseHeard
		}
		if err := hostdir.WriteDurable(r.path(rid), e.text(), 0o644); err != nil {
			return fmt.Errorf("mount: registry: %w", err)
		}
	}
	return nil
}

// proveReboot is EndMount for an entry with this host's id and another boot id.
func (r *Registry) proveReboot(ctx context.Context, rid format.Rid, e *Entry) error {
	if e.IsConfirmation() {
		return nil
	}
	var devices []Device
	for _, path := range []string{e.Meta, e.Data} {
		f, err := block.Open(path, block.OpenOptions{ReadOnly: true, NoRing: true})
		if err != nil {
			continue // devices may be missing after a reboot, or have other names
		}
		defer f.Close() // nothing was written
		devices = append(devices, f)
	}
	if err := r.listenOn(ctx, devices); err != nil {
		return err
	}
	now, err := r.Get(rid)
	if err != nil {
		return err
	}
	const advice = "run the command on the host of that mount, or switch that host off and use --confirm"
	switch same, _ := compareMachines(now.machine, strings.Fields(r.machine)); {
	case r.isCloned(&now) || isLocked(rid, devices):
		return fmt.Errorf("its entry was made by another machine with this host's id, as if this host were a clone: "+
			advice+": %w", text.Explained(ErrUnknown))
	case now.pulse == pulseExpected && !same:
		return fmt.Errorf("without its data device %q a reboot of this host cannot be told from a clone: "+
			advice+": %w", e.Data, text.Explained(ErrUnknown))
	}
	return nil
}

// listenOn is Listen for the data device among some devices, if there is one.
func (r *Registry) listenOn(ctx context.Context, devices []Device) error {
	for _, d := range devices {
		if data, ok := d.(DataDevice); ok {
			if fsid, ok := r.isDataDevice(data); ok {
				return r.Listen(ctx, data, fsid)
			}
		}
	}
	return nil
}

// isDataDevice reports whether d is the data device of this registry's volume.
func (r *Registry) isDataDevice(d block.Device) (fsid uint64, ok bool) {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	if block.ReadAt(d, buf, block.SuperOff) != nil {
		return 0, false
	}
	s, err := format.VerifySuper(buf, d.Name())
	if err != nil {
		return 0, false
	}
	return s.Hdr.Fsid, !s.IsMeta() && text.Hex16(s.Hdr.Fsid) == filepath.Base(r.dir)
}
