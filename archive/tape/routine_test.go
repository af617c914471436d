// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"scoutfs/archive/tape/scsi"
	"scoutfs/tests/rig/simtape"
	"scoutfs/tests/rig/testenv"
)

// This file has the events in the ordinary life of a library.

func TestDirtyDrive(t *testing.T) {
	simulate(t, twoCartridges, func(r *rig) {
		r.must(r.store("objects/a", 5))
		r.sim.With(func() { r.sim.Drives[0].IsDirty = true })
		for range 5 {
			r.refuses("must be cleaned", r.compare("objects/a"))
			r.equal("the read-back", r.try("verified", "objects/a"), ErrCold)
			time.Sleep(time.Hour)
		}
		r.refuses("must be cleaned", second(r.reclaim(0)))
		r.must(r.checkSound())
		r.equal("cleaning", r.Status().Devices[0].NeedsCleaning, true)
		r.sim.With(func() {
			r.equal("the drive is empty", r.sim.Drives[0].Tape == nil, true)
			r.sim.Drives[0].IsDirty = false
		})
		time.Sleep(time.Minute)
		d := r.Status().Devices[0]
		r.equal("the cleaned drive", []any{d.NeedsCleaning, d.Fault}, []any{false, ""})
		r.must(r.compareAll())
	})
}

func TestOtherDriveServes(t *testing.T) {
	for name, spoil := range map[string]func(*simtape.Drive){
		"dirty": func(d *simtape.Drive) { d.IsDirty = true },
		"older": func(d *simtape.Drive) { d.Generation = -1 },
	} {
		simulate(t, shape{drives: 2, cartridges: 2, labelled: 1}, func(r *rig) {
			r.sim.With(func() { spoil(r.sim.Drives[0]) })
			for i := range 3 {
				r.must(r.store(fmt.Sprint("objects/", i), 5))
				time.Sleep(time.Hour)
			}
			r.must(errors.Join(r.compareAll(), r.checkSound()))
			r.sim.With(func() { r.equal("loads beside a drive that is "+name, r.sim.Loads, 5) })
		})
	}
}

// TestBadDriveReadsMoveBack has a drive that can read nothing of what it has just written. That
// alone is no fault of the cartridge.
func TestBadDriveReadsMoveBack(t *testing.T) {
	simulate(t, shape{drives: 2, cartridges: 2, labelled: 2}, func(r *rig) {
		r.must(r.store("objects/a", 5))
		var bad *simtape.Drive
		r.before(func(d *simtape.Drive, cdb []byte) error {
			const read, write = 0x08, 0x0a
			if cdb[0] == write && bad == nil {
				bad = d
			}
			if cdb[0] == read && d == bad && d.Tape == r.sim.Cartridges[1] {
				return scsi.Result(2, []byte{0x70, 0, 3, 7: 10, 12: 0x11, 17: 0})
			}
			return nil
		})
		_, err := r.reclaim(0)
		r.must(errors.Join(r.checkSound(), err, r.compareAll()))
	})
}

// TestErasureRefusedHalfway protects a cartridge when its old label is gone already.
func TestErasureRefusedHalfway(t *testing.T) {
	simulate(t, twoCartridges, func(r *rig) {
		r.before(func(d *simtape.Drive, cdb []byte) error {
			if cdb[0] == 0x10 { // WRITE FILEMARKS
				d.Tape.IsProtected = true
			}
			return nil
		})
		_, err := r.reclaim(0)
		r.refuses("protected", err)
		r.equal("the label in the catalogue", r.catalog.Cartridge(barcodeOf(0)).ID, "")
	})
}

func TestNoDriveSuits(t *testing.T) {
	simulate(t, shape{drives: 2, cartridges: 2, labelled: 2}, func(r *rig) {
		r.must(r.store("objects/a", 5))
		r.sim.With(func() { r.sim.Cartridges[0].Generation = 1 })
		r.must(r.store("objects/b", 5))
		r.refuses("no drive can use", r.compare("objects/a"))
		r.equal("the status tells", r.cartridge(0).Resting != "", true)
		r.must(r.checkSound())
	})
}

func TestUnreadableIsNotMissing(t *testing.T) {
	for _, soils := range []bool{false, true} {
		simulate(t, twoCartridges, func(r *rig) {
			r.must(errors.Join(r.store("objects/a", 5), r.store("objects/b", 5), r.Verify(r.ctx, barcodeOf(0))))
			r.sim.With(func() {
				r.sim.Cleans = true
				r.sim.Cartridges[0].Soils = soils
			})
			r.spoil(0, 1, true)
			r.spoil(0, 3, true)
			for _, key := range []string{"objects/a", "objects/b"} {
				r.refuses("tape verify", r.compare(key))
				time.Sleep(time.Hour)
				r.restart()
				r.must(r.try("stat", key))
			}
			r.equal("the state", r.cartridge(0).State, "faulty")
			r.spoil(0, 1, false)
			r.refuses("tried again", r.try("warm", "objects/a"))
			r.must(errors.Join(r.try("await", "objects/a"), r.compare("objects/a")))
			r.refuses("keeps 1 unreadable object", second(r.reclaim(0)))
			r.restart()
			r.equal("after the reclaim", r.try("stat", "objects/b"), ErrNone)
		})
	}
}

func TestNotReady(t *testing.T) {
	simulate(t, twoCartridges, func(r *rig) {
		r.must(r.store("objects/a", 5))
		for device, pause := range []func(){
			func() { r.sim.Drives[0].Pause(0x0412, 2*time.Hour) },
			func() { r.sim.OpenUntil = time.Now().Add(5 * time.Hour) },
		} {
			r.sim.With(pause)
			r.restart()
			r.must(r.try("warm", "objects/a"))
			time.Sleep(time.Hour + time.Millisecond)
			r.equal("the status tells", r.Status().Devices[device].Waiting != "", true)
			r.must(r.try("await", "objects/a"))
			for _, d := range r.Status().Devices {
				r.equal(d.Serial, []any{d.Waiting, d.Errors}, []any{"", 0})
			}
		}
	})
}

func TestProtectedCartridge(t *testing.T) {
	simulate(t, twoCartridges, func(r *rig) {
		r.must(r.store("objects/a", 5))
		r.sim.With(func() { r.sim.Cartridges[0].IsProtected = true })
		r.must(errors.Join(r.store("objects/b", 5), r.compareAll(), r.Eject(r.ctx, barcodeOf(0))))
		time.Sleep(time.Minute)
		r.sim.With(r.sim.Import)
		time.Sleep(time.Minute)
		r.equal("the state after its return", r.cartridge(0).State, "filling")
		r.refuses("protected", second(r.reclaim(0)))
		r.equal("the state after a refused erasure", r.cartridge(0).State, "full")
	})
}

func TestMagazineIsOut(t *testing.T) {
	simulate(t, shape{drives: 1, cartridges: 3, labelled: 1}, func(r *rig) {
		r.sim.With(func() {
			r.sim.ClosedSlots = 2
			r.sim.AddSlots(1)
		})
		r.refuses("not in the library", r.Label(r.ctx, pool, barcodeOf(1)))
		r.must(r.Label(r.ctx, pool, barcodeOf(2)))
		r.sim.With(func() { r.sim.ClosedSlots = 0 })
		time.Sleep(time.Hour)
		r.equal("places", []string{r.cartridge(0).Place, r.cartridge(2).Place}, []string{"slot 2003", "slot 2002"})
	})
}

// labelAll labels the first cartridges as the command does.
func (r *rig) labelAll(n int, label func(context.Context, string, string) error) {
	var names []string
	for i := range n {
		names = append(names, barcodeOf(i))
	}
	for _, err := range r.OnAllDrives(names, func(_ int, name string) error { return label(r.ctx, pool, name) }) {
		r.must(err)
	}
}

func TestDrivesWithoutSerials(t *testing.T) {
	simulate(t, shape{drives: 3, cartridges: 3}, func(r *rig) {
		r.sim.With(func() { r.sim.HidesSerials = true })
		slices.Reverse(r.config.Drives)
		r.restart()
		r.labelAll(3, r.Label)
		r.sim.With(func() {
			for i, c := range r.sim.Cartridges {
				r.equal("the label", string(c.Records[0].Data[4:10]), c.Name[:6])
				r.equal("each drive has labelled one", r.sim.Drives[i].Tape != nil, true)
			}
		})
		r.restart() // with full drives
		r.must(errors.Join(r.store("objects/a", 5), r.compareAll()))
		r.config.Drives = r.config.Drives[:2]
		r.restart()
		r.refuses("has all drives", r.Verify(r.ctx, barcodeOf(1)))
	})
}

// TestPauseWhileDrivesAreFound lets each drive pause before each command of the search in turn, as
// one does that is being cleaned. It must neither drop out, nor get the place of the other.
func TestPauseWhileDrivesAreFound(t *testing.T) {
	testenv.Slow(t)
	for step, isOver := 0, false; !isOver && !t.Failed(); step++ {
		simulate(t, shape{drives: 2, cartridges: 2}, func(r *rig) {
			r.sim.With(func() { r.sim.HidesSerials = true })
			slices.Reverse(r.config.Drives)
			left := step / 2
			r.before(func(*simtape.Drive, []byte) error {
				if left--; left == -1 {
					r.sim.Drives[step%2].Pause(0x3003, 2*time.Minute)
				}
				return nil
			})
			r.restart()
			r.labelAll(2, r.Label)
			for _, d := range r.Status().Devices {
				r.equal(fmt.Sprintf("step %d: the fault of %s", step, d.Serial), d.Fault, "")
			}
			r.sim.With(func() {
				isOver = left >= 0
				for _, c := range r.sim.Cartridges {
					r.equal("the label", string(c.Records[0].Data[4:10]), c.Name[:6])
				}
			})
		})
	}
}

func TestLabelNamesCartridge(t *testing.T) {
	for _, wasShort := range []bool{false, true} {
		simulate(t, shape{drives: 1, cartridges: 2}, func(r *rig) {
			change := func(fn func()) {
				r.sim.With(fn)
				r.restart()
			}
			change(func() { r.sim.ShortBarcodes = wasShort })
			for _, c := range r.Status().Cartridges {
				r.must(r.Label(r.ctx, pool, c.Name))
			}
			r.must(r.store("objects/a", 5))
			change(func() { r.sim.ShortBarcodes = !wasShort })
			r.must(r.compareAll())
			r.loseDisk()
			r.must(errors.Join(r.rebuild(), r.compareAll()))
			change(func() { r.sim.Cartridges[0].Name = "NEW001" })
			r.must(errors.Join(r.rebuild(), r.compareAll(), r.store("objects/b", 5)))
			r.refuses("has 2 objects", r.Erase(r.ctx, pool, "NEW001"))
			r.must(errors.Join(r.Eject(r.ctx, r.Name("NEW001")), r.checkSound()))
			r.equal("cartridges", len(r.Status().Cartridges), 2)
		})
	}
}

func TestErase(t *testing.T) {
	simulate(t, shape{drives: 2, cartridges: 2}, func(r *rig) {
		used, ltfs := r.sim.Cartridges[0], r.sim.Cartridges[1]
		r.sim.With(func() {
			used.Records = []simtape.Record{{Length: 10240}, {}}
			ltfs.IsPartitioned = true
		})
		r.refuses("label --erase", r.Label(r.ctx, pool, used.Name))
		r.refuses("partitions", r.Label(r.ctx, pool, ltfs.Name))
		r.sim.With(func() {
			used.MayErase = true
			ltfs.MayErase = true
		})
		r.labelAll(2, r.Erase)
		r.equal("partitions", ltfs.IsPartitioned, false)

		r.must(r.store("objects/a", 5))
		r.refuses("has 1 object", r.Erase(r.ctx, "two", used.Name))
		r.equal("the state", r.cartridge(0).State, "filling")
		r.loseDisk()
		r.refuses("tape rebuild", r.Erase(r.ctx, "two", used.Name))
		for text, damage := range map[string]func(*simtape.Record){
			"medium error": func(label *simtape.Record) { label.IsBad = !label.IsBad },
			"is damaged":   func(label *simtape.Record) { label.Data[0] ^= 1 },
		} {
			r.sim.With(func() { damage(&used.Records[1]) })
			r.restart()
			r.refuses(text, r.Erase(r.ctx, "two", used.Name))
			r.sim.With(func() { damage(&used.Records[1]) })
		}
		r.restart()
		r.must(errors.Join(r.rebuild(), r.compareAll()))
		r.remove("objects/a")
		r.sim.With(func() { used.MayErase = true })
		r.must(r.Erase(r.ctx, "two", used.Name))
		r.equal("the pool", r.cartridge(0).Pool, "two")
	})
}

// TestEraseAfterPowerCut cuts the power of the drive and the server at each command of an erasure.
func TestEraseAfterPowerCut(t *testing.T) {
	for step, isDone := 0, false; !isDone; step++ {
		simulate(t, shape{drives: 1, cartridges: 1}, func(r *rig) {
			c, left := r.sim.Cartridges[0], step
			r.sim.With(func() {
				r.sim.Times = simtape.Times{}
				*c = simtape.Cartridge{Name: c.Name, Records: make([]simtape.Record, 1), Capacity: 99,
					IsPartitioned: true, MayErase: true}
			})
			r.before(func(d *simtape.Drive, cdb []byte) error {
				if d != nil && cdb[0] != 0x4d {
					left--
				}
				if left >= 0 {
					return nil
				}
				r.sim.Drives[0].Reset(0.4, true)
				return errors.New("no power")
			})
			isDone = r.Erase(r.ctx, pool, c.Name) == nil
			r.before(nil)
			r.restart()
			if r.rebuild() != nil {
				r.must(r.Erase(r.ctx, pool, c.Name))
			}
			r.must(errors.Join(r.store("objects/a", 5), r.compareAll()))
			r.equal("partitions", c.IsPartitioned, false)
		})
	}
}

func TestLogsOfDrive(t *testing.T) {
	testenv.Slow(t)
	simulate(t, shape{drives: 1, cartridges: 1, labelled: 1, capacity: 403}, func(r *rig) {
		r.equal("the room", *r.cartridge(0).Room, int64(100<<20))
		r.sim.With(func() {
			r.sim.Drives[0].Alerts = []int{9, 19, 36}
			r.sim.Drives[0].Corrected = 7
		})
		r.must(r.store("objects/a", 5*record))
		time.Sleep(time.Hour)
		d := r.Status().Devices[0]
		r.equal("the drive", fmt.Sprint(d.Alerts, d.Corrected), "[{36 temperature}] 7")
		time.Sleep(24 * time.Hour)
		r.equal("its alerts after a day", len(r.Status().Devices[0].Alerts), 0)
		r.restart()
		c := r.cartridge(0)
		r.equal("the cartridge", fmt.Sprint(c.Alerts, c.Corrected, *c.Room>>20), "[{19 nearly worn out}] 7 98")
	})
}

func TestReadAgainByAge(t *testing.T) {
	testenv.Slow(t)
	simulate(t, twoCartridges, func(r *rig) {
		r.config.VerifyEvery.Duration = 10 * time.Hour
		r.restart()
		r.must(r.store("objects/a", 5))
		time.Sleep(25 * time.Hour)
		r.equal("bytes of the read-back and two more reads", r.Status().BytesRead, int64(15))
		r.spoil(0, 1, true)
		time.Sleep(10 * time.Hour)
		r.equal("the state", r.cartridge(0).State, "faulty")
	})
}

func TestVault(t *testing.T) {
	simulate(t, shape{drives: 1, cartridges: 5, labelled: 5, capacity: 11}, func(r *rig) {
		for i := range 7 {
			r.must(r.store(fmt.Sprint("objects/", i), 5))
		}
		var vault []string
		operator := func(_, result string) {
			if result != "ejected" {
				r.sim.With(func() { vault = append(vault, r.sim.Export()...) })
			}
		}
		for i, closes := range []bool{false, true} {
			r.must(r.Vault(r.ctx, pool, closes, operator))
			operator("", "")
			r.equal("the vault", vault, []string{barcodeOf(0), barcodeOf(1), barcodeOf(2), barcodeOf(3)}[:3+i])
		}
		r.must(r.try("verified", "objects/6"))
		r.equal("the state", r.cartridge(3).State, "full")
	})
}

func TestPoolOnTwoDrives(t *testing.T) {
	simulate(t, shape{drives: 2, cartridges: 3, labelled: 3}, func(r *rig) {
		r.config.WriteDrives = 2
		r.config.SpoolSize.Bytes = 32 * record
		r.restart()
		r.must(errors.Join(r.store("objects/a", 5), r.store("objects/b", 5)))
		r.equal("a trickle takes one cartridge", r.cartridge(0).Objects, int64(2))
		r.sim.With(func() { r.sim.Times.Rate = record / 20 })
		var all sync.WaitGroup
		for i := range 14 {
			all.Go(func() {
				r.must(errors.Join(r.store(fmt.Sprint("meta/indexes/", i), 5),
					r.store(fmt.Sprint("objects/", i), record)))
			})
		}
		all.Wait()
		r.equal("states", []string{r.cartridge(1).State, r.cartridge(2).State}, []string{"filling", "blank"})
		time.Sleep(time.Hour)
		r.loseDisk()
		r.must(errors.Join(r.rebuild(), r.compareAll()))
	})
}

func TestFailedVerifyKeepsAlerts(t *testing.T) {
	simulate(t, shape{drives: 1, cartridges: 1, labelled: 1}, func(r *rig) {
		r.sim.With(func() { r.sim.Drives[0].Alerts = []int{19} })
		r.must(r.store("objects/a", 5))
		r.must(r.Eject(r.ctx, barcodeOf(0)))
		r.equal("alerts on the shelf", len(r.cartridge(0).Alerts), 1)
		r.refuses("insert it", r.Verify(r.ctx, barcodeOf(0)))
		r.equal("alerts after a verify that has read nothing", len(r.cartridge(0).Alerts), 1)
		r.sim.With(r.sim.Import)
		var isForgotten atomic.Bool // a server that is killed would keep that
		r.before(func(*simtape.Drive, []byte) error {
			if r.catalog.Cartridge(barcodeOf(0)).Alerts == 0 {
				isForgotten.Store(true)
			}
			return nil
		})
		r.sim.With(func() { r.sim.Drives[0].Alerts = []int{19} })
		r.must(r.Verify(r.ctx, barcodeOf(0)))
		r.equal("forgotten during a verify", isForgotten.Load(), false)
		r.equal("alerts after the drive has repeated one", len(r.cartridge(0).Alerts), 1)
		r.must(r.Verify(r.ctx, barcodeOf(0)))
		r.equal("alerts after a whole verify", len(r.cartridge(0).Alerts), 0)
	})
}

func TestSecondVerifyKeepsRepeatedAlert(t *testing.T) {
	simulate(t, shape{drives: 1, cartridges: 2, labelled: 1}, func(r *rig) {
		r.sim.With(func() { r.sim.Drives[0].Alerts = []int{19} })
		r.must(r.store("objects/a", 5*record))
		r.must(r.store("objects/b", 5))
		r.must(r.Eject(r.ctx, barcodeOf(0)))
		r.sim.With(r.sim.Import)
		r.sim.With(func() { r.sim.Times.Rate = record / 400 })
		labelled := make(chan error, 1) // this divides the reading into two turns
		time.AfterFunc(time.Minute, func() { labelled <- r.Label(r.ctx, pool, barcodeOf(1)) })
		interrupted, cancel := context.WithCancel(r.ctx)
		cancel()
		r.sim.With(func() { r.sim.Drives[0].Alerts = []int{19} })
		r.before(func(*simtape.Drive, []byte) error {
			_ = r.Verify(interrupted, barcodeOf(0))
			return nil
		})
		r.must(r.Verify(r.ctx, barcodeOf(0)))
		r.must(<-labelled)
		r.equal("alerts", len(r.cartridge(0).Alerts), 1)
	})
}
