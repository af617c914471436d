// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"cmp"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/archive/tape/scsi"
	"scoutfs/tests/rig/simtape"
)

var twoCartridges = shape{drives: 1, cartridges: 2, labelled: 2}

func TestLabelRefuses(t *testing.T) {
	for _, records := range [][]simtape.Record{
		{{Length: 80, Data: []byte("VOL1OTHERS")}, {}}, {{Length: 80}}, {{Length: 10240}}, {{}, {Length: 512}},
		{{Length: 80, IsBad: true}},
	} {
		simulate(t, shape{drives: 1, cartridges: 1}, func(r *rig) {
			r.sim.With(func() { r.sim.Cartridges[0].Records = records })
			r.refuses("cartridge A00000L9", r.Label(r.ctx, pool, barcodeOf(0)))
			r.refuses("label", r.Test(r.ctx, barcodeOf(0), "", 1, func(string, string) {}))
			r.equal("records", r.records(0), len(records))
		})
	}
}

func TestNoAppendToChangedCartridge(t *testing.T) {
	for name, change := range map[string]func(c, other *simtape.Cartridge){
		"erased":         func(c, _ *simtape.Cartridge) { c.Records = nil },
		"other barcode":  func(c, other *simtape.Cartridge) { c.Records = slices.Clone(other.Records) },
		"bad label":      func(c, _ *simtape.Cartridge) { c.Records[1].IsBad = true },
		"cut":            func(c, _ *simtape.Cartridge) { c.Records = c.Records[:5] },
		"other end":      func(c, _ *simtape.Cartridge) { c.File(2)[0].Data[0]++ },
		"protected":      func(c, _ *simtape.Cartridge) { c.IsProtected = true },
		"deferred error": func(c, _ *simtape.Cartridge) { c.BadFrom = 1 },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, twoCartridges, func(r *rig) {
				r.must(r.store("objects/a", 5))
				r.restart()
				r.sim.With(func() { change(r.sim.Cartridges[0], r.sim.Cartridges[1]) })
				before := r.records(0)
				r.must(r.store("objects/b", 5))
				r.equal("records", r.records(0), before)
				r.equal("the state", r.cartridge(0).State,
					cmp.Or(map[string]string{"protected": "read-only"}[name], "faulty"))
				r.equal("errors of the drive", r.Status().Devices[0].Errors, 0)
				r.must(r.compare("objects/b"))
			})
		})
	}
}

func TestOldCatalogue(t *testing.T) {
	simulate(t, twoCartridges, func(r *rig) {
		old, err := os.ReadFile(r.config.Spool + "/catalog")
		r.must(err)
		r.must(r.store("objects/a", 5))
		r.must(r.Close())
		r.must(os.WriteFile(r.config.Spool+"/catalog", old, 0o600))
		r.start()
		r.refuses("objects that the catalogue lacks", second(r.reclaim(0)))
		r.refuses("lacks cartridge", r.try("stat", "objects/a"))
		r.must(r.rebuild())
		r.must(r.compareAll())
	})
}

func TestReadBackFindsDamage(t *testing.T) {
	simulate(t, twoCartridges, func(r *rig) {
		for _, key := range []string{"objects/bad", "objects/wrong", "objects/unlisted", "meta/bad", "objects/good"} {
			r.must(r.store(key, 5))
		}
		r.spoil(0, 1, true)
		r.sim.With(func() { r.sim.Cartridges[0].File(3)[0].Data[0]++ })
		r.spoil(0, 6, true)
		r.spoil(0, 7, true)
		time.Sleep(2 * time.Hour)
		r.equal("unreadable", r.try("verified", "objects/bad"), ErrNone)
		r.equal("changed", r.try("verified", "objects/wrong"), ErrNone)
		r.equal("without its TOC", r.try("verified", "objects/unlisted"), ErrCold)
		r.must(r.try("verified", "objects/good"))
		r.equal("the place of the resident key", r.entry("meta/bad").Cartridge, barcodeOf(1))
		r.refuses("keeps 2 unreadable objects", second(r.reclaim(0)))
		r.must(r.try("verified", "objects/unlisted"))

		r.spoil(0, 1, false)
		r.refuses("unreadable", r.Verify(r.ctx, barcodeOf(0)))
		r.remove("objects/wrong")
		isErased, err := r.reclaim(0)
		r.must(err)
		r.equal("a faulty cartridge is erased", isErased, false)
		r.must(r.compareAll())
	})
}

func TestMoveIsReadBack(t *testing.T) {
	simulate(t, shape{drives: 1, cartridges: 3, labelled: 3}, func(r *rig) {
		r.must(r.store("objects/a", 5))
		r.before(func(*simtape.Drive, []byte) error {
			if f := r.sim.Cartridges[1].File(1); f != nil {
				f[0].IsBad = true
			}
			return nil
		})
		r.must(second(r.reclaim(0)))
		r.must(r.compareAll())
		r.loseDisk()
		r.refuses("still lacks", r.rebuild(barcodeOf(2)))
		r.must(r.rebuild())
		r.must(r.compareAll())
	})
}

func TestRebuildWithBadTOC(t *testing.T) {
	for file, survivor := range map[int]string{2: "objects/b", 4: "objects/a"} {
		simulate(t, twoCartridges, func(r *rig) {
			r.must(errors.Join(r.store("objects/a", 5), r.store("objects/b", 5)))
			r.asOfRelease04(0) // otherwise the second TOC has all
			r.loseDisk()
			r.spoil(0, file, true)
			r.refuses("still lacks A00000L9", r.rebuild())
			r.must(r.GiveUp(barcodeOf(0)))
			r.must(r.compare(survivor))
			r.spoil(0, file, false)
			r.must(r.Verify(r.ctx, barcodeOf(0)))
			r.must(second(r.reclaim(0))) // which must not erase the other object
			r.must(r.rebuild(barcodeOf(0)))
			r.must(r.compareAll())
		})
	}
}

func TestFailingDrive(t *testing.T) {
	for _, key := range []byte{scsi.HardwareError, scsi.MediumError} {
		simulate(t, shape{drives: 2, cartridges: 2, labelled: 1}, func(r *rig) {
			r.must(r.store("objects/a", 5))
			r.before(func(d *simtape.Drive, cdb []byte) error {
				if d == r.sim.Drives[0] && cdb[0] == 0x08 {
					return scsi.Sense{Key: key}
				}
				return nil
			})
			r.must(r.compareAll())
			want := map[byte][]int{scsi.HardwareError: {1, 0}, scsi.MediumError: {0, 0}}[key]
			r.equal("errors of drive and cartridge", []int{r.Status().Devices[0].Errors, r.cartridge(0).Errors}, want)
			r.equal("the state", r.cartridge(0).State, "filling")
			r.must(r.Verify(r.ctx, barcodeOf(0)))
		})
	}
}

func TestDamagedSpool(t *testing.T) {
	simulate(t, twoCartridges, func(r *rig) {
		r.must(r.store("meta/indexes/a", 5))
		r.must(os.Remove(r.residentPath(r.entry("meta/indexes/a"))))
		r.must(r.Call(r.ctx, pool, []string{"put", "u"}, strings.NewReader("right"), io.Discard))
		r.must(os.WriteFile(r.uploads.find(pool+"/u", 0).path, []byte("wrong"), 0o600))
		r.refuses("changed in the spool", r.try("commit", "u", "objects/a"))
		r.refuses("upload is gone", r.try("commit", "u", "objects/a"))
		r.must(r.store("meta/b", 5))
		synctest.Wait() // the writer answers the commit before it notes the loss
		r.equal("the lost index", r.try("stat", "meta/indexes/a"), ErrNone)
		r.must(os.Remove(r.residentPath(r.entry("meta/b"))))
		r.must(r.compare("meta/b"))
	})
}

// TestCartridgeThatBreaksDrives has a cartridge for which each drive reports a hardware error.
func TestCartridgeThatBreaksDrives(t *testing.T) {
	simulate(t, twoCartridges, func(r *rig) {
		r.must(r.store("objects/a", 5))
		r.before(func(d *simtape.Drive, cdb []byte) error {
			if cdb[0] == 0x11 && d.Tape == r.sim.Cartridges[0] {
				return scsi.Sense{Key: scsi.HardwareError, Code: 0x3b00}
			}
			return nil
		})
		r.refuses("has just failed", r.compare("objects/a"))
		r.must(r.try("stat", "objects/a"))
		r.must(r.store("objects/b", 5))
		r.must(r.compare("objects/b"))
	})
}
