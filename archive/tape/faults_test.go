// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"scoutfs/archive/tape/scsi"
	"scoutfs/tests/rig/simtape"
	"scoutfs/tests/rig/testenv"
)

// faultsInRun is the least number of kills, resets and power cuts for each seed. There are more if
// they have left no time to store as many objects.
const faultsInRun = 10

// suffer stores, deletes and reclaims while faults strike between any two commands. It fails if a
// record was destroyed, or an acknowledged object is missing before or after a rebuild. Routine
// events come in between, in a library with drives of two generations.
func (r *rig) suffer(seed uint64) error {
	dice := rand.New(rand.NewPCG(seed, 0))
	r.sim.With(func() {
		r.sim.Cleans = true
		r.sim.HidesSerials = seed%3 == 0
		r.sim.AddSlots(2)
		r.sim.Drives[1].Generation = 1
		r.sim.Cartridges[dice.IntN(3)].Generation = 1
	})
	r.config.WriteDrives = 2
	r.restart()
	soiled := make(map[*simtape.Cartridge]int)
	for faults := 0; faults < faultsInRun || r.countStored() < faultsInRun; faults++ {
		if faults == 20*faultsInRun {
			return errors.New("too few objects were acknowledged")
		}
		left, kind, share, kill := dice.IntN(250), dice.IntN(3), dice.Float64(), r.stop
		events := rand.New(rand.NewPCG(dice.Uint64(), 0))
		var hasStruck atomic.Bool
		r.before(func(*simtape.Drive, []byte) error {
			const reset, killed, powerCut = 0, 1, 2
			if events.IntN(80) == 0 {
				r.routineEvent(events, soiled)
			}
			left--
			if left < 0 && !hasStruck.Swap(true) && kind != killed {
				for _, d := range r.sim.Drives {
					d.Reset(share, kind == powerCut)
				}
			}
			if left < 0 && kind != reset {
				kill()
				return errors.New("the process is dead")
			}
			return nil
		})
		for !hasStruck.Load() {
			r.work(dice)
		}
		r.sim.With(func() { r.sim.ClosedSlots = 0 })
		if r.ctx.Err() != nil {
			r.must(r.Close())
			r.before(nil)
			r.sim.With(func() { r.sim.ShortBarcodes = dice.IntN(2) == 0 })
			r.start()
		}
	}
	r.before(nil)
	r.sim.With(func() { r.sim.ClosedSlots = 0 })
	r.restart()
	err := errors.Join(r.checkSound(), r.compareAll())
	r.loseDisk()
	if r.rebuild() != nil { // an erasure was interrupted, and has left no label
		for _, c := range r.catalog.Cartridges() {
			if c.IsUnscanned {
				r.must(r.GiveUp(c.Name))
			}
		}
	}
	r.sim.With(func() {
		if len(r.sim.Erased) > 0 {
			err = fmt.Errorf("writes have erased %q", r.sim.Erased)
		}
		r.sim.Erased = nil
	})
	return errors.Join(err, r.compareAll(), r.checkSound())
}

func (r *rig) countStored() (n int) {
	for range r.stored.Range {
		n++
	}
	return n
}

// routineEvent does one of the things that harm neither cartridges nor objects.
func (r *rig) routineEvent(dice *rand.Rand, soiled map[*simtape.Cartridge]int) {
	d, length := r.sim.Drives[dice.IntN(2)], time.Duration(dice.IntN(120))*time.Second
	switch dice.IntN(6) {
	case 0, 1:
		// A cartridge with which drives get dirty three times in a row rightly counts as faulty.
		if soiled[d.Tape]++; d.Tape == nil || soiled[d.Tape] < 3 {
			d.IsDirty = true
		}
	case 2:
		d.Pause([]uint16{0x0400, 0x0401, 0x0403, 0x0412, 0x3e00}[dice.IntN(5)], length)
	case 3:
		r.sim.OpenUntil = time.Now().Add(length)
	case 4:
		r.sim.ClosedSlots = 2 - r.sim.ClosedSlots
	case 5:
		c := r.sim.Cartridges[dice.IntN(6)]
		c.IsProtected = !c.IsProtected
	}
}

// checkSound fails if a cartridge counts as faulty, or an acknowledged object as lost.
func (r *rig) checkSound() (err error) {
	for _, c := range r.Status().Cartridges {
		if c.State == "faulty" || c.Errors > 0 {
			err = errors.Join(err, fmt.Errorf("%s counts as faulty: %s", c.Name, c.Fault))
		}
	}
	for key := range r.stored.Range {
		if r.try("stat", key.(string)) == ErrNone || r.entry(key.(string)).Failures > 0 {
			err = errors.Join(err, fmt.Errorf("%s counts as lost or unreadable", key))
		}
	}
	return err
}

func (r *rig) work(dice *rand.Rand) {
	var all sync.WaitGroup
	for range 1 + dice.IntN(3) {
		key := fmt.Sprint([]string{"objects/", "meta/"}[dice.IntN(2)], dice.Uint64())
		size, action := dice.IntN(100)+dice.IntN(5)/4*record, dice.IntN(8)
		all.Go(func() {
			if err := r.store(key, size); err == nil && action < 2 {
				r.remove(key)
			} else if action == 2 {
				_ = r.try("verified", key)
			}
		})
	}
	if i := dice.IntN(24); i < 3 {
		all.Go(func() { _, _ = r.reclaim(i) })
	}
	all.Wait()
	time.Sleep(time.Second)
}

var faultShape = shape{drives: 2, cartridges: 16, labelled: 16, capacity: 60}

// TestFaults has 1,000 faults with RUNS=100.
func TestFaults(t *testing.T) {
	objects := 0
	seeds := testenv.Seeds(t, testenv.Bulk(5))
	for _, seed := range seeds {
		simulate(t, faultShape, func(r *rig) {
			if err := r.suffer(seed); err != nil {
				r.t.Errorf("seed %d: %v", seed, err)
			}
			objects += r.countStored()
		})
	}
	t.Logf("at least %d faults, %d acknowledged objects", len(seeds)*faultsInRun, objects)
}

// planted makes the server break a rule.
type planted struct {
	scsi.Device
	do func(scsi.Device, scsi.Command) error
}

func (p planted) Do(c scsi.Command) error { return p.do(p.Device, c) }

func TestPlantedFaults(t *testing.T) {
	testenv.Slow(t)
	for name, do := range map[string]func(scsi.Device, scsi.Command) error{
		"no flush": func(d scsi.Device, c scsi.Command) error {
			if c.CDB[0] == 0x10 && c.CDB[1] == 0 {
				return nil
			}
			return d.Do(c)
		},
		"a repeated write": func(d scsi.Device, c scsi.Command) error {
			if err := d.Do(c); c.CDB[0] != 0x0a && c.CDB[0] != 0x10 || !scsi.HasKey(err, scsi.UnitAttention) {
				return err
			}
			return d.Do(c)
		},
	} {
		var found error
		for seed := uint64(1); seed <= 50 && found == nil; seed++ {
			simulate(t, faultShape, func(r *rig) {
				r.open = func(serial string) (scsi.Device, error) {
					d, err := r.sim.Open(serial)
					return planted{d, do}, err
				}
				r.restart()
				found = r.suffer(seed)
			})
		}
		if found == nil {
			t.Errorf("%s was not found", name)
		}
	}
}

// TestUnreportedRewind moves the tape before each check of the position in turn.
func TestUnreportedRewind(t *testing.T) {
	for left := range 7 {
		simulate(t, twoCartridges, func(r *rig) {
			r.before(func(d *simtape.Drive, cdb []byte) error {
				if cdb[0] == 0x34 {
					if left == 0 {
						d.Rewind()
					}
					left--
				}
				return nil
			})
			r.must(errors.Join(r.store("objects/a", 5), r.store("objects/b", 5)))
			r.equal("errors of the drive", r.Status().Devices[0].Errors, 1)
			r.must(r.compareAll())
		})
	}
}

// TestFaultAtEachCommand cuts the power of the drive at each step of an append.
func TestFaultAtEachCommand(t *testing.T) {
	testenv.Slow(t)
	for step := range 2 * 11 {
		simulate(t, twoCartridges, func(r *rig) {
			r.must(r.store("objects/a", 5))
			left := step / 2
			r.before(func(d *simtape.Drive, _ []byte) error {
				if left == 0 {
					r.sim.Drives[0].Reset(0.5, step%2 == 0)
				}
				left--
				return nil
			})
			r.must(r.store("objects/b", record+1))
			r.loseDisk()
			r.before(nil)
			r.must(r.rebuild())
			r.must(r.compareAll())
		})
	}
}
