// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package proof

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

	"scoutfs/block"
	"scoutfs/fence/stamp"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// farDisk is a disk on which no lock of another host is visible.
type farDisk struct{ *simdisk.Disk }

func (farDisk) TestRid(format.Rid) (bool, error) { return false, nil }

func TestRebootOrClone(t *testing.T) {
	const fsid, rid = 5, 9
	for _, c := range []struct {
		name          string
		before, now   string // marks of the machines
		pulses, lives bool
		proof, blind  bool // there is a proof with the data device, and without it
	}{
		{"reboot", "uuid=1 mac=a mac=b", "uuid=1 mac=b mac=c", true, false, true, true},
		{"reboot without marks", "", "", true, false, true, false},
		{"reboot after an earlier release", "", "uuid=1", false, false, true, true},
		{"clone of a frozen host", "uuid=1", "uuid=2", true, false, false, false},
		{"clone with the same uuid", "uuid=1 mac=a", "uuid=1 mac=b", true, false, false, false},
		{"clone without marks", "", "", true, true, false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				r, err := OpenRegistry(dir, fsid)
				noError(t, err)
				then, e := *r, Entry{Meta: filepath.Join(dir, "meta"), Data: filepath.Join(dir, "data")}
				then.boot, then.machine, r.machine = "other", c.before, c.now
				if c.pulses {
					e.ExpectPulses()
				}
				noError(t, then.Add(rid, e))
				e, err = r.Get(rid)
				noError(t, err)
				if err := r.proveReboot(t.Context(), rid, &e); (err == nil) != c.blind {
					t.Errorf("without the devices: %v", err)
				}
				data := farDisk{simdisk.New(1<<20, simdisk.Options{})}
				noError(t, block.WriteSuper(data, &format.Super{
					Hdr:     format.BlockHeader{Magic: format.MagicSuper, Fsid: fsid, Blkno: format.SuperBlkno},
					FmtVers: format.MaxVersion, TotalMetaBlocks: 2000, TotalDataBlocks: 256,
				}))
				if c.pulses && r.ProvenDead(rid, data) {
					t.Error("there is a proof before the host has listened")
				}
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				p := stamp.Pair{Meta: simdisk.New(1<<20, simdisk.Options{}), Data: data, Fsid: fsid}
				go p.Pulse(ctx, rid, func() bool { return c.lives })
				go p.Pulse(ctx, rid+1, func() bool { return true })
				for range 2 { // a clone still has no proof when the mount falls silent
					err := r.End(t.Context(), rid, EndOptions{Log: slog.New(slog.DiscardHandler)}, data)
					if c.proof && err != nil || !c.proof && !errors.Is(err, ErrUnknown) {
						t.Errorf("End: %v", err)
					}
					stop()
				}
				noError(t, Confirm(dir, rid))
				if !r.ProvenDead(rid, data) {
					t.Error("a confirmation does not count")
				}
			})
		})
	}
}

func TestEarlierBoots(t *testing.T) {
	dir := t.TempDir()
	r, err := OpenRegistry(dir, 5)
	noError(t, err)
	then := *r
	then.boot = "other"
	noError(t, r.Add(1, Entry{pulse: pulseExpected}))
	noError(t, then.Add(2, Entry{pulse: pulseExpected}))
	noError(t, then.Add(3, Entry{pulse: pulseHeard}))
	noError(t, then.Add(4, Entry{}))
	if got := EarlierBoots(dir); len(got) != 1 || !slices.Equal(got[0].Rids, []format.Rid{2}) {
		t.Errorf("volumes %+v", got)
	}
}

func TestMachineMarks(t *testing.T) {
	defer func(dir string) { sysDir = dir }(sysDir)
	sysDir = t.TempDir()
	for path, text := range map[string]string{
		"class/dmi/id/product_uuid": "12-34\n", "firmware/devicetree/base/serial-number": "A 1\x00",
		"class/net/eth0/device": "", "class/net/eth0/address": "aa\n", "class/net/eth0/addr_assign_type": "0\n",
		"class/net/usb0/device": "", "class/net/usb0/address": "bb\n", "class/net/usb0/addr_assign_type": "1\n",
		"class/net/lo/address": "00\n", "class/net/lo/addr_assign_type": "0\n",
	} {
		path = filepath.Join(sysDir, path)
		noError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		noError(t, os.WriteFile(path, []byte(text), 0o644))
	}
	if got := machineMarks(); !slices.Equal(got, []string{"uuid=12-34", "serial=A_1", "mac=aa"}) {
		t.Errorf("marks %q", got)
	}
}
