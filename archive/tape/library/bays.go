// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package library

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/scsi"
)

// This file finds out which drive is in which bay of the changer. It never guesses, since a command
// would then label or erase the cartridge in another drive. A drive without a bay gets no turn.

func bayAt(all []scsi.Element, address uint16) *scsi.Element {
	return find(all, func(e scsi.Element) bool { return e.Kind == scsi.DriveBay && e.Address == address })
}

// The caller holds Library.mu.
func (d *drive) setBay(address uint16) {
	if d.Fault == errNoBay.Error() {
		d.Fault = ""
	}
	d.bay = address
	d.hasBay = true
}

func (t *Turn) bay() uint16 {
	t.library.mu.Lock()
	defer t.library.mu.Unlock()
	return t.drive.bay
}

func (l *Library) unplacedLocked() []*drive {
	return slices.DeleteFunc(slices.Clone(l.drives), func(d *drive) bool { return d.hasBay })
}

// openBaysLocked returns the bays in which the drives without a bay must be. It returns none if the
// library has further drives, which other software may use.
func (l *Library) openBaysLocked(all []scsi.Element) (bays []scsi.Element) {
	for _, e := range all {
		isTaken := func(d *drive) bool { return d.hasBay && d.bay == e.Address }
		if e.Kind == scsi.DriveBay && !slices.ContainsFunc(l.drives, isTaken) {
			bays = append(bays, e)
		}
	}
	if len(bays) != len(l.unplacedLocked()) {
		return nil
	}
	return bays
}

// matchBays uses the serial numbers that the changer reports. A single drive needs none.
func (l *Library) matchBays(all []scsi.Element) {
	select {
	case l.searching <- struct{}{}:
		defer func() { <-l.searching }()
	default: // findBays is using the drives that have no bay
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, d := range l.drives {
		isNamed := func(e scsi.Element) bool {
			return e.Kind == scsi.DriveBay && strings.Contains(e.Identifier, d.Serial)
		}
		if bay := find(all, isNamed); bay != nil {
			d.setBay(bay.Address)
		}
	}
	if bays := l.openBaysLocked(all); len(bays) == 1 && len(l.drives) == 1 {
		l.drives[0].setBay(bays[0].Address)
	}
}

var errNoBay = errors.New("the changer does not tell where the drive is: " +
	"check that the configuration has all drives of this library, and that they work")

// findBays gives bays to the drives that the changer does not name, with the help of a cartridge.
// It fails if no drive has a bay afterwards.
func (l *Library) findBays(ctx context.Context, barcode string) error {
	select {
	case l.searching <- struct{}{}:
		defer func() { <-l.searching }()
	case <-ctx.Done():
		return ctx.Err()
	}
	l.mu.Lock()
	drives := l.unplacedLocked()
	l.mu.Unlock()
	hasOthers := len(drives) < len(l.drives)
	if len(drives) == 0 || hasOthers && time.Since(l.searched) < time.Hour {
		return nil
	}
	found, err := l.watchLoads(ctx, drives, barcode)
	l.mu.Lock()
	for _, d := range drives {
		if address, ok := found[d]; ok {
			d.setBay(address)
		} else if ctx.Err() == nil && !errors.Is(err, ErrAbsent) {
			d.Fault = errNoBay.Error()
			l.searched = time.Now()
		}
	}
	l.mu.Unlock()
	if hasOthers || len(found) > 0 {
		return l.Inventory(ctx)
	}
	return cartridge.Local(cmp.Or(err, errNoBay))
}

// watchLoads empties the open bays, puts a cartridge into each in turn, and sees which of the
// drives gets it.
func (l *Library) watchLoads(ctx context.Context, drives []*drive, barcode string) (map[*drive]uint16, error) {
	var bays []scsi.Element
	err := l.withRobot(ctx, func(all []scsi.Element) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		bays = l.openBaysLocked(all)
		return nil
	})
	if len(bays) == 0 {
		return nil, err
	}
	var working []*drive
	for _, d := range drives {
		if err := l.eject(ctx, d); isForeign(err) {
			return nil, err
		} else if err == nil {
			working = append(working, d)
		} else {
			d.close()
		}
	}
	// This also rescues the cartridge of a drive that is broken.
	bays = slices.DeleteFunc(bays, func(bay scsi.Element) bool { return l.emptyBay(ctx, bay.Address) != nil })
	found := make(map[*drive]uint16)
	for _, bay := range bays {
		working = slices.DeleteFunc(working, func(d *drive) bool {
			if _, isFound := found[d]; isFound {
				return true
			}
			isFull, err := l.hasCartridge(ctx, d)
			return isFull || err != nil
		})
		if len(working) == 0 {
			break
		}
		if err = l.fillBay(ctx, bay.Address, barcode); err != nil {
			continue
		}
		if d := l.awaitCartridge(ctx, working...); d != nil {
			found[d] = bay.Address
			_ = l.eject(ctx, d) // the move fails if it matters
		}
		err = l.emptyBay(ctx, bay.Address)
	}
	return found, err
}

// awaitCartridge returns the drive that notices a cartridge, which may be some time after the robot
// has finished. It returns nil if none does.
func (l *Library) awaitCartridge(ctx context.Context, drives ...*drive) *drive {
	for range 30 {
		var empty []*drive
		for _, d := range drives {
			if isFull, err := l.hasCartridge(ctx, d); isFull {
				return d
			} else if err == nil {
				empty = append(empty, d)
			}
		}
		if drives = empty; len(drives) == 0 {
			break
		}
		time.Sleep(time.Second)
	}
	return nil
}

// hasCartridge waits until a drive can tell whether it has a cartridge. One that is not ready may
// be loading, but it may as well be starting or being cleaned.
func (l *Library) hasCartridge(ctx context.Context, d *drive) (isFull bool, err error) {
	err = l.await(ctx, &d.Device, func() (err error) {
		isFull, err = d.unit.HasCartridge()
		return err
	})
	return isFull, err
}
